//! Executes the commands in `docs/runbooks`, and compares their output with the pages. Numbers may differ, and pages may omit lines.

use anyhow::{Context, ensure};
use regex::Regex;
use std::fs;
use std::process::Command;
use std::time::Duration;
use verbatim_tests::BesideLog as _;
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::maker::Maker;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::run::{self, Output};
use verbatim_tests::{programs, wait_for, workspace};

const PATIENCE: Duration = Duration::from_secs(120);
/// The command that starts a host. It runs until the host is stopped.
const SERVE: &str = "verbatim serve --data /var/lib/verbatim --join new:9092 --node-id 100 --listen PLAINTEXT://10.0.0.5:9092";
const MIRROR: &str = "verbatim mirror --source old:9092 --target 10.0.0.5:9092 --topics payments --once";

#[test]
fn the_runbooks_work() -> anyhow::Result<()> {
    let Some(old) = Kafka::start_with(1, STEADY)? else { return Ok(()) };
    let Some(new) = Kafka::start_with(2, &["default.replication.factor=2"])? else { return Ok(()) };
    let Some(maker) = Maker::start(&old.bootstrap(), 1)? else { return Ok(()) };
    let home = Home::new()?.arguments(&["--join", &new.bootstrap(), "--node-id", "100"]);
    let mut site = Site { old, new, home, host: None };
    site.rehearse(maker).beside("the host", || site.home.log())
}

/// Compares the output of `make demo-kafka` with README.md. Short runs cover its steps by other tests.
#[test]
fn the_demo_with_kafka_prints_the_transcript() -> anyhow::Result<()> {
    if !verbatim_tests::soak() {
        return Ok(());
    }
    let mut demo = Command::new("bash");
    let printed =
        run::run_within(demo.arg(workspace().join("docs/examples/demo-kafka.sh")), b"", PATIENCE * 3)?;
    let steps = steps(&fs::read_to_string(workspace().join("README.md"))?);
    let (_, expected) =
        steps.iter().find(|(command, _)| command == "make demo-kafka").context("no transcript")?;
    ensure!(printed.status.success() && shows(&printed.stdout, expected)?, "{printed}");
    Ok(())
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
        maker.run_all(
            "create orders 1 1\n write orders 0 1 5 20\n create payments 1 1\n write payments 0 1 5 20",
        )?;
        self.run("kafka-consumer-groups.sh --bootstrap-server old:9092 --group billing --topic orders --reset-offsets --to-offset 40 --execute")?.success()?;
        self.follow("migration")?;

        self.lose_host()?;
        self.serve()?;
        self.run(MIRROR)?.success()?;
        self.lose_host()?;
        self.follow("lost-host")?;

        maker.run_all("delete payments\n create payments 1 1\n write payments 0 2 3 20 client.id=new")?;
        self.follow("stopped-partition")?;

        maker.run("transact payments 0 3 5 begin open")?;
        self.run(MIRROR)?.success()?;
        self.old.kill(1)?;
        self.follow("disaster")
    }

    fn follow(&mut self, page: &str) -> anyhow::Result<()> {
        let steps = steps(&fs::read_to_string(workspace().join(format!("docs/runbooks/{page}.md")))?);
        ensure!(steps.len() >= 3, "{page} has too few commands");
        for (command, expected) in steps {
            let mut printed = String::new();
            let shown = wait_for("expected output", PATIENCE, || {
                printed = if command == SERVE {
                    self.serve()?
                } else {
                    self.run(&command).map(|output| output.stdout + &output.stderr)?
                };
                let is_shown = shows(&printed, &expected)?;
                // Commands that only show a state are repeated until the cluster has reached it.
                ensure!(
                    is_shown || command.contains("cluster status") || command.contains("--describe"),
                    "unexpected output"
                );
                if !is_shown {
                    std::thread::sleep(Duration::from_millis(500));
                }
                Ok(is_shown.then_some(()))
            });
            shown.with_context(|| format!("{page}: {command}\n{printed}"))?;
        }
        Ok(())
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
        let (own, tools) = (programs::profile_folder()?, workspace().join("target/tools/bin"));
        let path = format!("{}:{}:{}", own.display(), tools.display(), std::env::var("PATH")?);
        run::run(Command::new("sh").args(["-c", &command]).env("PATH", path), b"")
    }
}

/// Returns the commands of a page, each with its output.
fn steps(page: &str) -> Vec<(String, String)> {
    let page = page.replace("\\\n    ", "");
    let blocks = page.split("```console").skip(1).filter_map(|rest| rest.split("\n```").next());
    let steps = blocks
        .flat_map(|block| block.split("\n$ ").skip(1))
        .map(|step| step.split_once('\n').unwrap_or((step, "")));
    steps.map(|(command, output)| (command.to_owned(), output.to_owned())).collect()
}

/// Returns true if the output contains the expected lines in order. `...` stands for any text.
fn shows(printed: &str, expected: &str) -> anyhow::Result<bool> {
    let number = Regex::new(r"\b[0-9a-f]{4}(-[0-9a-f]{4}){3}\b|\b[0-9a-f]{16,}\b|[0-9][0-9.:]*")?;
    let masked = |text: &str| number.replace_all(text, "N").split_whitespace().collect::<Vec<_>>().join(" ");
    let printed = masked(printed);
    let mut parts = expected.lines().flat_map(|line| line.split("...")).map(masked);
    Ok(parts.try_fold(printed.as_str(), |rest, part| Some(rest.split_once(&part)?.1)).is_some())
}
