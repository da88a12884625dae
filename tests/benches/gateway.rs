//! Compares the routes from Java's clients to one broker: `direct`, `gateway`, the gateway with `tls` or with the rule `json-schema`, and
//! `kroxylicious` without a filter. The part `switch` compares a gateway with `--target` before and after a switch.
//! The values are 1 KiB of JSON, and latency is measured at 1,000 of them per second. The part `idle`
//! measures the memory for connections, without and with TLS.
//!
//! The routes take turns, and the first round only warms them up. Each figure is the median of the rounds, and ratios are formed
//! within a round. `VERBATIM_PARTS` selects what runs beside `direct`, `VERBATIM_BENCH_ROUNDS` sets the number of measured rounds, and
//! `VERBATIM_BENCH_PERCENT` scales times and connections. All rounds are written to `target/bench/gateway.json`.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fs, thread};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use verbatim_net::client::Security;
use verbatim_net::{Reader, Writer};
use verbatim_protocol::messages::{ApiVersionsRequest, MetadataRequest};
use verbatim_protocol::{Request, request};
use verbatim_tests::bench::{self, median};
use verbatim_tests::client::Client;
use verbatim_tests::gateway::{Gateway, free_ports};
use verbatim_tests::kafka::secured::make_authority;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::load::setting;
use verbatim_tests::migration::live::Plain;
use verbatim_tests::parts::is_selected;
use verbatim_tests::run::Killed;
use verbatim_tests::{run, tools, wait_for, workspace};

const BROKER: &[&str] =
    &["log.segment.delete.delay.ms=100", "log.initial.task.delay.ms=100", "auto.create.topics.enable=false"];
const PARTITIONS: u32 = 8;
const CONNECTIONS: u64 = 10_000;
/// The open files of a gateway that do not belong to a client.
const OTHER_FILES: u64 = 60;
const PATIENCE: Duration = Duration::from_secs(60);
const SCHEMA: &str = r#"{"type": "object", "required": ["id", "items"], "properties": {
    "id": {"type": "string"}, "note": {"type": "string"},
    "items": {"type": "array", "items": {"type": "object", "required": ["article", "count"], "properties": {
        "article": {"type": "string"}, "count": {"type": "integer", "minimum": 1}}}}}}"#;

/// A way to the broker. Its topic has the same name.
#[derive(Serialize)]
struct Route {
    name: &'static str,
    #[serde(skip)]
    address: SocketAddr,
    #[serde(skip)]
    proxy: Option<u32>,
    rounds: Vec<Round>,
}

#[derive(Serialize)]
struct Round {
    produce: Transfer,
    consume: Transfer,
    p50_ms: f64,
    p99_ms: f64,
}

#[derive(Serialize)]
struct Transfer {
    mb_per_second: f64,
    proxy_seconds_per_gb: f64,
}

/// Returns the folder with the certificates.
fn certificates() -> PathBuf {
    workspace().join("target/bench/certificates")
}

/// Starts a gateway whose clients use TLS. Its own connections have none.
fn with_tls(kafka: &Kafka, options: &[&str]) -> anyhow::Result<Gateway> {
    let file = certificates().join("listener.properties");
    fs::write(&file, format!("ssl.keystore.location={}\n", certificates().join("server.pem").display()))?;
    let own = ["--listen", "SSL://127.0.0.1:0", "--listener-config", &file.to_string_lossy()];
    Gateway::start(&kafka.bootstrap(), &[&own, options].concat())
}

