//! Hidden bytes: bytes of a compressed batch that readers of its records skip, such as a file name in a gzip
//! header, a skippable zstd frame, or anything after the end of the stream. Modules do not see them, so they
//! could carry data that a module masks or drops.
//!
//! If a module judges the content of records, hidden bytes are not stored: the host compresses the records
//! again or, if the topic does not allow that, refuses the batch. In all other cases every byte is stored as
//! received.

use verbatim_batch::Codec;
use verbatim_contract::{Placement, Reason, Refusal};

use crate::Incoming;
use crate::rewrite::{NotRewritten, Rewritten};
use crate::settlement::Settlement;
use crate::stage::Stage;

/// Kafka's error code for a request that a topic's policy forbids.
pub(crate) const POLICY_VIOLATION: u16 = 44;

impl Stage {
    /// Removes the hidden bytes from batches that the module has read completely and appended unchanged.
    ///
    /// # Errors
    /// Refuses a batch with hidden bytes that cannot be compressed again.
    pub(crate) fn drop_hidden_bytes(&mut self) -> Result<(), Refusal> {
        for index in self.read_for_content() {
            let Some((batch, placement)) = self.appended(index) else { continue };
            let is_plain = batch.facts.header.attributes.codec() == Ok(Codec::None);
            if is_plain || !self.partition.has_hidden_bytes(index, &batch) {
                continue;
            }
            if !self.call.policy.may_rewrite {
                return Err(may_not_compress(index));
            }
            let rewritten = Rewritten::compressed_again(index, &batch, &mut *self.partition);
            let rewritten = rewritten.and_then(|rewritten| {
                self.count_rewritten(&rewritten)?;
                Ok(Settlement::Rewrite(placement, Box::new(rewritten)))
            });
            let settlement = rewritten.map_err(|why| refused(index, why))?;
            self.replace(index, settlement);
        }
        Ok(())
    }

    /// Returns a batch that is appended unchanged, with its placement.
    fn appended(&self, index: u32) -> Option<(Incoming, Placement)> {
        match self.settlement(index)? {
            Settlement::Append(placement) => Some((self.incoming(index)?.clone(), *placement)),
            Settlement::Duplicate(_) | Settlement::Rewrite(..) => None,
        }
    }
}

pub(crate) fn may_not_compress(index: u32) -> Refusal {
    let text = format!(
        "batch {index}: the compressed data contains bytes outside the records, which the module cannot \
         judge; only a topic created with produce.at.offset.rewrite=allow can store the records without \
         them, produce.at.offset.rewrite=`refuse`"
    );
    Refusal { reason: Reason::Other(POLICY_VIOLATION), batch: Some(index), expected: None, text }
}

/// Creates a refusal. The problem is in the writer's data; the module only appended the batch.
fn refused(index: u32, why: NotRewritten) -> Refusal {
    match why {
        NotRewritten::Refused(refusal) => refusal,
        NotRewritten::Broken(broken) => {
            let text = format!(
                "batch {index}: the compressed data contains bytes outside the records, and the records \
                 cannot be compressed again: {}",
                broken.text
            );
            Refusal { reason: Reason::MalformedRecords, batch: Some(index), expected: None, text }
        }
    }
}
