//! Scenes: the replicas, the limits, and the broken rules of a run.

use crate::controller::{Nodes, Partition, Settings};
use crate::log::{Batch, Log, Number};
use crate::state::{REPLICAS, Reader, Replica, Source, State};
use crate::steps::Action;

/// The program that keeps a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A Verbatim host.
    Host,
    /// A stock Kafka broker.
    Stock,
}

/// A way to break one of the host's rules. The number is that of the rule in the README.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// Rule 1: a host that lost data may be elected.
    LeadsWithoutData,
    /// Rule 1: a host compares its log only with the high watermark that it knew.
    TrustsHighWatermark,
    /// Rule 2: proposed members of the ISR do not count for the high watermark.
    IgnoresProposedMembers,
    /// Rule 2: a member does not count any more as soon as its removal is proposed.
    TrustsProposedRemoval,
    /// Rule 2: the high watermark advances below `min.insync.replicas`.
    IgnoresMinimum,
    /// Rule 2: the host's own position is its log end instead of the flushed part.
    CountsUnflushedData,
    /// Rule 3: a fetch that diverges counts.
    CountsDivergingFetches,
    /// Rule 3: positions survive a truncation.
    KeepsPositions,
    /// Rule 4: epochs are compared by number only, as Kafka does.
    ComparesEpochNumbers,
    /// Rule 4: the response names the epoch before the fetch offset, even if the follower cannot know it.
    NamesUnknownEpochs,
    /// Rule 5: the log start follows the source at once.
    StartPassesHighWatermark,
    /// Rule 6: the log is truncated under the same leader epoch.
    TruncatesWithinEpoch,
    /// Rule 6: the host serves readers under the new leader epoch before it truncates.
    ServesBeforeTruncation,
    /// Rule 7: a follower has to reach offsets without batches.
    WaitsForEmptyOffsets,
    /// Rule 8: the leader epoch does not stay above the source's.
    KeepsLowEpoch,
    /// Rule 9: the source's epochs reach those of stock leaders.
    ReachesLeaderEpochs,
    /// Rule 10: the high watermark alone decides who joins the ISR.
    JoinsAtHighWatermark,
    /// Rule 11: a write that the mirror repeats is appended once more.
    AppendsRepeatedWrites,
    /// Rule 12: the host truncates its log without regard to the starts of other replicas.
    TruncatesBelowOtherStarts,
    /// Rule 13: a follower without batches continues at any offset of the log.
    TrustsEmptyFollowers,
    /// Rule 14: a follower with batches gets one that begins below its end.
    SendsOverlappingBatches,
    /// Rule 15: a host that has taken over begins an epoch of the source without regard to other replicas.
    BeginsEpochsAtOnce,
    /// Rule 15: the source's start counts although the source has had an election.
    TrustsFallenStart,
    /// Rule 15: the source's start counts although the log ends below it.
    TrustsDistantStart,
    /// Rule 15: a host that has not followed assumes that no other one has led.
    MissesOtherLeaders,
    /// Rule 16: a host without batches names no epoch to a stock leader.
    FetchesWithoutEpoch,
}

/// Elections at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Elections {
    /// There are none.
    None,
    /// The new leader has everything. It writes the last offset.
    Clean,
    /// The new leader may lack records, and replaces them.
    Unclean,
}

