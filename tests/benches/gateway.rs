//! Compares the routes from Java's clients to one broker: `direct`, `gateway`, the gateway with `tls`, with the rule `json-schema` or
//! with `schema-registry` for `avro`, `avro-id` and `avro-mask`, `kroxylicious` without a filter, and
//! `krox-schema`, which is Kroxylicious with its validation of the same JSON Schema.
//! The part `native` measures both validators without WebAssembly.
//! The part `switch` compares a gateway with `--target` before a switch, between two waves, and afterwards.
//! The values are 1 KiB of JSON or Avro, and latency is measured at 1,000 of them per second. The part `idle`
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
use tempfile::NamedTempFile;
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
use verbatim_tests::registry::Registry;
use verbatim_tests::run::Killed;
use verbatim_tests::{run, tools, wait_for, workspace};

const BROKER: &[&str] =
    &["log.segment.delete.delay.ms=100", "log.initial.task.delay.ms=100", "auto.create.topics.enable=false"];
const PARTITIONS: u32 = 8;
const CONNECTIONS: u64 = 10_000;
/// The open files of a gateway that do not belong to a client.
const OTHER_FILES: u64 = 60;
const PATIENCE: Duration = Duration::from_secs(60);
const BUILD_MAX: Duration = Duration::from_secs(1_800);
const NATIVE: &str = "run --quiet --locked --profile guest --manifest-path guest/bundled-rules/Cargo.toml --target-dir target/guest --package schema-registry --example native";
const SCHEMA: &str = r#"{"type": "object", "required": ["id", "items"], "properties": {
    "id": {"type": "string"}, "note": {"type": "string"},
    "items": {"type": "array", "items": {"type": "object", "required": ["article", "count"], "properties": {
        "article": {"type": "string"}, "count": {"type": "integer", "minimum": 1}}}}}}"#;
const AVRO: &str = r#"{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "string"},
    {"name": "items", "type": {"type": "array", "items": {"type": "record", "name": "Item", "fields": [
        {"name": "article", "type": "string"}, {"name": "count", "type": "int"}]}}},
    {"name": "note", "type": "string"}]}"#;
/// The routes with a rule, and their schemas.
const RULES: [(&str, &str); 2] = [("json-schema", SCHEMA), ("avro", AVRO)];

const VALIDATING_PEER: &str = "krox-schema";

/// The routes with the rule `schema-registry`, and the options of their deployments.
const WITH_REGISTRY: [(&str, &[&str]); 3] = [
    ("avro-id", &["--config", "schema-registry.check=id"]),
    ("avro", &[]),
    ("avro-mask", &["--mask", "$.id"]),
];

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
    /// The cost of the rule's validator alone, without WebAssembly.
    native_seconds_per_gb: Option<f64>,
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
    let rounds = setting("VERBATIM_BENCH_ROUNDS", 3)?;
    let percent = setting("VERBATIM_BENCH_PERCENT", 100)?;
    ensure!(rounds > 0 && percent > 0, "VERBATIM_BENCH_ROUNDS and VERBATIM_BENCH_PERCENT must be at least 1");
    let Some(kafka) = Kafka::start_with(1, &[STEADY, BROKER].concat())? else { return Ok(()) };
    fs::create_dir_all(certificates())?;
    make_authority(&certificates())?;
    let routes = compare(&kafka, rounds, percent)?;
    let switching = is_selected("switch").then(|| around_switch(rounds, percent)).transpose()?;
    let idle =
        |has_tls| is_selected("idle").then(|| idle(&kafka, CONNECTIONS * percent / 100, has_tls)).transpose();
    let [idle, idle_tls] = [false, true].map(idle);
    let idle = idle?;
    let idle_tls = idle_tls?;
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
    let broker = bench::client(kafka)?;
    let mut gateway = Gateway::start(&kafka.bootstrap(), &[])?;
    let route = |name, address, proxy| Route { name, address, proxy, rounds: Vec::new() };
    let mut routes = vec![route("direct", kafka.bootstrap().parse()?, None)];
    let own = ["gateway", "json-schema", "avro-id", "avro", "avro-mask"]
        .into_iter()
        .filter(|name| is_selected(name));
    routes.extend(own.map(|name| route(name, gateway.address(), Some(gateway.process()))));
    let secured = is_selected("tls").then(|| with_tls(kafka, &[])).transpose()?;
    routes.extend(secured.iter().map(|one| route("tls", one.address(), Some(one.process()))));
    let needs_registry =
        WITH_REGISTRY.iter().any(|(name, _)| is_selected(name)) || is_selected(VALIDATING_PEER);
    let registry = needs_registry.then(|| Registry::start()?.context("no registry")).transpose()?;
    let peers = kroxylicious(kafka, registry.as_ref())?;
    routes.extend(peers.iter().map(|(name, address, running)| route(name, *address, Some(running.0.id()))));
    if routes.len() == 1 {
        return gateway.stop().map(|()| Vec::new());
    }
    if is_selected("json-schema") {
        let schema = file_with(SCHEMA)?;
        deploy(
            &gateway,
            &broker,
            "json-schema",
            &["bundled:json-schema", "--schema", &schema.path().to_string_lossy()],
        )?;
    }
    let mut id = 0;
    for (name, options) in WITH_REGISTRY.into_iter().filter(|(name, _)| is_selected(name)) {
        let registry = registry.as_ref().context("no registry")?;
        deploy(
            &gateway,
            &broker,
            name,
            &[&["bundled:schema-registry", "--registry", &registry.url], options].concat(),
        )?;
        // A schema has the same id in all subjects.
        id = registry.register(&format!("{name}-value"), AVRO)?;
    }
    take_turns(&broker, &mut routes, rounds, Clients::start(percent, id)?)?;
    let judged = gateway.metric(r#"verbatim_gateway_batches_total{verdict="accepted"}"#)?;
    ensure!((judged > 0) == (id > 0 || is_selected("json-schema")), "the rules have judged {judged} batches");
    print_table(&routes);
    println!("the gateway's largest memory: {} MiB", gateway.status_kib("VmHWM")? / 1_024);
    gateway.stop().map(|()| routes)
}

