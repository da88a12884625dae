//! The rule `schema-registry` with a real registry: at a gateway, at a host and in a direct copy.

mod front;

use self::front::{Front, PASSWORD};
use crate::gateway::wire::{Wire, produce};
use crate::rules::{Folder, fails};
use anyhow::{Context, ensure};
use rustix::process::Signal;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::clock::now_ms;
use verbatim_tests::client::{Client, Response};
use verbatim_tests::compiled::SCHEMA_REGISTRY;
use verbatim_tests::gateway::Gateway;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::registry::Registry;
use verbatim_tests::run::{self, Output};
use verbatim_tests::{BesideLog as _, bench, programs, tools, wait_for};

const PATIENCE: Duration = Duration::from_secs(120);
const AGAIN: i16 = 56;
const INVALID_RECORD: i16 = 87;
const FORMATS: [&str; 3] = ["avro", "protobuf", "json"];
const RULE: &str = "bundled:schema-registry";
/// The Avro value of [`Registry::add`].
const VALID: &[u8] = b"\x02a";

#[test]
fn each_record_is_checked_against_its_own_schema() -> anyhow::Result<()> {
    let Some(registry) = Registry::start()? else { return Ok(()) };
    let Some(kafka) = Kafka::start_with(1, STEADY)? else { return Ok(()) };
    let cluster = bench::client(&kafka)?;
    for topic in ["avro", "protobuf", "json", "by-record", "by-both", "raw"] {
        bench::create_topic(&cluster, topic, 1)?;
    }
    for format in FORMATS {
        bench::create_topic(&cluster, &format!("gateway-{format}"), 1)?;
    }
    let front = Front::start(&registry)?;
    let mut gateway =
        Gateway::start(&kafka.bootstrap(), &["--registry-config", &front.properties("wrong")?])?;
    SCHEMA_REGISTRY.provide_in_cache(gateway.cache())?;
    let checked = mistakes_are_explained(&gateway, &front)
        .and_then(|()| real_serializers_work(&gateway, &registry, &front))
        .and_then(|()| {
            masks_follow_schemas(
                &registry,
                [&gateway.bootstrap(), &front.url, "gateway"],
                ["--gateway", &gateway.address().port().to_string()],
            )
        })
        .and_then(|()| {
            ensure!(
                gateway.log().contains("a problem has begun topic=\"gateway-avro\""),
                "the renamed field was no problem"
            );
            Ok(())
        })
        .and_then(|()| random_ids_harm_nobody(&gateway, &registry, &front))
        .and_then(|()| known_schemas_outlast_the_registry(&mut gateway, &registry))
        .and_then(|()| the_password_appears_nowhere(&gateway, &kafka));
    checked.beside("the gateway", || gateway.log())?;
    gateway.stop()?;
    let home = Home::new()?.arguments(&["--append-threads", "1"]);
    let host = home.start()?;
    SCHEMA_REGISTRY.provide_in_data(&host.data())?;
    a_host_waits_for_schemas(&host, &registry).beside("the host", || host.log())?;
    for format in FORMATS {
        host.create_topic(&format!("host-{format}"), 1, &["produce.at.offset.rewrite=allow"])?;
    }
    masks_follow_schemas(
        &registry,
        [&host.bootstrap(), &registry.url, "host"],
        ["--data", &host.data().to_string_lossy()],
    )?;
    tools_judge_stored_records(&kafka, &host, &registry)
}

fn masks_follow_schemas(registry: &Registry, place: [&str; 3], modules: [&str; 2]) -> anyhow::Result<()> {
    let mut script = registry.script("masks.py");
    script.arg(&registry.url).args(place).arg(programs::verbatim()?).args(modules);
    let printed = run::run_within(&mut script, b"", 3 * PATIENCE)?.success()?;
    ensure!(printed.contains("no valid record has failed"), printed);
    Ok(())
}

fn deploy(gateway: &Gateway, url: &str, line: &str) -> anyhow::Result<Output> {
    gateway.module(&Vec::from_iter(["deploy", RULE, "--registry", url].into_iter().chain(line.split(' '))))
}

fn batch(values: &[(u32, &[u8])]) -> anyhow::Result<Vec<u8>> {
    let values =
        Vec::from_iter(values.iter().map(|(id, value)| [&[0][..], &id.to_be_bytes(), value].concat()));
    let records = (0..).zip(&values).map(|(delta, value)| NewRecord::new(delta, now_ms()).value(value));
    Ok(records.fold(BatchBuilder::new(0), BatchBuilder::record).build()?)
}

fn write(client: &Client, values: &[(u32, &[u8])], code: i16) -> anyhow::Result<Response> {
    let response = client.produce(("raw", 0), None, &batch(values)?)?;
    ensure!(response.error_code == code, "{values:?} has not got {code}: {response:?}");
    Ok(response)
}

