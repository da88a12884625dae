//! The conditions for rolling back a new generation automatically.
//!
//! If a generation fails on a request, the previous generation judges the request again, in place. The new
//! generation is rolled back after three such requests from two partitions on which the previous one does not
//! fail. The requests must share no batch: a poisoned batch that is sent again with other batches after it
//! counts only once. A module that rewrites records is never replaced by one that does not.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::time::Duration;

use crate::swap::topic_id;
use crate::{Call, Digest, Failure};

/// The time after a swap during which a generation can be rolled back automatically.
pub const ROLLBACK_WINDOW: Duration = Duration::from_secs(600);

/// The maximum number of requests of a generation that are judged again.
pub const MAX_PROBES: usize = 16;

/// The maximum number of such requests from one partition, which leaves room for other partitions.
const MAX_PARTITION_PROBES: usize = 4;

const REQUESTS_NEEDED: usize = 3;
const PARTITIONS_NEEDED: usize = 2;

/// A request on which a generation failed and the previous one did not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Witness {
    /// The topic id, as its high and low 64 bits.
    pub topic_id: (u64, u64),
    /// The partition's index.
    pub partition: u32,
    /// Base offset of the first batch, as received. `None` without batches.
    pub base_offset: Option<i64>,
    /// The failure of the new generation.
    pub failure: Failure,
}

/// The requests on which a generation failed.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// The number of requests that were or are being judged again, by partition.
    probes: HashMap<Place, usize>,
    /// The batches in these requests.
    seen: HashSet<Batch>,
    witnesses: Vec<Witness>,
    decided: bool,
}

/// A partition, identified by topic id and index.
type Place = ((u64, u64), u32);

/// A batch, identified by its digest. The same bytes count once, whatever partition they are for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Batch(Option<Digest>);

impl Evidence {
    /// Returns false if no further requests will be judged again.
    pub(super) fn is_open(&self) -> bool {
        !self.decided && self.probes.values().sum::<usize>() < MAX_PROBES
    }

    /// Decides whether to judge a failed request again, which requires that none of its batches was seen
    /// before.
    pub(super) fn begin(&mut self, call: &Call) -> bool {
        let place = (call.policy.topic_id, call.policy.partition);
        if !self.is_open() || self.probes.get(&place).is_some_and(|&probes| probes >= MAX_PARTITION_PROBES) {
            return false;
        }
        let batches = batches(call);
        if batches.iter().any(|batch| self.seen.contains(batch)) {
            return false;
        }
        self.seen.extend(batches);
        let probes = self.probes.entry(place).or_insert(0);
        *probes = probes.saturating_add(1);
        true
    }

    /// Adds a request on which the previous generation did not fail. Returns the reason for a rollback as
    /// soon as there is enough evidence, but only once.
    pub(super) fn add(&mut self, witness: Witness) -> Option<RollbackReason> {
        if self.decided {
            return None;
        }
        self.witnesses.push(witness);
        let partitions: HashSet<_> = self.witnesses.iter().map(Witness::place).collect();
        self.decided = self.witnesses.len() >= REQUESTS_NEEDED && partitions.len() >= PARTITIONS_NEEDED;
        self.decided.then(|| RollbackReason::Failing { witnesses: self.witnesses.clone() })
    }
}

impl Witness {
    pub(super) fn new(call: &Call, failure: Failure) -> Self {
        Self {
            topic_id: call.policy.topic_id,
            partition: call.policy.partition,
            base_offset: call.batches.first().map(|batch| batch.facts.header.base_offset),
            failure,
        }
    }

    fn place(&self) -> Place {
        (self.topic_id, self.partition)
    }
}

impl fmt::Display for Witness {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "topic id {}, partition `{}`", topic_id::text(self.topic_id), self.partition)?;
        if let Some(base) = self.base_offset {
            write!(formatter, ", base offset `{base}`")?;
        }
        let text = self.failure.to_string();
        // A trap's text continues with a backtrace. The first line describes the cause.
        let first = text.lines().next().unwrap_or_default();
        write!(formatter, ": {first}")
    }
}

/// Returns the batches of a request. All requests without batches count as the same one.
fn batches(call: &Call) -> Vec<Batch> {
    if call.batches.is_empty() {
        return vec![Batch(None)];
    }
    call.batches.iter().map(|batch| Batch(Some(Digest::of(&batch.bytes)))).collect()
}

/// The reason why a generation was rolled back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RollbackReason {
    /// A rollback was requested.
    Asked {
        /// The given reason.
        reason: String,
    },
    /// An automatic rollback: the generation failed on these requests, and the previous one does not.
    Failing {
        /// The requests, in the order in which they arrived.
        witnesses: Vec<Witness>,
    },
}

impl fmt::Display for RollbackReason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Asked { reason } => formatter.write_str(reason),
            Self::Failing { witnesses } => {
                let all: Vec<String> = witnesses.iter().map(Witness::to_string).collect();
                write!(
                    formatter,
                    "it failed on requests on which the previous generation does not fail: {}",
                    all.join("; ")
                )
            }
        }
    }
}