fn around_switch(rounds: u64, percent: u64) -> anyhow::Result<Vec<Route>> {
    let site = Plain::start(1, [Duration::ZERO; 2])?.context("Kafka is missing")?;
    let mut all = Vec::new();
    for name in ["with-target", "between-waves", "switched"] {
        if name != "with-target" {
            bench::create_topic(&bench::client(site.active())?, name, PARTITIONS)?;
            site.move_wave(if name == "switched" { "" } else { "--wave topic:between-waves" })?;
            // The name keeps its owner.
            bench::delete_topic(&Client::connect(site.gateway.address())?, name)?;
        }
        let [old, new] = &site.clusters;
        let owner = if name == "with-target" { old } else { new };
        let direct =
            Route { name: "direct", address: owner.bootstrap().parse()?, proxy: None, rounds: Vec::new() };
        let own = Route {
            name,
            address: site.gateway.address(),
            proxy: Some(site.gateway.process()),
            rounds: Vec::new(),
        };
        let mut routes = [direct, own];
        take_turns(&bench::client(owner)?, &mut routes, rounds, Clients::start(percent, 0)?)?;
        print_table(&routes);
        all.extend(routes);
    }
    Ok(all)
}

fn take_turns(
    broker: &Client,
    routes: &mut [Route],
    rounds: u64,
    mut clients: Clients,
) -> anyhow::Result<()> {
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
fn deploy(gateway: &Gateway, broker: &Client, topic: &str, rule: &[&str]) -> anyhow::Result<()> {
    bench::create_topic(broker, topic, 1)?;
    gateway.module(&[&["deploy", "--topics", topic], rule].concat())?.success()?;
    bench::delete_topic(broker, topic)
}

fn file_with(text: &str) -> anyhow::Result<NamedTempFile> {
    let file = NamedTempFile::new()?;
    Ok(fs::write(&file, text).map(|()| file)?)
}

/// Starts the selected proxies of Kroxylicious, if it is installed.
fn kroxylicious(
    kafka: &Kafka,
    registry: Option<&Registry>,
) -> anyhow::Result<Vec<(&'static str, SocketAddr, Killed)>> {
    let mut all = Vec::new();
    for name in ["kroxylicious", VALIDATING_PEER].into_iter().filter(|name| is_selected(name)) {
        let Some(tool) = tools::for_part("Kroxylicious", || tools::find("kroxylicious"))? else { break };
        let address = free_ports()?;
        let mut command = Command::new(tool.program());
        command.args([kafka.bootstrap(), address.to_string()]);
        if let Some(registry) = registry.filter(|_| name == VALIDATING_PEER) {
            let (url, id) = registry.register_natively(SCHEMA)?;
            command.args([name, &url, &id.to_string()]);
        }
        let running = Killed(command.spawn()?);
        wait_for("start of Kroxylicious", PATIENCE, || Ok(TcpStream::connect(address).ok()))?;
        if name == VALIDATING_PEER {
            check_validation(kafka, address)?;
        }
        all.push((name, address, running));
    }
    Ok(all)
}

/// Fails unless the proxy refuses JSON that violates the schema, because otherwise its cost would mean nothing.
fn check_validation(kafka: &Kafka, proxy: SocketAddr) -> anyhow::Result<()> {
    let broker = bench::client(kafka)?;
    bench::create_topic(&broker, VALIDATING_PEER, 1)?;
    let kcat = tools::find("kcat")?.context("no kcat")?;
    let written = kcat.output(&["-b", &proxy.to_string(), "-P", "-t", VALIDATING_PEER], br#"{"id": 1}"#)?;
    ensure!(
        written.stderr.contains("validate record"),
        "Kroxylicious has not refused an invalid record: {written}"
    );
    bench::delete_topic(&broker, VALIDATING_PEER)
}

/// The program `tools/gateway/Measure.java`.
struct Clients {
    java: Killed,
    percent: u64,
}

impl Clients {
    fn start(percent: u64, schema_id: u32) -> anyhow::Result<Self> {
        let mut java = Command::new("java");
        java.arg(format!("-Dauthority={}", certificates().join("ca.pem").display()));
        java.arg(format!("-Dschema={schema_id}"));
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
        let produce = self.transfer("produce", route, 5)?;
        let consume = self.transfer("consume", route, 3)?;
        let rule = RULES.into_iter().find(|(name, _)| *name == route.name && is_selected("native"));
        let native_seconds_per_gb = rule.map(|rule| self.native(rule)).transpose()?;
        Ok(Round { produce, consume, p50_ms, p99_ms, native_seconds_per_gb })
    }

    /// Runs the function that the module is built from on one of the same values.
    fn native(&mut self, (rule, schema): (&str, &str)) -> anyhow::Result<f64> {
        let schema = file_with(schema)?;
        let value = NamedTempFile::new()?;
        self.exchange(&format!("sample {} {rule} 0", value.path().display()))?;
        let mut cargo = Command::new("cargo");
        cargo.args(NATIVE.split(' ')).arg(rule).args([schema.path(), value.path()]).current_dir(workspace());
        let printed: Value = serde_json::from_str(&run::run_within(&mut cargo, b"", BUILD_MAX)?.success()?)?;
        printed.get("seconds_per_gb").and_then(Value::as_f64).context("no figure")
    }

    fn exchange(&mut self, command: &str) -> anyhow::Result<String> {
        let java = &mut self.java.0;
        let mut line = String::new();
        writeln!(java.stdin.as_mut().context("no input")?, "{command}")?;
        BufReader::new(java.stdout.as_mut().context("no output")?).read_line(&mut line)?;
        Ok(line)
    }

    fn transfer(&mut self, work: &str, route: &Route, seconds: u64) -> anyhow::Result<Transfer> {
        let used = || route.proxy.map_or(Ok(0.0), run::cpu_seconds);
        let before = used()?;
        let (mb, seconds) = self.ask(work, route, seconds)?;
        Ok(Transfer { mb_per_second: mb / seconds, proxy_seconds_per_gb: (used()? - before) * 1_000.0 / mb })
    }

    fn ask(&mut self, work: &str, route: &Route, seconds: u64) -> anyhow::Result<(f64, f64)> {
        let millis = seconds * 10 * self.percent;
        let line = self.exchange(&format!("{work} {} {} {millis}", route.address, route.name))?;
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
    row("  validator as native code", "direct", &|own, _| own.native_seconds_per_gb.unwrap_or(0.0));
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
    let options = ["--connections-max", &count.to_string()];
    let runtime = tokio::runtime::Runtime::new()?;
    let mut gateway =
        if has_tls { with_tls(kafka, &options) } else { Gateway::start(&kafka.bootstrap(), &options) }?;
    let security = if has_tls { trusting(&certificates())? } else { Security::default() };
    let address = gateway.broker(1)?;
    let before_kib = gateway.status_kib("VmRSS")?;
    let held = (0..count)
        .map(|_| runtime.block_on(connect(address, &security)))
        .collect::<anyhow::Result<Vec<_>>>()?;
    thread::sleep(Duration::from_secs(2));
    let held_kib = gateway.status_kib("VmRSS")?;
    let open = fs::read_dir(format!("/proc/{}/fd", gateway.process()))?.count();
    ensure!(open > 2 * held.len(), "the gateway has only {open} open files");
    let mib = held_kib / 1_024;
    let each = held_kib.saturating_sub(before_kib) * 1_024 / count;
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