fn main() -> anyhow::Result<()> {
    bench::optimize_java("1g")?;
    let (rounds, percent) = (setting("VERBATIM_BENCH_ROUNDS", 3)?, setting("VERBATIM_BENCH_PERCENT", 100)?);
    ensure!(rounds > 0 && percent > 0, "VERBATIM_BENCH_ROUNDS and VERBATIM_BENCH_PERCENT must be at least 1");
    let Some(kafka) = Kafka::start_with(1, &[STEADY, BROKER].concat())? else { return Ok(()) };
    fs::create_dir_all(certificates())?;
    make_authority(&certificates())?;
    let routes = compare(&kafka, rounds, percent)?;
    let switching = is_selected("switch").then(|| around_switch(rounds, percent)).transpose()?;
    let idle =
        |has_tls| is_selected("idle").then(|| idle(&kafka, CONNECTIONS * percent / 100, has_tls)).transpose();
    let (idle, idle_tls) = (idle(false)?, idle(true)?);
    let folder = workspace().join("target/bench");
    fs::create_dir_all(&folder)?;
    Ok(fs::write(
        folder.join("gateway.json"),
        format!(
            "{:#}\n",
            json!({ "routes": routes, "switch": switching, "idle": idle, "idle_tls": idle_tls })
        ),
    )?)
}

