//! The steps of a sequence, which depend only on its seed.

use verbatim_fakes::Random;

/// The times before, between and after the two switches.
pub(super) const PHASES: usize = 3;
pub(super) const PARTITIONS: usize = 2;
/// The most members of the classic group.
pub(super) const MEMBERS_MAX: usize = 3;
const STEPS: u64 = 110;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Closes all connections, and goes on at this gateway.
    Reconnect(usize),
    /// Writes single records without a producer id. Only `acks=0` closes its connection without waiting.
    Plain {
        partition: usize,
        acks: i16,
        count: i32,
    },
    /// Writes batches of the idempotent producer at once. An abandoned request is repeated on another connection.
    Idempotent {
        write: Write,
        acks: i16,
        batches: usize,
        is_abandoned: bool,
    },
    RaiseEpoch,
    NewProducer,
    /// Deletes and creates the topic of the producers. They begin their sequences again.
    Recreate,
    Transaction(Instance, Transaction),
    Classic(Classic),
    Consumer(Consumer),
    /// Ends an open transaction, and compares the records and commits.
    Rest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Write {
    pub(super) partition: usize,
    pub(super) shape: Shape,
    pub(super) records: i32,
}

/// The sequences of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    Next,
    /// Those of a stored batch, counted from the latest.
    Retry(usize),
    /// Those of the latest batch and further ones.
    Overlap,
    /// From 0 on, with new records.
    Restart,
    Gap,
    /// The next ones in the epoch before.
    Outdated,
}