/// The limits of an exhaustive check.
#[derive(Clone, Copy, Debug)]
pub struct Scene {
    /// The name of the scene.
    pub name: &'static str,
    /// The replicas, the preferred leader first.
    pub kinds: &'static [Kind],
    /// Offsets that the source writes.
    pub offsets: Number,
    /// Faults: crashes, pauses, lost data, slow followers, truncations of the source.
    pub faults: u8,
    /// The partition's leader epoch when the copy was created. The source begins with 1; 2 lets its epochs reach the
    /// cluster's, which takes a thousand elections in practice.
    pub leader_epoch: Number,
    /// The settings of the cluster and the topic.
    pub settings: Settings,
    /// Elections at the source.
    pub source: Elections,
    /// Every second offset of the source has no batch.
    pub empty_offsets: bool,
    /// The source deletes old records.
    pub retention: bool,
    /// An unclean election may bring them back.
    pub falling_start: bool,
    /// A stock replica that starts above an acknowledged record is a violation already. The loss takes two more faults.
    pub checks_starts: bool,
    /// Batches have two records where possible, except for the first one that the source has written.
    pub long_batches: bool,
    /// Disks of hosts may lose data.
    pub losses: bool,
    /// A consumer reads the copy.
    pub reader: bool,
    /// A host's flush is a step of its own, so that followers can be ahead of it. Otherwise each write is flushed at once.
    pub late_flushes: bool,
    /// Followers learn the controller's decisions in steps of their own. Otherwise only leaders learn them late.
    pub late_followers: bool,
    /// The first steps of every run. They leave more faults for a rare situation. Their own faults count.
    pub prelude: &'static [Action],
    /// The rules that the host breaks.
    pub flaws: &'static [Flaw],
}

/// A plain scene: one host and two stock brokers, one fault, nothing unusual.
pub const PLAIN: Scene = Scene {
    name: "plain",
    kinds: &[Kind::Host, Kind::Stock, Kind::Stock],
    offsets: 2,
    faults: 1,
    leader_epoch: 9,
    settings: Settings { min_in_sync: 1, eligible_replicas: false, unclean: false },
    source: Elections::None,
    empty_offsets: false,
    retention: false,
    falling_start: false,
    checks_starts: false,
    long_batches: false,
    losses: false,
    reader: false,
    late_flushes: false,
    late_followers: false,
    prelude: &[],
    flaws: &[],
};

impl Scene {
    /// Returns true if the host has this flaw.
    pub fn has(&self, flaw: Flaw) -> bool {
        self.flaws.contains(&flaw)
    }

    /// The replicas that this program keeps.
    pub fn nodes(&self, kind: Kind) -> Nodes {
        let nodes = (0..).zip(self.kinds).filter(|(_, own)| **own == kind);
        nodes.fold(Nodes::default(), |nodes, (node, _)| nodes.with(node))
    }

    /// The batch that the source writes at an offset, if it writes up to `end`.
    pub(crate) fn batch(&self, epoch: Number, offset: Number, end: Number) -> Batch {
        let is_long = self.long_batches && offset + 2 <= end;
        if is_long { Batch::long(epoch, offset) } else { Batch::new(epoch, offset) }
    }

    /// The state in which the copy was just created: the first host leads it, and no other replica is in sync.
    pub fn start(&self) -> State {
        let all = Nodes::first(self.kinds.len());
        let partition = Partition {
            leader: Some(0),
            epoch: self.leader_epoch,
            isr: Nodes::one(0),
            eligible: Nodes::default(),
            last_leader: None,
            replicas: all,
            unfenced: all,
            moved: Nodes::default(),
        };
        let mut replicas = [Replica::default(); REPLICAS];
        for replica in &mut replicas[..self.kinds.len()] {
            replica.running = true;
            replica.leader = Some(0);
            replica.epoch = partition.epoch;
        }
        replicas[0].lead.isr = partition.isr;
        let mut log = Log::default();
        let written = self.offsets - u8::from(self.source == Elections::Clean);
        while log.end < written {
            let empty = self.empty_offsets && log.end % 2 == 1;
            let end = if log.end == 0 { 1 } else { written };
            log.append(log.end, (!empty).then(|| self.batch(1, log.end, end)));
        }
        State {
            source: Source { log, epoch: 1, whole: log, deleted: 0 },
            partition,
            replicas,
            reader: self.reader.then(Reader::default),
            acknowledged: 0,
            writer: (0, 0),
            faults: self.faults,
            played: 0,
        }
    }
}
