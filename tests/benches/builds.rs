//! Compares the processor time that two builds of the command need for the same work. Run it after a change of the
//! optimization levels in `Cargo.toml`.
//!
//! `VERBATIM_BENCH_OTHER` is the path of the other build. Without it, the command is compared with itself, which shows the
//! noise of the machine. The builds take turns, `VERBATIM_BENCH_ROUNDS` times. The hosts do not flush.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, anyhow, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, thread};
use verbatim_net::client::Security;
use verbatim_protocol::messages::MetadataRequest;
use verbatim_tests::client::{Client, Write};
use verbatim_tests::exact::batch;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::secured::make_authority;
use verbatim_tests::run::{cpu_seconds, measure};
use verbatim_tests::{load, programs};

/// The number of clients that work at the same time, each with its own partitions.
const CLIENTS: i32 = 4;

/// A topic, and the requests that each client sends to it.
struct Workload {
    name: &'static str,
    is_encrypted: bool,
    /// Whether the topic is also mirrored and verified.
    is_copied: bool,
    requests: u32,
    /// The number of partitions in a write, each with one batch.
    partitions: i32,
    records: u16,
    record_bytes: usize,
}

const SMALL: Workload = Workload {
    name: "small",
    is_encrypted: false,
    is_copied: false,
    requests: 5_000,
    partitions: 1,
    records: 1,
    record_bytes: 100,
};
const LARGE: Workload =
    Workload { name: "large", is_copied: true, requests: 128, records: 1_000, record_bytes: 1_000, ..SMALL };
const WORKLOADS: [Workload; 4] = [
    SMALL,
    Workload { name: "wide", is_copied: true, requests: 4_000, partitions: 25, ..SMALL },
    LARGE,
    Workload { name: "large-tls", is_encrypted: true, is_copied: false, ..LARGE },
];

/// The name and the processor seconds of each step.
type Steps = Vec<(String, f64)>;

fn main() -> anyhow::Result<()> {
    let this = programs::verbatim()?;
    let other = env::var_os("VERBATIM_BENCH_OTHER").map_or_else(|| this.to_owned(), PathBuf::from);
    ensure!(
        other.is_file(),
        "expected the absolute path of a program, VERBATIM_BENCH_OTHER=`{}`",
        other.display()
    );
    programs::check_current(this)?;
    let rounds = load::setting("VERBATIM_BENCH_ROUNDS", 6)?;
    ensure!(rounds > 0, "expected at least one round, VERBATIM_BENCH_ROUNDS=`{rounds}`");
    let folder = tempfile::tempdir()?;
    let tls = Tls::new(folder.path())?;
    println!("{:<32} {:>7} {:>7} {:>7}", "processor seconds, medians", "this", "other", "ratio");
    for workload in &WORKLOADS {
        let mut pairs = Vec::new();
        for round in 0..rounds {
            // Neither build always runs in the state that the other one leaves in the page cache.
            let early = (round % 2 == 1).then(|| workload.run(&other, &tls)).transpose()?;
            let own = workload.run(this, &tls)?;
            pairs.push((own, early.map_or_else(|| workload.run(&other, &tls), Ok)?));
        }
        report(workload.name, &pairs)?;
    }
    Ok(())
}

fn report(workload: &str, pairs: &[(Steps, Steps)]) -> anyhow::Result<()> {
    for (index, (step, _)) in pairs.first().context("no round")?.0.iter().enumerate() {
        let seconds = |(this, other): &(Steps, Steps)| Some((this.get(index)?.1, other.get(index)?.1));
        let median = |value: fn((f64, f64)) -> f64| {
            let mut values: Vec<f64> = pairs.iter().filter_map(seconds).map(value).collect();
            values.sort_by(f64::total_cmp);
            // With an even number of rounds, either of the two middle values alone would favour one build.
            let value = |index: usize| values.get(index).copied().unwrap_or(f64::NAN);
            (value(values.len().saturating_sub(1) / 2) * value(values.len() / 2)).sqrt()
        };
        let this = median(|pair| pair.0);
        let other = median(|pair| pair.1);
        let ratio = median(|pair| pair.0 / pair.1);
        println!("{:<32} {this:>7.2} {other:>7.2} {ratio:>7.2}", format!("{workload}: {step}"));
    }
    Ok(())
}

/// The settings of both sides of an encrypted connection.
struct Tls {
    host: String,
    client: Security,
}