fn mistakes_are_explained(gateway: &Gateway, front: &Front) -> anyhow::Result<()> {
    let with_login = front.url.replace("://", &format!("://ann:{PASSWORD}@"));
    let as_key =
        ["deploy", RULE, "--topics", "raw", "--config", &format!("schema-registry.registry={with_login}")];
    for output in [deploy(gateway, &with_login, "--topics raw --force")?, gateway.module(&as_key)?] {
        ensure!(!output.stderr.contains(PASSWORD), "{output}");
        fails(Ok(output), "without a user or password")?;
    }
    fails(gateway.module(&["deploy", RULE, "--topics", "raw"]), "--registry URL")?;
    fails(deploy(gateway, &front.url, "--topics raw"), "HTTP status 401")?;
    fails(deploy(gateway, &format!("{}/other", front.url), "--topics raw"), "not in schema.registry.url")?;
    // The gateway reads the corrected file by itself.
    front.properties(PASSWORD)?;
    wait_for("deployment", PATIENCE, || {
        Ok(deploy(gateway, &front.url, "--topics avro,protobuf,json,raw")?.success().ok())
    })?;
    Ok(())
}

fn real_serializers_work(gateway: &Gateway, registry: &Registry, front: &Front) -> anyhow::Result<()> {
    let strategy = |of: &str, name: &str| {
        format!("--config schema-registry.{of}.subject.name.strategy={name}NameStrategy")
    };
    deploy(gateway, &front.url, &format!("--topics by-record {}", strategy("value", "Record")))?.success()?;
    let both = ["value", "key"].map(|of| strategy(of, "TopicRecord")).join(" ");
    deploy(gateway, &front.url, &format!("--topics by-both {both}"))?.success()?;
    let printed =
        run::run(registry.script("serializers.py").args([&gateway.bootstrap(), &registry.url]), b"")?
            .success()?;
    ensure!(printed.contains("21 records are stored"), printed);
    Ok(())
}

fn random_ids_harm_nobody(gateway: &Gateway, registry: &Registry, front: &Front) -> anyhow::Result<()> {
    let address = gateway.broker(1)?;
    let is_done = AtomicBool::new(false);
    let seed = now_ms().unsigned_abs();
    println!("schemas: seed {seed}");
    let flood = |producer: u64| {
        let client = Client::connect(address)?;
        let mut state = seed ^ producer << 40;
        while !is_done.load(Relaxed) {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let id = u32::try_from(state >> 33)?;
            // Half of the producers send ids that the registry could have.
            let id = if producer.is_multiple_of(2) { id | 1 << 24 } else { 1_000 + id % 9_000 };
            let code = client.produce(("raw", 0), None, &batch(&[(id, VALID)])?)?.error_code;
            ensure!([AGAIN, INVALID_RECORD].contains(&code), "the id {id} has got {code}");
        }
        anyhow::Ok(())
    };
    let begun = Instant::now();
    let before = front.requests()?.len();
    let strange = || {
        anyhow::Ok(
            front
                .requests()?
                .iter()
                .skip(before)
                .filter_map(|path| path.strip_prefix("/schemas/ids/")?.split('?').next()?.parse::<u32>().ok())
                .filter(|id| *id >= 1 << 24)
                .count(),
        )
    };
    thread::scope(|scope| {
        let floods = Vec::from_iter((0..40).map(|producer| scope.spawn(move || flood(producer))));
        let others = wait_for("flood", PATIENCE, || Ok((strange()? > 10).then_some(()))).and_then(|()| {
            let client = Client::connect(address)?;
            // The questions of either half would take longer than a request waits.
            (0..5).try_for_each(|_| write(&client, &[(registry.add("raw-value")?, VALID)], 0).map(drop))
        });
        is_done.store(true, Relaxed);
        floods.into_iter().try_for_each(|flood| flood.join().ok().context("a panic")?).and(others)
    })?;
    let asked = strange()?;
    let allowed = usize::try_from(begun.elapsed().as_millis() / 100)? + 2;
    ensure!(asked <= allowed, "{asked} requests instead of at most {allowed}");
    Ok(())
}

