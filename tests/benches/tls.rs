//! Measures the throughput of writing and reading over TLS, and the processor time that the server needs for it. The same
//! client, with one connection for each partition, uses a stock broker and two hosts in turns. A stock broker does not flush
//! before it answers, like a host with `--flush never`. Reads come from the page cache.
//!
//! `VERBATIM_BENCH_BATCHES` sets the number of batches of 1 MB for each partition and round.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, anyhow, ensure};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use std::{fs, thread};
use verbatim_net::client::Security;
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::Home;
use verbatim_tests::kafka::Kafka;
use verbatim_tests::kafka::secured::make_authority;
use verbatim_tests::run::cpu_seconds;
use verbatim_tests::{bench, load, wait_for};

const PARTITIONS: i32 = 4;
/// The number of records in a batch, and the size of each.
const RECORDS: u16 = 1_000;
const RECORD_BYTES: usize = 1_024;
/// The number of rounds, and how many of them only let Java compile its code.
const ROUNDS: usize = 5;
const WARM_UP: usize = 2;

struct Server {
    name: &'static str,
    address: SocketAddr,
    process: u32,
}

#[derive(Clone, Copy)]
struct Transfer {
    mb_per_second: f64,
    cpu_seconds_per_gb: f64,
}

fn main() -> anyhow::Result<()> {
    bench::optimize_java("1g")?;
    let batches = u32::try_from(load::setting("VERBATIM_BENCH_BATCHES", 128)?)?;
    let folder = tempfile::tempdir()?;
    make_authority(folder.path())?;
    let file = |name: &str| folder.path().join(name).display().to_string();
    let certificate = format!("ssl.keystore.location={}", file("server.pem"));
    fs::write(file("host"), format!("listener.security.protocol.map=PLAINTEXT:SSL\n{certificate}"))?;
    fs::write(file("client"), format!("security.protocol=SSL\nssl.truststore.location={}", file("ca.pem")))?;
    let security = Security::read(file("client").as_ref())?;
    let settings = [
        "listeners=SSL://127.0.0.1:0",
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL",
        "ssl.keystore.type=PEM",
        &certificate,
        "log.initial.task.delay.ms=100",
        "log.segment.delete.delay.ms=100",
        // The operating system chooses the sizes, as for a host.
        "socket.send.buffer.bytes=-1",
        "socket.receive.buffer.bytes=-1",
    ];
    let Some(kafka) = Kafka::start_with(1, &settings)? else { return Ok(()) };
    let home =
        |flush| anyhow::Ok(Home::new()?.arguments(&["--listener-config", &file("host"), "--flush", flush]));
    let homes = (home("never")?, home("always")?);
    let never = homes.0.start()?;
    let always = homes.1.start()?;
    let servers = [
        Server { name: "Apache Kafka", address: kafka.listener(1, "SSL")?, process: kafka.process(1)? },
        Server { name: "host, --flush never", address: never.address(), process: never.process() },
        Server { name: "host, --flush always", address: always.address(), process: always.process() },
    ];
    println!(
        "{PARTITIONS} connections with TLS, each with {batches} batches of {RECORDS} records of {RECORD_BYTES} bytes"
    );
    let mut runs = servers.each_ref().map(|_| Vec::new());
    for round in 0..ROUNDS {
        for (server, runs) in servers.iter().zip(&mut runs) {
            runs.push(server.round(&security, &format!("round-{round}"), batches).context(server.name)?);
        }
    }
    println!("medians of {} rounds", ROUNDS - WARM_UP);
    for (server, runs) in servers.iter().zip(&runs) {
        let (written, read): (Vec<_>, Vec<_>) = runs.iter().skip(WARM_UP).copied().unzip();
        println!("{:<21} produce {}; consume {}", server.name, medians(&written), medians(&read));
    }
    Ok(())
}

fn medians(transfers: &[Transfer]) -> String {
    let rate = bench::median(transfers.iter().map(|transfer| transfer.mb_per_second));
    let cost = bench::median(transfers.iter().map(|transfer| transfer.cpu_seconds_per_gb));
    format!("{rate:5.0} MB/s, {cost:5.2} processor seconds per GB")
}

impl Server {
    /// Writes a new topic, reads it and deletes it. Returns the measurements.
    fn round(&self, security: &Security, topic: &str, batches: u32) -> anyhow::Result<(Transfer, Transfer)> {
        let connect = || Client::connect_with(self.address, security.clone());
        let admin = connect()?;
        // The records have old timestamps.
        admin.create_topic(topic, PARTITIONS, &[("retention.ms", "-1")])?;
        let mut clients = Vec::new();
        for index in 0..PARTITIONS {
            wait_for("leader", Duration::from_secs(60), || Ok(admin.latest((topic, index)).ok()))?;
            clients.push(connect()?);
        }
        let records = batch(0, -1, &vec!["x".repeat(RECORD_BYTES).as_str(); RECORDS.into()])?;
        let size = (batches, u32::try_from(records.len())?);
        let written = self.measure(&clients, size, &|client, index, _| {
            let response = client.produce((topic, index), None, &records)?;
            ensure!(response.error_code == 0, "{response:?}");
            Ok(())
        })?;
        let read = self.measure(&clients, size, &|client, index, number| {
            let fetched = client.fetch((topic, index), i64::from(number) * i64::from(RECORDS))?;
            ensure!(fetched.records.len() >= records.len(), "no batch, error {}", fetched.error_code);
            Ok(())
        })?;
        bench::delete_topic(&admin, topic)?;
        Ok((written, read))
    }

    /// Lets all clients transfer batches of this size at the same time. `transfer` receives the partition and the batch's number.
    fn measure(
        &self,
        clients: &[Client],
        (batches, bytes): (u32, u32),
        transfer: &(impl Fn(&Client, i32, u32) -> anyhow::Result<()> + Sync),
    ) -> anyhow::Result<Transfer> {
        let began = Instant::now();
        let before = cpu_seconds(self.process)?;
        thread::scope(|scope| {
            let start = |(client, index)| {
                scope.spawn(move || (0..batches).try_for_each(|number| transfer(client, index, number)))
            };
            let threads: Vec<_> = clients.iter().zip(0..).map(start).collect();
            threads
                .into_iter()
                .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a client failed"))?)
        })?;
        let megabytes = f64::from(PARTITIONS) * f64::from(batches) * f64::from(bytes) / 1e6;
        Ok(Transfer {
            mb_per_second: megabytes / began.elapsed().as_secs_f64(),
            cpu_seconds_per_gb: (cpu_seconds(self.process)? - before) * 1e3 / megabytes,
        })
    }
}