impl Tls {
    fn new(folder: &Path) -> anyhow::Result<Self> {
        make_authority(folder)?;
        let file = |name: &str| folder.join(name).display().to_string();
        let certificate = format!("ssl.keystore.location={}", file("server.pem"));
        fs::write(file("host"), format!("listener.security.protocol.map=PLAINTEXT:SSL\n{certificate}"))?;
        fs::write(
            file("client"),
            format!("security.protocol=SSL\nssl.truststore.location={}", file("ca.pem")),
        )?;
        Ok(Self { host: file("host"), client: Security::read(file("client").as_ref())? })
    }
}

impl Workload {
    /// Runs all steps with new hosts. The start includes the compilation of the modules.
    fn run(&self, program: &Path, tls: &Tls) -> anyhow::Result<Steps> {
        let new_home = || anyhow::Ok(Home::new()?.program(program).arguments(&["--flush", "never"]));
        let (home, security) = if self.is_encrypted {
            (new_home()?.arguments(&["--listener-config", &tls.host]), tls.client.clone())
        } else {
            (new_home()?, Security::default())
        };
        let source = home.start()?;
        let connect = || Client::connect_with(source.address(), security.clone());
        let admin = connect()?;
        let mut steps = vec![("start".to_owned(), cpu_seconds(source.process())?)];
        // The records have old timestamps.
        admin.create_topic(self.name, CLIENTS * self.partitions, &[("retention.ms", "-1")])?;
        let clients = (0..CLIENTS).map(|_| connect()).collect::<anyhow::Result<Vec<_>>>()?;
        steps.extend(self.serve(&source, &clients)?);
        if self.is_copied {
            steps.extend(self.copy(program, &source, &new_home()?)?);
        }
        Ok(steps)
    }

    fn serve(&self, host: &Host, clients: &[Client]) -> anyhow::Result<Steps> {
        let batches = &batch(0, -1, &vec!["x".repeat(self.record_bytes).as_str(); self.records.into()])?;
        let written = self.send(host, clients, &|client, first, _| {
            let write = |partition| Write { partition: (self.name, partition), tag: None, batches };
            let responses =
                client.produce_together(&Vec::from_iter((first..first + self.partitions).map(write)))?;
            ensure!(responses.iter().all(|response| response.error_code == 0), "{responses:?}");
            Ok(())
        })?;
        let read = self.send(host, clients, &|client, first, number| {
            // A consumer of small batches stays near the end. Otherwise it would receive thousands of them at once.
            let number = if self.records == 1 { self.requests - 1 } else { number };
            let fetched = client.fetch((self.name, first), i64::from(number) * i64::from(self.records))?;
            ensure!(fetched.records.len() >= batches.len(), "no batch, error {}", fetched.error_code);
            Ok(())
        })?;
        let mut steps = vec![("produce".to_owned(), written), ("fetch".to_owned(), read)];
        if self.partitions > 1 {
            let all = MetadataRequest::default().with_topics(None);
            steps.push((
                "metadata".to_owned(),
                self.send(host, clients, &|client, _, _| client.call(&all).map(drop))?,
            ));
        }
        Ok(steps)
    }

    /// Returns the processor time that the host needs for the requests of all clients. `request` receives the first partition
    /// of the client and the number of the request.
    fn send(
        &self,
        host: &Host,
        clients: &[Client],
        request: &(dyn Fn(&Client, i32, u32) -> anyhow::Result<()> + Sync),
    ) -> anyhow::Result<f64> {
        let before = cpu_seconds(host.process())?;
        thread::scope(|scope| {
            let start = |(client, index): (_, i32)| {
                let first = index * self.partitions;
                scope.spawn(move || (0..self.requests).try_for_each(|number| request(client, first, number)))
            };
            let threads: Vec<_> = clients.iter().zip(0..).map(start).collect();
            threads
                .into_iter()
                .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a client failed"))?)
        })?;
        Ok(cpu_seconds(host.process())? - before)
    }

    fn copy(&self, program: &Path, source: &Host, home: &Home) -> anyhow::Result<Steps> {
        let target = home.start()?;
        let run = |arguments: &[&str]| {
            let sides =
                ["--source", &source.bootstrap(), "--target", &target.bootstrap(), "--topics", self.name];
            anyhow::Ok(measure(Command::new(program).args(arguments).args(sides))?.0.cpu_seconds)
        };
        let before = cpu_seconds(target.process())?;
        let mirrored = run(&["mirror", "--once"])?;
        let stored = cpu_seconds(target.process())? - before;
        let steps = [("mirror", mirrored), ("store the copy", stored), ("verify", run(&["verify"])?)];
        Ok(steps.map(|(step, seconds)| (step.to_owned(), seconds)).into())
    }
}