fn compare(kafka: &Kafka, rounds: u64, percent: u64) -> anyhow::Result<Vec<Route>> {
    let (broker, mut gateway) = (bench::client(kafka)?, Gateway::start(&kafka.bootstrap(), &[])?);
    let route = |name, address, proxy| Route { name, address, proxy, rounds: Vec::new() };
    let mut routes = vec![route("direct", kafka.bootstrap().parse()?, None)];
    let own = ["gateway", "json-schema"].into_iter().filter(|name| is_selected(name));
    routes.extend(own.map(|name| route(name, gateway.address(), Some(gateway.process()))));
    let secured = is_selected("tls").then(|| with_tls(kafka, &[])).transpose()?;
    routes.extend(secured.iter().map(|one| route("tls", one.address(), Some(one.process()))));
    let peer = if is_selected("kroxylicious") { kroxylicious(kafka)? } else { None };
    routes
        .extend(peer.iter().map(|(address, running)| route("kroxylicious", *address, Some(running.0.id()))));
    if routes.len() == 1 {
        return gateway.stop().map(|()| Vec::new());
    }
    if is_selected("json-schema") {
        deploy(&gateway, &broker, "json-schema")?;
    }
    take_turns(&broker, &mut routes, rounds, percent)?;
    let judged = gateway.metric(r#"verbatim_gateway_batches_total{verdict="accepted"}"#)?;
    ensure!((judged > 0) == is_selected("json-schema"), "the rule has judged {judged} batches");
    print_table(&routes);
    gateway.stop().map(|()| routes)
}

fn around_switch(rounds: u64, percent: u64) -> anyhow::Result<Vec<Route>> {
    let (mut site, mut all) =
        (Plain::start(1, [Duration::ZERO; 2])?.context("Kafka is missing")?, Vec::new());
    for name in ["with-target", "switched"] {
        if name == "switched" {
            bench::create_topic(&bench::client(site.active())?, "moved", 1)?;
            site.end_switch(site.migrate("--yes")?)?;
        }
        let direct = Route {
            name: "direct",
            address: site.active().bootstrap().parse()?,
            proxy: None,
            rounds: Vec::new(),
        };
        let own = Route {
            name,
            address: site.gateway.address(),
            proxy: Some(site.gateway.process()),
            rounds: Vec::new(),
        };
        let mut routes = [direct, own];
        take_turns(&bench::client(site.active())?, &mut routes, rounds, percent)?;
        print_table(&routes);
        all.extend(routes);
    }
    Ok(all)
}

fn take_turns(broker: &Client, routes: &mut [Route], rounds: u64, percent: u64) -> anyhow::Result<()> {
    let mut clients = Clients::start(percent)?;
    for round in 0..=rounds {
        for route in &mut *routes {
            bench::create_topic(broker, route.name, PARTITIONS)?;
            let measured = clients.measure(route)?;
            println!("round {round}, {}: {}", route.name, json!(measured));
            route.rounds.extend((round > 0).then_some(measured));
            bench::delete_topic(broker, route.name)?;
        }
    }
    Ok(())
}

/// Deploys the rule for a topic's name, where it stays while the topic is deleted and created.
fn deploy(gateway: &Gateway, broker: &Client, topic: &str) -> anyhow::Result<()> {
    let schema = tempfile::NamedTempFile::new()?;
    fs::write(&schema, SCHEMA)?;
    bench::create_topic(broker, topic, 1)?;
    let file = schema.path().to_string_lossy();
    gateway.module(&["deploy", "bundled:json-schema", "--schema", &file, "--topics", topic])?.success()?;
    bench::delete_topic(broker, topic)
}

fn kroxylicious(kafka: &Kafka) -> anyhow::Result<Option<(SocketAddr, Killed)>> {
    let Some(tool) = tools::for_part("Kroxylicious", || tools::find("kroxylicious-unfiltered"))? else {
        return Ok(None);
    };
    let address = free_ports()?;
    let running =
        Killed(Command::new(tool.program()).args([kafka.bootstrap(), address.to_string()]).spawn()?);
    wait_for("start of Kroxylicious", PATIENCE, || Ok(TcpStream::connect(address).ok()))?;
    Ok(Some((address, running)))
}

/// The program `tools/gateway/Measure.java`.
struct Clients {
    java: Killed,
    percent: u64,
}

impl Clients {
    fn start(percent: u64) -> anyhow::Result<Self> {
        let mut java = Command::new("java");
        java.arg(format!("-Dauthority={}", certificates().join("ca.pem").display()));
        java.args([
            "-XX:+UseSerialGC",
            "-cp",
            "target/tools/kafka/libs/*",
            "tests/tools/gateway/Measure.java",
        ]);
        java.current_dir(workspace()).stdin(Stdio::piped()).stdout(Stdio::piped());
        Ok(Self { java: Killed(java.spawn()?), percent })
    }

    fn measure(&mut self, route: &Route) -> anyhow::Result<Round> {
        // Latency comes first, while the disk has nothing to write.
        let (p50_ms, p99_ms) = self.ask("latency", route, 8)?;
        let (produce, consume) = (self.transfer("produce", route, 5)?, self.transfer("consume", route, 3)?);
        Ok(Round { produce, consume, p50_ms, p99_ms })
    }

    fn transfer(&mut self, work: &str, route: &Route, seconds: u64) -> anyhow::Result<Transfer> {
        let used = || route.proxy.map_or(Ok(0.0), run::cpu_seconds);
        let before = used()?;
        let (mb, seconds) = self.ask(work, route, seconds)?;
        Ok(Transfer { mb_per_second: mb / seconds, proxy_seconds_per_gb: (used()? - before) * 1_000.0 / mb })
    }

    fn ask(&mut self, work: &str, route: &Route, seconds: u64) -> anyhow::Result<(f64, f64)> {
        let (java, millis, mut line) = (&mut self.java.0, seconds * 10 * self.percent, String::new());
        writeln!(
            java.stdin.as_mut().context("no input")?,
            "{work} {} {} {millis}",
            route.address,
            route.name
        )?;
        BufReader::new(java.stdout.as_mut().context("no output")?).read_line(&mut line)?;
        let (first, second) =
            line.trim().split_once(' ').with_context(|| format!("{}: {work} has failed", route.name))?;
        Ok((first.parse()?, second.parse()?))
    }
}

fn print_table(routes: &[Route]) {
    println!("\n{:28}{}", "", String::from_iter(routes.iter().map(|route| format!("{:>14}", route.name))));
    let row = |title: &str, base: &str, figure: &dyn Fn(&Round, &Round) -> f64| {
        let Some(base) = routes.iter().find(|route| route.name == base) else { return };
        let cell = |route: &Route| {
            median(route.rounds.iter().zip(&base.rounds).map(|(own, base)| figure(own, base)))
        };
        println!(
            "{title:28}{}",
            String::from_iter(routes.iter().map(|route| format!("{:14.2}", cell(route))))
        );
    };
    let transfer = |work: &str, of: fn(&Round) -> &Transfer| {
        row(&format!("{work}, MB/s"), "direct", &|own, _| of(own).mb_per_second);
        row("  ratio to direct", "direct", &|own, base| of(own).mb_per_second / of(base).mb_per_second);
        row("  proxy's processor, s/GB", "direct", &|own, _| of(own).proxy_seconds_per_gb);
        row("  ratio to Kroxylicious", "kroxylicious", &|own, base| {
            of(own).proxy_seconds_per_gb / of(base).proxy_seconds_per_gb
        });
    };
    transfer("produce", |round| &round.produce);
    transfer("consume", |round| &round.consume);
    row("produce p50, ms", "direct", &|own, _| own.p50_ms);
    row("produce p99, ms", "direct", &|own, _| own.p99_ms);
    row("  more than direct", "direct", &|own, base| own.p99_ms - base.p99_ms);
}

/// Measures a new gateway without rules, whose clients each have their connection to the broker.
fn idle(kafka: &Kafka, wanted: u64, has_tls: bool) -> anyhow::Result<Value> {
    let files = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: files, maximum: files })?;
    let count = files.map_or(wanted, |files| wanted.min(files.saturating_sub(OTHER_FILES) / 2));
    if count < wanted {
        println!("\nThe limit of open files allows only {count} of {wanted} connections.");
    }
    bench::delete_topic(&bench::client(kafka)?, "__verbatim_gateway")?;
    thread::sleep(Duration::from_secs(2));
    let (options, runtime) = (["--connections-max", &count.to_string()], tokio::runtime::Runtime::new()?);
    let mut gateway =
        if has_tls { with_tls(kafka, &options) } else { Gateway::start(&kafka.bootstrap(), &options) }?;
    let security = if has_tls { trusting(&certificates())? } else { Security::default() };
    let (address, before_kib) = (gateway.broker(1)?, gateway.status_kib("VmRSS")?);
    let held = (0..count)
        .map(|_| runtime.block_on(connect(address, &security)))
        .collect::<anyhow::Result<Vec<_>>>()?;
    thread::sleep(Duration::from_secs(2));
    let held_kib = gateway.status_kib("VmRSS")?;
    let open = fs::read_dir(format!("/proc/{}/fd", gateway.process()))?.count();
    ensure!(open > 2 * held.len(), "the gateway has only {open} open files");
    let (mib, each) = (held_kib / 1_024, held_kib.saturating_sub(before_kib) * 1_024 / count);
    println!(
        "\n{count} idle connections, TLS: {has_tls}: {mib} MiB, {} MiB without them, {each} bytes each",
        before_kib / 1_024
    );
    gateway.stop()?;
    Ok(json!({ "connections": count, "before_kib": before_kib, "held_kib": held_kib }))
}

fn trusting(folder: &Path) -> anyhow::Result<Security> {
    let file = folder.join("client.properties");
    fs::write(
        &file,
        format!("security.protocol=SSL\nssl.ca.location={}\n", folder.join("ca.pem").display()),
    )?;
    Ok(Security::read(&file)?)
}

async fn connect(address: SocketAddr, security: &Security) -> anyhow::Result<(Reader, Writer)> {
    let (mut reader, mut writer) = security.open(&address.to_string()).await?;
    for request in [Request::from(ApiVersionsRequest::default()), MetadataRequest::default().into()] {
        writer.write_all(&request::encode(2, 0, Some("idle"), &request)?).await?;
        writer.flush().await?;
        let length = tokio::time::timeout(PATIENCE, reader.read_i32()).await??;
        reader.read_exact(&mut vec![0; usize::try_from(length)?]).await?;
    }
    Ok((reader, writer))
}
