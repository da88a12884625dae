//! The interface that a broker implements: what the engine needs from a partition while it judges a request.

use std::any::Any;

use bytes::Bytes;
use verbatim_batch::{Codec, HEADER_LEN};
use verbatim_compression::Inflater;
use verbatim_contract::{Comparison, CutPreview, ProducerState, Replica, Unreadable};

use crate::Incoming;

/// A partition against which a request is judged. All methods answer for the state before the request and
/// change nothing visible to readers. The broker writes only what a [`Plan`](crate::Plan) says, after the
/// call.
///
/// The partition is passed by value and always returned with the verdict. It is moved into a box and back for each call, so
/// keep large state behind a pointer.
///
/// [`Log`](crate::Log) implements this trait for any [`Storage`](crate::Storage). The harness tests other implementations. A
/// method that panics is treated like a failed read: see [`Self::take_read_error`].
pub trait Partition: Any + Send {
    /// Compares a batch with the batches stored in its offset range, assuming that its base offset is
    /// `base_offset`. Returns `Same` only if the stored bytes equal [`Incoming::bytes`]. For `Differs`,
    /// `verbatim_batch::first_difference` finds the offset. Gaps store nothing, and a range entirely below
    /// the log start is `Absent`. For a batch stored with [`Placed::received`](crate::Placed::received), the
    /// comparison uses that digest and [`Incoming::digest`] instead of the bytes; if they differ, `Differs`
    /// contains the base offset.
    fn compare(&mut self, batch: &Incoming, base_offset: i64) -> Comparison;

    /// Returns the state that a truncation to `to` would leave, without truncating. Accepts any number: an
    /// offset below the start or above the end is no boundary, and one above the end leaves every entry.
    fn cut(&mut self, to: i64) -> CutPreview;

    /// Returns the state of a producer. Its latest state is also passed with each of its batches
    /// ([`crate::Call::new`]).
    fn producer(&mut self, producer_id: i64) -> Option<ProducerState>;

    /// Returns the error of a read that has failed in [`Self::compare`], [`Self::cut`] or [`Self::producer`]. These methods
    /// note the error and return any answer.
    ///
    /// The engine asks after it has judged a request. It then discards the module's verdict, and refuses the request with the
    /// retriable KAFKA_STORAGE_ERROR (56). Nothing is counted against the module. By default, reads never fail.
    fn take_read_error(&mut self) -> Option<String> {
        None
    }

    /// Returns all replicas, including the broker that runs the module.
    fn replicas(&mut self) -> Vec<Replica>;

    /// Returns the next piece of a batch's decompressed records, at most `max` bytes; an empty piece marks the
    /// end. `index` is the batch's position in the request. The partition must remember how far each batch
    /// has been read; [`RecordReader`](crate::RecordReader) does this.
    ///
    /// # Errors
    /// Fails if the records cannot be read. Repeated calls must return the same error.
    fn records(&mut self, index: u32, batch: &Incoming, max: u32) -> Result<Vec<u8>, Unreadable>;

    /// Returns all decompressed records of a batch, independently of the progress of [`Self::records`]. Called
    /// for batches that are rewritten.
    ///
    /// # Errors
    /// Fails as [`Self::records`] does.
    fn inflated(&mut self, index: u32, batch: &Incoming) -> Result<Bytes, Unreadable>;

    /// Returns true if a compressed batch contains bytes that readers of its records skip: a file name in a
    /// gzip header, a skippable zstd frame, or anything after the end of the stream. Called after
    /// [`Self::records`] has returned all records of the batch, if a module judges their content. Such a
    /// batch is compressed again or refused.
    ///
    /// The default decompresses the batch again and examines it. It returns true unless the result equals that of
    /// [`Self::inflated`]. Implement this method to save that work, for example with
    /// [`RecordReader::has_hidden_bytes`](crate::RecordReader::has_hidden_bytes).
    fn has_hidden_bytes(&mut self, index: u32, batch: &Incoming) -> bool {
        !self.inflated(index, batch).is_ok_and(|records| contains_only(batch, &records))
    }

    /// Compresses the records of a rewritten batch with its original codec, which is never `None`.
    ///
    /// # Errors
    /// Returns an explanation if the records cannot be compressed. The request then fails.
    fn compress(&mut self, codec: Codec, plain: &[u8]) -> Result<Vec<u8>, String>;

    /// Prepares for judging the same call again: records are read from their beginning.
    fn start_over(&mut self);

    /// Returns the value of one of the module's own keys for this topic.
    fn config(&mut self, key: &str) -> Option<String>;

    /// Returns the topic's keys that begin with this name of a module and a dot, with their values. Rules get their
    /// configuration from it. By default, there are none.
    fn keys(&mut self, module: &str) -> Vec<(String, String)> {
        let _ = module;
        Vec::new()
    }

    /// Returns the name of the topic, from which rules derive the subjects of its schemas. By default there is none, and rules
    /// find no schema.
    fn topic(&mut self) -> Option<String> {
        None
    }

    /// Returns a name for the producer of the request, under which the verdicts of a watched module are counted.
    #[doc(hidden)]
    fn client(&mut self) -> String {
        String::new()
    }

    /// Returns true if the caller waits for the schemas of a watched rule too.
    #[doc(hidden)]
    fn may_wait(&mut self) -> bool {
        false
    }

    /// Returns true unless the records are those of a test.
    #[doc(hidden)]
    fn has_real_records(&mut self) -> bool {
        self.topic().is_some()
    }

    /// Returns true if a direct mirror asks, which has other options than a deployment.
    #[doc(hidden)]
    fn is_direct_copy(&mut self) -> bool {
        false
    }

    /// Logs the beginning of a problem that a rule has reported.
    #[doc(hidden)]
    fn warn(&mut self, problem: &str) {
        self.trace(problem);
    }

    /// Logs a line that the module wrote. Its size and rate are already limited.
    fn trace(&mut self, line: &str);
}

/// Returns the keys that begin with the name of a module and a dot, for implementations of [`Partition::keys`].
pub fn keys_of<'a>(
    module: &str,
    all: impl IntoIterator<Item = (&'a String, &'a String)>,
) -> Vec<(String, String)> {
    let own =
        all.into_iter().filter(|(key, _)| key.strip_prefix(module).is_some_and(|rest| rest.starts_with('.')));
    own.map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// Returns true if the batch decompresses to exactly these records and has no hidden bytes.
pub(crate) fn contains_only(batch: &Incoming, records: &[u8]) -> bool {
    let payload = batch.bytes.slice(HEADER_LEN.min(batch.bytes.len())..);
    Inflater::new(batch.facts.header.attributes, payload, records.len()).is_ok_and(|mut inflater| {
        inflater.rest().is_ok_and(|found| found == records) && !inflater.has_hidden_bytes()
    })
}