fn known_schemas_outlast_the_registry(gateway: &mut Gateway, registry: &Registry) -> anyhow::Result<()> {
    let known = registry.add("raw-value")?;
    let new = registry.add("raw-value")?;
    let client = Client::connect(gateway.broker(1)?)?;
    write(&client, &[(known, VALID)], 0)?;
    registry.signal(Signal::STOP)?;
    let message = write(&client, &[(known, VALID), (new, VALID)], AGAIN)?.error_message;
    ensure!(message.contains(&format!("id {new} cannot be checked yet")), message);
    write(&client, &[(known, VALID)], 0)?;
    write(&client, &[(known, b"\x04a"), (new, VALID)], INVALID_RECORD)?;
    let shows_problem = |gateway: &Gateway| {
        anyhow::Ok(gateway.get("/status.json")?.1.contains("cannot ask the schema registry"))
    };
    wait_for("problem", PATIENCE, || Ok(shows_problem(gateway)?.then_some(())))?;

    gateway.stop().and_then(|()| gateway.start_again())?;
    let client = Client::connect(gateway.broker(1)?)?;
    write(&client, &[(known, VALID)], 0)?;
    write(&client, &[(new, VALID)], AGAIN)?;
    registry.signal(Signal::CONT)?;
    wait_for("new schema", PATIENCE, || Ok(write(&client, &[(new, VALID)], 0).ok()))?;
    ensure!(!shows_problem(gateway)?, "the problem has not ended");
    Ok(())
}

fn the_password_appears_nowhere(gateway: &Gateway, kafka: &Kafka) -> anyhow::Result<()> {
    let stored = std::fs::read(kafka.data().join("__verbatim_gateway-0/00000000000000000000.log"))?;
    let stored = String::from_utf8_lossy(&stored).into_owned();
    ensure!(stored.contains("https://127.0.0.1"), "the keys of the rule are not in this file");
    let status = gateway.module(&["status"])?.success()?;
    for text in [gateway.log(), gateway.get("/status.json")?.1, gateway.get("/metrics")?.1, status, stored] {
        ensure!(!text.contains(PASSWORD) && !text.contains("YW5uO"), "the login is shown");
    }
    Ok(())
}

fn a_host_waits_for_schemas(host: &Host, registry: &Registry) -> anyhow::Result<()> {
    ["raw", "in-c"].iter().try_for_each(|topic| host.create_topic(topic, 1, &[]))?;
    let folder = Folder::new()?;
    let data = host.data().display().to_string();
    let deploy =
        |url: &str| folder.module(&["deploy", RULE, "--registry", url, "--topics", "raw", "--data", &data]);
    fails(deploy(registry.url.trim_end_matches("/v6")), "the whole path")?;
    deploy(&registry.url)?.success()?;
    let [known, new, later] = [(); 3].map(|()| registry.add("raw-value"));
    let client = Client::connect(host.address())?;
    let known = known?;
    let new = new?;
    let later = later?;
    write(&client, &[(known, VALID)], 0)?;
    write(&client, &[(registry.add("other-value")?, VALID)], INVALID_RECORD)?;

    // A batch that needs no schema must not overtake one that waits for its own.
    let mut wire = Wire::connect(host.address())?;
    let sent = [new, known].map(|id| {
        let mut request = produce("raw", &[""])?;
        let records = batch(&[(id, VALID)])?;
        let partitions = request.topic_data.iter_mut().flat_map(|topic| &mut topic.partition_data);
        partitions.for_each(|data| data.records = Some(records.clone().into()));
        wire.send(9, &request)
    });
    for (sent, offset) in sent.into_iter().zip(1..) {
        let response = wire.receive::<verbatim_protocol::messages::ProduceRequest>(9, sent?)?;
        let first = response.responses.first().and_then(|topic| topic.partition_responses.first());
        ensure!(first.map(|one| one.base_offset) == Some(offset), "{response:?}");
    }
    registry.signal(Signal::STOP)?;
    let idempotent = |sequence, id: u32| {
        let value = [&[0][..], &id.to_be_bytes(), VALID].concat();
        let batch =
            BatchBuilder::new(0).producer(7, 0, sequence).record(NewRecord::new(0, now_ms()).value(&value));
        anyhow::Ok(client.produce(("raw", 0), None, &batch.build()?)?.error_code)
    };
    let during = [idempotent(0, later)?, idempotent(1, known)?];
    write(&client, &[(known, VALID)], 0)?;
    registry.signal(Signal::CONT)?;
    ensure!(during == [AGAIN; 2], "{during:?}");
    wait_for("first batch", PATIENCE, || Ok((idempotent(0, later)? == 0).then_some(())))?;
    ensure!(idempotent(1, known)? == 0);
    if tools::for_part("a rule in C", || tools::find("clang-22"))?.is_some() {
        a_rule_in_c_asks_too(&folder, (&client, &data), registry)?;
    }
    Ok(())
}

/// This rule accepts every record, which must not count while the host lacks the answer.
fn a_rule_in_c_asks_too(
    folder: &Folder,
    (client, data): (&Client, &str),
    registry: &Registry,
) -> anyhow::Result<()> {
    let body = r#"__attribute__((import_module("verbatim:registry/schemas@1.0.0"), import_name("fingerprint")))
        extern void fingerprint(int32_t id, int64_t *result); int64_t result[3]; fingerprint(999, result);"#;
    folder.build_in_c("asks.wasm", body, &[])?;
    let key = format!("check.registry={}", registry.url);
    let deploy = || {
        folder
            .module(&["deploy", "asks.wasm", "--topics", "in-c", "--config", &key, "--data", data])?
            .success()
    };
    wait_for("deployment", PATIENCE, || Ok(deploy().ok())).or_else(|_| deploy())?;
    let code = || anyhow::Ok(crate::rules::write(client, "in-c", &["any"])?.error_code);
    ensure!(code()? == 0);
    registry.signal(Signal::STOP)?;
    let during = code();
    registry.signal(Signal::CONT)?;
    ensure!(during? == AGAIN);
    Ok(())
}

