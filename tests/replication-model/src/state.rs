//! The whole system at one moment.

use crate::controller::{Node, Nodes, Partition};
use crate::log::{Epochs, Log, Number};

/// The largest number of replicas.
pub const REPLICAS: usize = 3;

/// The partition at the source, which the mirror reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Source {
    /// Its log.
    pub log: Log,
    /// The leader epoch of what it writes next.
    pub epoch: Number,
    /// Its log with everything that was deleted, which another of its replicas may still have.
    pub whole: Log,
    /// From here on, it has never deleted one of its current records.
    pub deleted: Number,
}

impl Source {
    /// Returns true if a mirror finds that a copy begins above the end of what it has in common with the source.
    pub fn is_apart(&self, copy: &Log) -> bool {
        let first = copy.next_batch(copy.start);
        copy.start > self.deleted && first.is_none_or(|(at, batch)| self.whole.batch(at) != Some(batch))
    }

    /// The end to which a mirror truncates a copy that differs.
    pub fn truncation(&self, copy: &Log) -> Number {
        copy.base(copy.common_end(&self.log))
    }
}

/// A replica of the copy, on a host or on a stock broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Replica {
    /// The process runs.
    pub running: bool,
    /// A stock broker stopped fetching after an error, until the next leader epoch.
    pub failed: bool,
    /// The log on disk.
    pub log: Log,
    /// Its leader epochs. A host tells other replicas only of those that have batches.
    pub epochs: Epochs,
    /// The high watermark that it knows.
    pub high_watermark: Number,
    /// Where the flushed part of a leading host's log ends; elsewhere everything counts as flushed. A host keeps a durable
    /// record of it.
    pub durable: Number,
    /// The leader that it knows.
    pub leader: Option<Node>,
    /// The leader epoch that it knows.
    pub epoch: Number,
    /// Its knowledge as the leader.
    pub lead: Leadership,
}

/// The knowledge of a leader, which it loses when it stops leading.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Leadership {
    /// The last ISR that the controller confirmed.
    pub isr: Nodes,
    /// An ISR that it proposed and that is not confirmed.
    pub proposed: Option<Nodes>,
    /// The end of its log when the leader epoch began.
    pub start: Number,
    /// Up to where the followers' fetches have proved their logs.
    pub positions: [Option<Number>; REPLICAS],
    /// The log starts that they have reported, if the source can be truncated.
    pub starts: [Option<Number>; REPLICAS],
    /// The stock replicas that may start above the end of a host that has taken over.
    pub awaited: Nodes,
    /// Followers that restarted since their last fetch.
    pub restarted: Nodes,
    /// The end to which a host truncates its log as soon as the next leader epoch begins. It accepts nothing until then.
    pub truncation: Option<Number>,
}

impl Replica {
    /// Returns true if the replica is sure that it is this partition's leader.
    pub fn leads(&self, node: Node) -> bool {
        self.running && self.leader == Some(node)
    }
}

/// A consumer that reads everything from the beginning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Reader {
    /// The records that it has read.
    pub log: Log,
    /// The leader epoch under which it last verified its position.
    pub epoch: Number,
}

/// The system, and what the properties need to know of the past.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    /// The source.
    pub source: Source,
    /// The copy in the controller's eyes.
    pub partition: Partition,
    /// The replicas of the copy, in the order of the replica list.
    pub replicas: [Replica; REPLICAS],
    /// The consumer, if there is one.
    pub reader: Option<Reader>,
    /// Up to here, the source's current records were acknowledged to the mirror.
    pub acknowledged: Number,
    /// The latest leader epoch under which a host accepted writes, and its first offset then.
    pub writer: (Number, Number),
    /// Faults that may still happen.
    pub faults: u8,
    /// The number of steps of the scene's prelude that have been taken.
    pub played: u8,
}

impl State {
    /// One replica.
    pub fn replica(&self, node: Node) -> &Replica {
        &self.replicas[usize::from(node)]
    }

    /// Returns true if the controller has decided something that concerns a running replica and that it does not know.
    pub fn must_learn(&self, node: Node) -> bool {
        let replica = self.replica(node);
        let partition = &self.partition;
        let lead = &replica.lead;
        let isr = partition.leader == Some(node) && (lead.isr != partition.isr || lead.proposed.is_some());
        replica.running && ((replica.leader, replica.epoch) != (partition.leader, partition.epoch) || isr)
    }

    /// One replica, to be changed.
    pub fn replica_mut(&mut self, node: Node) -> &mut Replica {
        &mut self.replicas[usize::from(node)]
    }
}