/// The identity with which a transactional producer asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Instance {
    Latest,
    /// The one before its last EndTxn or InitProducerId, as if it had missed the response.
    Repeating,
    Fenced,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transaction {
    Start,
    /// InitProducerId with its identity.
    Resume,
    /// Without KIP-890, `adds` says whether it adds the partition first.
    Write {
        write: Write,
        adds: bool,
    },
    CommitOffset,
    End {
        commits: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Classic {
    Join { assignors: &'static [&'static str], version: i16 },
    Heartbeat(usize, Generation),
    Commit(usize, Generation),
    Leave(usize),
    Intrude(Intrusion),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Consumer {
    /// Joins with `auto.offset.reset=latest` or `earliest`, unless it has done so before.
    Join {
        from_latest: bool,
    },
    /// Another client writes to a partition of its topic.
    Feed(usize),
    /// Another client with the same client id asks for the end of a partition.
    Measure(usize),
    /// Deletes all records of a partition.
    Purge(usize),
    /// Follows its coordinator, reads, and commits in the partitions that had records.
    Poll,
    Commit(Generation),
    Leave,
    Intrude(Intrusion),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Generation {
    Current,
    Wrong,
}

/// A request of a client that is no member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Intrusion {
    Commit,
    DeleteGroup,
}

pub(super) struct Sequence {
    /// True for version 2 of transactions (KIP-890).
    pub(super) raises_epoch: bool,
    pub(super) phases: [Vec<Step>; PHASES],
}

impl Sequence {
    pub(super) fn new(seed: u64) -> Self {
        let random = &mut Random::new(seed);
        let raises_epoch = seed % 2 == 1;
        let mut points = [random.below(STEPS), random.below(STEPS)];
        points.sort_unstable();
        let lengths = [points[0], points[1] - points[0], STEPS - points[1]];
        let mut phases = lengths
            .map(|length| Vec::from_iter((0..length).flat_map(|_| with_abort(step(random, raises_epoch)))));
        // The way back refuses a topic that was replaced.
        phases[1].retain(|step| *step != Step::Recreate);
        let join = Step::Consumer(Consumer::Join { from_latest: !random.one_in(3) });
        let early = random.index(phases[0].len() + 1);
        phases[0].insert(early, join);
        phases[0].splice(..0, [Step::NewProducer, Step::Transaction(Instance::Latest, Transaction::Start)]);
        let mut next = Vec::new();
        for phase in &mut phases {
            phase.splice(..0, next);
            let last;
            (last, next) = across_switch(random);
            // A member that has not read a partition's first record by a rebalance skips it, with or without a switch.
            phase.extend([Step::Rest].into_iter().chain(last).chain([Step::Consumer(Consumer::Poll)]));
        }
        if random.one_in(3) {
            let fed = random.index(PARTITIONS);
            phases[2].retain(|step| !matches!(step, Step::Consumer(Consumer::Measure(_))));
            phases[2]
                .splice(..0, [Consumer::Feed(fed), Consumer::Purge(fed), Consumer::Poll].map(Step::Consumer));
        }
        Self { raises_epoch, phases }
    }
}

/// Returns the last steps before a switch and the first ones after it.
fn across_switch(random: &mut Random) -> (Vec<Step>, Vec<Step>) {
    let fed = random.index(PARTITIONS);
    let mut last = Vec::new();
    let mut first = Vec::from([Consumer::Feed(fed), Consumer::Measure(fed)].map(Step::Consumer));
    let transactions = match random.below(4) {
        0 => Default::default(),
        1 => commit_after_abort(random),
        _ => repetition(random),
    };
    for (before, after) in [transactions].into_iter().chain(random.one_in(3).then(|| other_assignor(random)))
    {
        last.extend(before);
        first.extend(after);
    }
    (last, first)
}

/// Returns a request, and often its repetition.
fn repetition(random: &mut Random) -> (Vec<Step>, Vec<Step>) {
    let before = match random.one_in(3) {
        true => vec![Transaction::Resume],
        false => {
            let commits = random.one_in(2);
            whole_transaction(random, commits).into()
        }
    };
    let repeated = before.last().filter(|_| !random.one_in(3));
    let after = Vec::from_iter(repeated.map(|request| Step::Transaction(Instance::Repeating, *request)));
    (of_latest(before), after)
}

/// Returns a committed transaction, and an aborted one whose commit looks like a repetition of the first commit.
fn commit_after_abort(random: &mut Random) -> (Vec<Step>, Vec<Step>) {
    let committed = whole_transaction(random, true);
    let aborted = whole_transaction(random, false);
    (of_latest(committed), of_latest(aborted.into_iter().chain([Transaction::End { commits: true }])))
}

/// Returns the steps for a group that prefers one assignor, and a new member that has only their other one.
fn other_assignor(random: &mut Random) -> (Vec<Step>, Vec<Step>) {
    let join = |assignors| Step::Classic(Classic::Join { assignors, version: 5 });
    let mut before = vec![Step::Classic(Classic::Leave(0)); MEMBERS_MAX];
    before.extend(vec![join(&["range", "sticky"]); 1 + random.index(MEMBERS_MAX - 1)]);
    (before, vec![join(&["sticky"])])
}

fn whole_transaction(random: &mut Random, commits: bool) -> [Transaction; 2] {
    [Transaction::Write { write: write(random, Shape::Next), adds: true }, Transaction::End { commits }]
}

fn of_latest(steps: impl IntoIterator<Item = Transaction>) -> Vec<Step> {
    steps.into_iter().map(|step| Step::Transaction(Instance::Latest, step)).collect()
}

/// Lets a producer abort after a wrong sequence, as clients do. Until then, a broker refuses all higher ones (KIP-890).
fn with_abort(step: Step) -> Vec<Step> {
    match step {
        Step::Transaction(Instance::Latest, Transaction::Write { write, .. })
            if write.shape != Shape::Next =>
        {
            of_latest([Transaction::Write { write, adds: true }, Transaction::End { commits: false }])
        }
        _ => vec![step],
    }
}

fn step(random: &mut Random, raises_epoch: bool) -> Step {
    match random.below(100) {
        0..3 => Step::Reconnect(random.index(2)),
        3..8 => {
            let acks = pick(random, &[0, 0, 1, -1]);
            Step::Plain { partition: random.index(PARTITIONS), acks, count: pick(random, &[1, 3, 40]) }
        }
        8..40 => {
            let shape = shape(random);
            Step::Idempotent {
                write: write(random, shape),
                acks: pick(random, &[-1, -1, 1]),
                batches: if shape == Shape::Next { pick(random, &[1, 1, 2, 5]) } else { 1 },
                is_abandoned: shape == Shape::Next && random.one_in(8),
            }
        }
        40 => Step::RaiseEpoch,
        41 => pick(random, &[Step::NewProducer, Step::RaiseEpoch]),
        42..44 => Step::Recreate,
        44..72 => transaction(random, raises_epoch),
        72..88 => Step::Classic(classic(random)),
        _ => Step::Consumer(consumer(random)),
    }
}

fn shape(random: &mut Random) -> Shape {
    match random.below(20) {
        0..8 => Shape::Next,
        8..13 => Shape::Retry(pick(random, &[0, 0, 1, 2, 4, 5, 6])),
        13..15 => Shape::Overlap,
        15..18 => Shape::Restart,
        18 => Shape::Gap,
        _ => Shape::Outdated,
    }
}

fn write(random: &mut Random, shape: Shape) -> Write {
    Write { partition: random.index(PARTITIONS), shape, records: pick(random, &[1, 1, 2, 3]) }
}

fn transaction(random: &mut Random, raises_epoch: bool) -> Step {
    // With KIP-890, a batch begins a transaction even if the leader refuses it, but not if the gateway does.
    let shape = match shape(random) {
        Shape::Retry(back) => Shape::Retry(back),
        other if other != Shape::Outdated && !raises_epoch && random.one_in(2) => other,
        _ => Shape::Next,
    };
    let written = Transaction::Write { write: write(random, shape), adds: !random.one_in(10) };
    let end = Transaction::End { commits: random.one_in(2) };
    match random.below(28) {
        0 => Step::Transaction(Instance::Latest, Transaction::Start),
        1 => Step::Transaction(Instance::Latest, Transaction::Resume),
        2..12 => Step::Transaction(Instance::Latest, written),
        12..14 => Step::Transaction(Instance::Latest, Transaction::CommitOffset),
        14..20 => Step::Transaction(Instance::Latest, end),
        20..25 => Step::Transaction(Instance::Repeating, end),
        _ => Step::Transaction(
            Instance::Fenced,
            pick(random, &[written, end, Transaction::CommitOffset, Transaction::Resume]),
        ),
    }
}

fn classic(random: &mut Random) -> Classic {
    const ASSIGNORS: [&[&str]; 4] = [&["range", "sticky"], &["range", "sticky"], &["sticky"], &["range"]];
    let member = random.index(6);
    let generation = generation(random);
    match random.below(16) {
        0..5 => {
            Classic::Join { assignors: pick(random, &ASSIGNORS), version: pick(random, &[0, 1, 3, 5, 9]) }
        }
        5..8 => Classic::Heartbeat(member, generation),
        8..12 => Classic::Commit(member, generation),
        12..14 => Classic::Leave(member),
        _ => Classic::Intrude(intrusion(random)),
    }
}

fn consumer(random: &mut Random) -> Consumer {
    match random.below(40) {
        0..5 => Consumer::Feed(random.index(PARTITIONS)),
        5..15 => Consumer::Poll,
        15..30 => Consumer::Commit(generation(random)),
        30 => Consumer::Leave,
        _ => Consumer::Intrude(intrusion(random)),
    }
}

fn generation(random: &mut Random) -> Generation {
    if random.one_in(3) { Generation::Wrong } else { Generation::Current }
}

fn intrusion(random: &mut Random) -> Intrusion {
    pick(random, &[Intrusion::Commit, Intrusion::DeleteGroup])
}

fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.index(choices.len())]
}
