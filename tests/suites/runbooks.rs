//! Executes the commands in `docs/runbooks` and in the guides to migrations, and compares their output and exit codes with the pages.

pub(crate) mod page;
mod transcript;

use anyhow::{Context, ensure};
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};
use transcript::steps;
use verbatim_tests::BesideLog as _;
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::maker::Maker;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::run::{self, Output};
use verbatim_tests::{programs, tools, wait_for, workspace};

const PATIENCE: Duration = Duration::from_secs(120);
/// The command that starts a host. It runs until the host is stopped.
const SERVE: &str = "verbatim serve --data /var/lib/verbatim --join new:9092 --node-id 100 --listen PLAINTEXT://10.0.0.5:9092";
const MIRROR: &str = "verbatim mirror --source old:9092 --target 10.0.0.5:9092 --topics payments --once";
/// The command whose transcript is in README.md.
const DEMO: &str = "make demo-kafka";
/// The base of the records' timestamps, on which the digests depend.
const BEGIN: Duration = Duration::from_secs(1_700_000_000);
/// Producer settings with which a delay does not split a batch.
const WHOLE: &str = "linger.ms=60000";

#[test]
fn the_runbooks_work() -> anyhow::Result<()> {
    let Some(old) = Kafka::start_with(1, STEADY)? else { return Ok(()) };
    let Some(new) = Kafka::start_with(2, &["default.replication.factor=2"])? else { return Ok(()) };
    let Some(maker) = Maker::start_at(&old.bootstrap(), 1, BEGIN)? else { return Ok(()) };
    let home = Home::new()?.arguments(&["--join", &new.bootstrap(), "--node-id", "100"]);
    let mut site = Site { old, new, home, host: None };
    site.rehearse(maker).beside("the host", || site.home.log())
}

#[test]
fn the_demo_with_kafka_prints_the_transcript() -> anyhow::Result<()> {
    if !tools::fetched("bin/kafka-server")? {
        return Ok(());
    }
    let mut demo = Command::new("bash");
    demo.arg(workspace().join("docs/examples/demo-kafka.sh")).env("VERBATIM_BIN", programs::verbatim()?);
    let printed = run::run_within(&mut demo, b"", PATIENCE * 3)?;
    let steps = steps(&fs::read_to_string(workspace().join("README.md"))?)?;
    let step = steps.iter().find(|step| step.command == DEMO).context("no transcript")?;
    step.check(printed.status.code(), &printed.stdout).with_context(|| printed.to_string())
}

fn page(name: &str) -> anyhow::Result<String> {
    Ok(fs::read_to_string(workspace().join(format!("docs/{name}.md")))?)
}

/// Two clusters and a host.
struct Site {
    old: Kafka,
    new: Kafka,
    home: Home,
    host: Option<Host>,
}

impl Site {
    /// Causes the situation of each runbook, and follows it.
    fn rehearse(&mut self, mut maker: Maker) -> anyhow::Result<()> {
        for topic in ["orders", "payments"] {
            maker.run_all(&format!("create {topic} 1 1 retention.ms=-1\n write {topic} 0 1 5 20 {WHOLE}"))?;
        }
        self.run("kafka-consumer-groups.sh --bootstrap-server old:9092 --group billing --topic orders --reset-offsets --to-offset 40 --execute")?.success()?;
        self.follow("migrate/restart")?;

        self.serve()?;
        self.copy_payments()?;
        self.lose_host()?;
        self.follow("runbooks/lost-host")?;

        maker.run_all("delete payments\n create payments 1 1 retention.ms=-1")?;
        maker.run(&format!("write payments 0 2 3 20 client.id=new {WHOLE}"))?;
        self.follow("runbooks/stopped-partition")?;

        maker.run("transact payments 0 3 5 begin open")?;
        self.copy_payments()?;
        // It uses producer ids of the old cluster, which the other pages show.
        self.follow("migrate/back")?;
        self.old.kill(1)?;
        self.follow("runbooks/disaster")
    }

    fn follow(&mut self, name: &str) -> anyhow::Result<()> {
        let steps = steps(&page(name)?)?;
        ensure!(!steps.is_empty(), "{name} has no commands");
        for step in &steps {
            // Commands that only show a state are repeated until the cluster has reached it.
            let is_repeated = step.command.contains("cluster status") || step.command.contains("--describe");
            let began = Instant::now();
            loop {
                let (code, printed) = if step.command == SERVE {
                    (Some(0), self.serve()?)
                } else {
                    let output = self.run(&step.command)?;
                    (output.status.code(), output.stdout + &output.stderr)
                };
                let Err(error) = step.check(code, &printed) else { break };
                ensure!(
                    is_repeated && began.elapsed() < PATIENCE,
                    "{name}: {}: {error}\n{printed}",
                    step.command
                );
                std::thread::sleep(Duration::from_millis(500));
            }
        }
        Ok(())
    }

    /// Copies `payments` so that broker 1 is its first stock replica, as in the pages. The order depends on the copy's
    /// random topic id, so half of all attempts succeed.
    fn copy_payments(&self) -> anyhow::Result<()> {
        for _ in 0..30 {
            self.run(MIRROR)?.success()?;
            let described =
                self.run("verbatim cluster status --bootstrap-server 10.0.0.5:9092")?.success()?;
            if described.contains(" 100,1,2 ") {
                return Ok(());
            }
            self.run("verbatim topic delete payments --bootstrap-server 10.0.0.5:9092")?.success()?;
        }
        anyhow::bail!("broker 1 never became the first stock replica")
    }

    /// Starts the host, and returns its output.
    fn serve(&mut self) -> anyhow::Result<String> {
        let known = self.home.log().len();
        let address = self.host.insert(self.home.start()?).address();
        wait_for("host that serves", PATIENCE, || {
            let is_known =
                Client::connect(address).and_then(|host| host.brokers()).is_ok_and(|count| count == 3);
            Ok(Some(self.home.log().split_off(known)).filter(|log| is_known && log.contains("serves on")))
        })
    }

    fn lose_host(&mut self) -> anyhow::Result<()> {
        self.host = None;
        Ok(fs::remove_dir_all(self.home.data())?)
    }

    fn run(&self, command: &str) -> anyhow::Result<Output> {
        let command = command
            .replace("old:9092", &self.old.bootstrap())
            .replace("new:9092", &self.new.bootstrap())
            .replace("10.0.0.5:9092", &self.home.address().to_string())
            .replace("/var/lib/verbatim", &self.home.data().display().to_string())
            .replace(".sh ", " ");
        page::run_shell(&command)
    }
}
