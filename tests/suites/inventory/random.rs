//! An operator changes the source at random while mirrors start and stop. Whenever a command reports success, Kafka's own
//! clients must find no difference.

use super::*;
use std::collections::BTreeSet;
use verbatim_fakes::Random;
use verbatim_tests::{announce, soak};

const OPTIONS: &str = "--topics .* --groups .*";
/// Settings of topics, each with the default of brokers that stands for it, and two values.
const SETTINGS: [(&str, &str, [&str; 2]); 5] = [
    ("retention.ms", "log.retention.ms", ["-1", "999999999"]),
    ("max.message.bytes", "message.max.bytes", ["500000", "1048588"]),
    ("message.timestamp.type", "log.message.timestamp.type", ["CreateTime", "LogAppendTime"]),
    ("compression.type", "compression.type", ["gzip", "producer"]),
    ("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", ["0", "60000"]),
];

/// The source as the operator has left it.
struct Model {
    random: Random,
    /// The end of each partition of each topic.
    ends: Vec<Vec<i64>>,
    /// The group, topic and partition of each committed offset.
    commits: BTreeSet<(usize, usize, usize)>,
    is_denied: bool,
    history: Vec<String>,
}

#[test]
fn success_means_that_kafkas_clients_find_no_difference() -> anyhow::Result<()> {
    let random = Random::announced("inventory::random");
    let Some(mut scene) = Scene::start(&AUTHORIZER)? else { return Ok(()) };
    scene.old.run("create t0 1 1 \n commit always t0 0 0")?;
    let mut model = Model {
        random,
        ends: vec![vec![0]],
        commits: BTreeSet::new(),
        is_denied: false,
        history: Vec::new(),
    };
    let rounds = if soak() { 150 } else { 8 };
    let mut successes = 0;
    for round in 0..rounds {
        let is_last = round + 1 == rounds;
        successes += model.round(&mut scene, !is_last).with_context(|| model.history.join("\n"))?;
    }
    announce(&format!("inventory::random: {successes} successes were compared in {rounds} rounds"));
    ensure!(successes >= 2, "{}", model.history.join("\n"));
    Ok(())
}

impl Model {
    /// Returns the number of successes that were compared.
    fn round(&mut self, scene: &mut Scene, may_deny: bool) -> anyhow::Result<usize> {
        let once = if self.below(3) == 0 { " --once" } else { "" };
        let mirror = scene.spawn(&format!("mirror {OPTIONS} --refresh-ms 300 --output json{once}"))?;
        for _ in 0..=self.below(12) {
            self.act(scene)?;
            std::thread::sleep(self.random.millis(0, 150));
        }
        if may_deny && self.below(4) == 0 {
            self.deny(scene)?;
        }
        let signal = if self.below(2) == 0 { Signal::KILL } else { Signal::TERM };
        let stopped = mirror.end(Some(signal))?;
        self.history.push(format!("mirror{once}, {signal:?}: {:?}", stopped.status));
        // A mirror with --once may have ended before the last changes.
        let is_complete = |last: Value| {
            last.get("event").is_some_and(|event| event == "final")
                && last.get("complete") == Some(&true.into())
        };
        let mut claims =
            vec![once.is_empty() && stopped.status.success() && last_json(&stopped).is_ok_and(is_complete)];
        claims.push(self.succeeds(scene, &format!("verify {OPTIONS}"))?);
        let before = claims.contains(&true).then(|| scene.new.run("contents")).transpose()?;
        claims.push(self.succeeds(scene, &format!("mirror --once {OPTIONS}"))?);
        ensure!(self.is_denied || claims.last() == Some(&true), "the mirror fails without a cause");
        let after = (claims.last() == Some(&true)).then(|| scene.new.run("contents")).transpose()?;
        self.is_denied = false;
        let source = scene.old.run("permit \n contents")?;
        let source: BTreeSet<&str> = source.split(';').collect();
        for copy in before.iter().chain(&after) {
            let copy: BTreeSet<&str> = copy.split(';').collect();
            ensure!(
                copy == source,
                "after the successes {claims:?}: {:#?}",
                Vec::from_iter(copy.symmetric_difference(&source))
            );
        }
        if !may_deny {
            claims.push(self.succeeds(scene, &format!("verify {OPTIONS}"))?);
        }
        Ok(claims.into_iter().filter(|claim| *claim).count())
    }

    fn succeeds(&mut self, scene: &Scene, line: &str) -> anyhow::Result<bool> {
        let output = run::run_within(&mut scene.command(line)?, b"", PATIENCE)?;
        self.history.push(format!("{line}: {:?} {}", output.status.code(), output.stderr));
        Ok(output.status.success())
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.random.below(u64::try_from(bound).unwrap_or(1))).unwrap_or(0)
    }

    fn run(&mut self, scene: &mut Scene, command: String) -> anyhow::Result<String> {
        let result = scene.old.run(&command);
        self.history.push(command);
        result
    }

    fn act(&mut self, scene: &mut Scene) -> anyhow::Result<()> {
        let topic = self.below(self.ends.len());
        let group = self.below(4);
        let ends = self.ends.get(topic).cloned().unwrap_or_default();
        let partition = self.below(ends.len());
        let setting = self.below(SETTINGS.len());
        let value = self.below(2);
        let (key, default, values) = SETTINGS.get(setting).context("no setting")?;
        let value = values.get(value).context("no value")?;
        let end = ends.get(partition).copied().unwrap_or(0);
        let command = match self.below(12) {
            0 if self.ends.len() < 6 => {
                self.ends.push(vec![0]);
                format!("create t{} 1 1", self.ends.len() - 1)
            }
            1 if ends.len() < 3 => {
                self.ends.get_mut(topic).context("no topic")?.push(0);
                format!("grow t{topic} {}", ends.len() + 1)
            }
            2 => format!("set t{topic} {key} {value}"),
            3 => format!("set t{topic} {key}"),
            4 => format!("default {default} {value}"),
            5 if self.commits.iter().any(|commit| commit.0 == group) => {
                self.commits.retain(|commit| commit.0 != group);
                format!("forget g{group}")
            }
            6 if self.commits.remove(&(group, topic, partition)) => {
                format!("forget g{group} t{topic} {partition}")
            }
            ..=8 => {
                self.commits.insert((group, topic, partition));
                format!("commit g{group} t{topic} {partition} {}", self.below(usize::try_from(end)? + 1))
            }
            _ => {
                let count = self.below(20) + 1;
                *self
                    .ends
                    .get_mut(topic)
                    .and_then(|ends| ends.get_mut(partition))
                    .context("no partition")? += i64::try_from(count)?;
                format!("write t{topic} {partition} {count}")
            }
        };
        self.run(scene, command).map(drop)
    }

    /// Hides a topic, its settings or a group until the end of the round.
    fn deny(&mut self, scene: &mut Scene) -> anyhow::Result<()> {
        self.is_denied = true;
        let command = match self.below(3) {
            0 => format!("acl ALLOW other READ TOPIC t{}", self.below(self.ends.len())),
            1 => format!("acl ALLOW ANONYMOUS READ TOPIC t{}", self.below(self.ends.len())),
            _ => format!("acl ALLOW other READ GROUP g{}", self.below(4)),
        };
        self.run(scene, command).map(drop)
    }
}
