//! Derives topics and their records from a seed, as commands of the operator.
//!
//! All generated timestamps are within a few milliseconds after a full hour, so that a limit of retention can stay between two
//! of them while the test runs.

use super::side::Name;
use std::collections::BTreeSet;
use verbatim_fakes::Random;

pub(super) const HOUR: i64 = 3_600_000;
/// The smallest `segment.bytes` that Kafka accepts.
pub(super) const SEGMENT_BYTES: usize = 1 << 20;
/// Topics are written in rounds, between which they are compacted. A round has one batch for each hour but the last.
pub(super) const ROUNDS: i64 = 3;
const ROUND_HOURS: i64 = 16;
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

pub(super) struct Topic {
    pub(super) name: String,
    pub(super) policy: &'static str,
    pub(super) has_transactions: bool,
    pub(super) codecs: Vec<&'static str>,
    pub(super) partitions: i32,
    pub(super) segment_ms: i64,
    /// The most hours by which a record is late.
    pub(super) disorder: i64,
    /// The source of all later choices.
    pub(super) random: Random,
    begin: i64,
    is_large: bool,
}

impl Topic {
    /// Returns a topic of each kind.
    pub(super) fn all(seed: u64) -> Vec<Self> {
        let mut random = Random::new(seed);
        let compacted = pick(&mut random, ["compact", "compact,delete"]);
        let [one, other] = [(); 2].map(|()| [pick(&mut random, CODECS)]);
        let kinds: [(&str, &str, &[&str]); 8] = [
            ("plain", "delete", &["none"]),
            ("codecs", "delete", &CODECS),
            ("large", "delete", &["none"]),
            ("table", "compact", &["none"]),
            ("window", "compact,delete", &one),
            ("mixed", compacted, &CODECS),
            ("transactions", "delete", &["none", "gzip"]),
            ("changelog", compacted, &other),
        ];
        let topic = |(kind, policy, codecs): (&str, &'static str, &[&'static str])| Self {
            name: format!("seed-{seed}-{kind}"),
            policy,
            has_transactions: ["transactions", "changelog"].contains(&kind),
            codecs: codecs.to_vec(),
            partitions: match kind {
                "large" => 1,
                "changelog" => pick(&mut random, [3, 4]),
                _ => pick(&mut random, [2, 3]),
            },
            segment_ms: HOUR * if kind == "large" { 168 } else { pick(&mut random, [2, 3, 5, 168]) },
            disorder: pick(&mut random, [0, 0, 3, 12]),
            // In 1970, 2001 or 2023.
            begin: HOUR * pick(&mut random, [24, 280_000, 470_000]),
            is_large: kind == "large",
            random: random.fork(),
        };
        kinds.map(topic).into()
    }

    pub(super) fn is_compacted(&self) -> bool {
        self.policy.contains("compact")
    }

    /// Returns true for the partition whose history often makes the target remove a replaced record together with the fillers.
    pub(super) fn is_compacted_further(&self, index: i32) -> bool {
        self.is_compacted() && self.has_transactions && index == self.partitions - 1
    }

    pub(super) fn names(&self) -> impl Iterator<Item = Name<'_>> {
        (0..self.partitions).map(|index| (self.name.as_str(), index))
    }

    /// Returns a time after all records of this round, and before the next round.
    pub(super) fn end_of(&self, round: i64) -> i64 {
        self.begin + ((round + 1) * ROUND_HOURS - 1) * HOUR
    }

    /// Returns the command that writes a record whose key is named after its time.
    pub(super) fn single(&self, index: i32, time: i64) -> String {
        format!("batch {} {index} {} {time}:at-{time}:10", self.name, self.codecs.last().unwrap_or(&"none"))
    }

    /// Returns the commands that write a round to a partition. Transactions overlap each other and plain batches.
    pub(super) fn round(&self, index: i32, round: i64, random: &mut Random) -> String {
        let mut commands = Vec::new();
        let mut open = BTreeSet::new();
        for left in (1..ROUND_HOURS).rev() {
            let codec = self.codecs.get(random.index(self.codecs.len())).unwrap_or(&"none");
            // Every round has both results, whatever the seed is.
            let (name, end) = match left {
                _ if !self.has_transactions => ("", ""),
                3 => ("/a", "abort"),
                2 => ("/b", "commit"),
                _ => (pick(random, ["", "/a", "/b"]), pick(random, ["", "", "commit", "abort"])),
            };
            let producer = format!("{codec}{name}");
            let records = self.records(self.end_of(round) - left * HOUR, random);
            commands.push(format!("batch {} {index} {producer} {records}", self.name));
            open.extend((!name.is_empty()).then(|| producer.clone()));
            if !end.is_empty() && open.remove(&producer) {
                commands.push(format!("end {producer} {end}"));
            }
        }
        commands.extend(
            open.iter().map(|producer| format!("end {producer} {}", pick(random, ["commit", "abort"]))),
        );
        commands.join("\n")
    }

    fn records(&self, hour: i64, random: &mut Random) -> String {
        // Compaction turns a burst into a long gap.
        let is_burst = !self.is_large && random.one_in(40);
        let (count, keys) =
            if is_burst { (600, 2) } else { (1 + random.below(8), pick(random, [5, 40, 1000])) };
        let is_late = random.one_in(4);
        let record = |_| {
            let late = if is_late || random.one_in(4) { random.near(self.disorder).abs() } else { 0 };
            let time = hour - late * HOUR + random.near(self.disorder).abs();
            let key = match random.below(keys) {
                0 if !self.is_compacted() => "-".to_owned(),
                key => format!("k{key}"),
            };
            let usual = if self.is_large { 35_000 } else { 40 } + random.near(30);
            format!("{time}:{key}:{}", pick(random, [-1, 0, usual, usual, usual, usual, usual]))
        };
        (0..count).map(record).collect::<Vec<_>>().join(" ")
    }
}

pub(super) fn pick<T: Default, const N: usize>(random: &mut Random, choices: [T; N]) -> T {
    choices.into_iter().nth(random.index(N)).unwrap_or_default()
}