fn tools_judge_stored_records(kafka: &Kafka, target: &Host, registry: &Registry) -> anyhow::Result<()> {
    let source = kafka.bootstrap();
    let url = &registry.url;
    bench::client(kafka)?.produce(("avro", 0), None, &batch(&[(registry.add("avro-value")?, b"\x04a")])?)?;
    let verbatim = |line: String| run::run(Command::new(programs::verbatim()?).args(line.split(' ')), b"");
    let tested =
        verbatim(format!("module test {RULE} --registry {url} --topic avro --bootstrap-server {source}"))?
            .success()?;
    ensure!(tested.contains("4 accepted, 1 refused"), tested);
    let kept = verbatim(format!(
        "module test modules/kept/lookups.wasm --config lookups.registry={url} --topic avro --bootstrap-server {source}"
    ))?;
    ensure!(kept.stdout.contains("avro Ok(Avro) Ok(true) true"), "{kept}");
    let kept = verbatim(format!(
        "module test modules/kept/versions.wasm --config versions.registry={url} --topic avro --bootstrap-server {source}"
    ))?;
    ensure!(kept.stdout.contains("listed Ok(true), before itself Ok(false), has a GUID false"), "{kept}");
    fails(
        verbatim(format!(
            "module test {RULE} --registry {url}/wrong --topic avro --bootstrap-server {source}"
        )),
        "404",
    )?;
    let rule = format!(
        "--module schema-registry={RULE} --target-config produce.rules=schema-registry --target-config schema-registry.registry={url}"
    );
    let line = format!(
        "mirror --direct --source {source} --target {} --topics avro,protobuf --once {rule}",
        target.bootstrap()
    );
    fails(verbatim(line), "refuses the batch at offset 4")?;
    ensure!(Client::connect(target.address())?.latest(("protobuf", 0))?.0 == 4);
    // Without a data folder, each mirror would compile the rule.
    let data = TempDir::new()?;
    SCHEMA_REGISTRY.provide_in_data(data.path())?;
    let rule = format!("{rule} --data {}", data.path().display());
    let masking =
        "--target-config produce.at.offset.rewrite=allow --target-config schema-registry.mask.$.note=auto";
    verbatim(format!(
        "mirror --direct --source {source} --target {} --topics json --once {rule} {masking}",
        target.bootstrap()
    ))?
    .success()?;
    let copy =
        String::from_utf8_lossy(&Client::connect(target.address())?.fetch_all(("json", 0), 0)?).into_owned();
    ensure!(copy.contains("***") && !copy.contains("fragile"), copy);
    let mirror = format!("mirror --direct --source {source} --target {} {rule}", target.bootstrap());
    a_mirror_watches_and_holds_back(&mirror, kafka, target, registry)
}

fn a_mirror_watches_and_holds_back(
    mirror: &str,
    kafka: &Kafka,
    target: &Host,
    registry: &Registry,
) -> anyhow::Result<()> {
    let once = |options: &str| {
        run::run(
            Command::new(programs::verbatim()?)
                .args(format!("{mirror} --once --topics later {options}").split(' ')),
            b"",
        )
    };
    let source = bench::client(kafka)?;
    let id = registry.add("later-value")?;
    bench::create_topic(&source, "later", 1)?;
    let copied = || anyhow::Ok(Client::connect(target.address())?.latest(("later", 0))?.0);
    let mode =
        "--target-config produce.at.offset.rewrite=allow --target-config schema-registry.verbatim.mode";
    source.produce(("later", 0), None, &batch(&[(id, b"\x04a")])?)?;
    once(&format!("{mode}=watch"))?.success()?;
    source.produce(("later", 0), None, &batch(&[(id, VALID)])?)?;
    let mask = format!("{mode}=enforce --target-config schema-registry.mask.$[*]");
    fails(once(&format!("{mask}=null")), "choose a value that fits")?;
    ensure!(copied()? == 1);
    once(&format!("{mask}=auto --dry-run"))?.success()?;
    once(&format!("{mask}=auto"))?.success()?;
    ensure!(copied()? == 2);
    [format!("{mask}=off"), format!("{mode}=watch")]
        .iter()
        .try_for_each(|looser| fails(once(looser), "nothing is copied into it").map(drop))
}
