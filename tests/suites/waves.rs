//! The plan and the status page order the applications that have used a gateway. They then move beside a running mirror.

mod administration;
mod endurance;
mod jobs;
mod kept;
mod lost;
mod many_topics;
mod mirror;
mod oracle;
mod plain;
mod renewal;
mod repeated;
mod secured;
mod unseen;
mod upgrade;

use self::mirror::Mirror;
use crate::gateway::wire::{Wire, codes, encoded, name, produce};
use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;
use verbatim_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use verbatim_protocol::messages::{CreatePartitionsRequest, RequestHeader};
use verbatim_protocol::protocol::Request;
use verbatim_tests::browser::{Browser, Look};
use verbatim_tests::gateway::Gateway;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::Plain;
use verbatim_tests::run::{self, Killed};
use verbatim_tests::tools::{self, Tool};
use verbatim_tests::{BesideLog as _, announce, bench, programs, wait_for};

const TOPICS: [&str; 7] = ["words", "counts", "audit", "asked", "answered", "unused", "flooded"];
const STRANGE: &str = "<b>\u{1b}[2J";
const TIES: [&str; 2] = [
    "adminclient, mail, shop write to or change the topic audit",
    "ask, reply read in a cycle through answered, asked",
];

#[test]
fn readers_come_before_their_writers() -> anyhow::Result<()> {
    let (Some(kcat), Some(counter)) = (tools::find("kcat")?, tools::find("streams-count")?) else {
        return Ok(());
    };
    let Some(mut site) = Plain::start(1, [Duration::ZERO; 2])? else { return Ok(()) };
    let cluster = bench::client(site.active())?;
    TOPICS.iter().try_for_each(|topic| bench::create_topic(&cluster, topic, 1))?;
    let checked = run_applications(&site.gateway, &kcat, &counter)
        // Nothing may depend on the memory of a gateway.
        .and_then(|()| site.gateway.stop().and_then(|()| site.gateway.start_again()))
        .and_then(|()| the_plan_has_the_order(&site))
        .and_then(|()| the_page_has_the_order(&site.gateway))
        .and_then(|()| a_running_mirror_makes_way(&mut site, &kcat))
        .and_then(|()| the_page_has_the_order(&site.gateway))
        .and_then(|()| client_ids_cannot_fill_the_topic(&site.gateway));
    checked.beside("the gateway", || site.gateway.log())
}

fn run_applications(gateway: &Gateway, kcat: &Tool, counter: &Tool) -> anyhow::Result<()> {
    let address = gateway.bootstrap();
    let state = TempDir::new()?;
    let mut command = Command::new(counter.program());
    let _counter = Killed(command.arg(&address).arg(state.path()).stderr(Stdio::null()).spawn()?);
    let run = |client_id: &str, options: &str| {
        let line = format!("-b {address} -X client.id={client_id} {options}");
        kcat.succeed_with(&Vec::from_iter(line.split(' ')), b"key:value\n")
    };
    for (client_id, topic) in
        [("shop-1", "words"), ("shop-2", "audit"), ("ask", "asked"), ("reply", "answered")]
    {
        run(client_id, &format!("-P -K : -t {topic}"))?;
    }
    for (client_id, topic) in [("reply", "asked"), ("ask", "answered"), (STRANGE, "words")] {
        run(client_id, &format!("-C -e -t {topic}"))?;
    }
    wait_for("count", PATIENCE, || Ok((!run("lake", "-C -e -t counts")?.is_empty()).then_some(())))?;
    run("lake", "-X auto.offset.reset=earliest -c 1 -G archive audit")?;
    run("mail", "-P -t audit")?;
    let grow = |client_id, count| {
        let topic = CreatePartitionsTopic::default()
            .with_name(name("audit"))
            .with_count(count)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);
        anyhow::Ok(call_as(gateway, client_id, 3, &request)?.results.first().context("no result")?.error_code)
    };
    // A request that the broker refuses ties nothing.
    ensure!(grow("adminclient-1", 2)? == 0 && grow("refused", 1)? != 0);
    Ok(())
}

fn call_as<R: Request>(
    gateway: &Gateway,
    client_id: &str,
    version: i16,
    request: &R,
) -> anyhow::Result<R::Response> {
    let header = RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
    let header =
        encoded(R::header_version(version), &header.with_client_id(Some(client_id.to_owned().into())))?;
    let frame = [header, encoded(version, request)?].concat();
    let mut wire = Wire::connect(gateway.broker(1)?)?;
    wire.stream.write_all(&[&i32::try_from(frame.len())?.to_be_bytes()[..], &frame].concat())?;
    wire.receive::<R>(version, 0)
}

fn each<'a>(value: &'a Value, path: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    value.pointer(path).and_then(Value::as_array).into_iter().flatten()
}

fn the_plan_has_the_order(site: &Plain) -> anyhow::Result<()> {
    let ended = site.migrate("--groups .* --dry-run")?.end(0)?;
    let plan = ended.last("migration-plan")?;
    let outline = each(plan, "/live/waves").map(|wave| {
        let names = Vec::from_iter(each(wave, "/applications").filter_map(|one| one.get("name")));
        json!([names, wave.get("topics"), wave.get("groups")])
    });
    let expected = [
        json!([["<b>\u{fffd}[2J", "ask", "lake", "reply"], ["answered", "asked"], ["archive"]]),
        json!([["counter"], ["counter-last-repartition", "counter-store-changelog", "counts"], ["counter"]]),
        json!([["adminclient", "mail", "shop"], ["audit", "flooded", "unused", "words"], []]),
    ];
    ensure!(outline.eq(expected), "{plan:#}");
    ensure!(plan.pointer("/live/observed_ms").and_then(Value::as_u64) > Some(0), "{plan:#}");
    ended.says(&TIES)?;

    let [source, target] = site.clusters.each_ref().map(|cluster| cluster.bootstrap());
    let line = format!(
        "migrate --direct --live --source {source} --target {target} --topics .* --groups .* --dry-run"
    );
    let text = run::run(Command::new(programs::verbatim()?).args(line.split(' ')), b"")?.success()?;
    let lines =
        ["wave 2: counter; topics: counter-last-repartition", "default client.id count as adminclient"];
    ensure!(lines.iter().chain(&TIES).all(|line| text.contains(line)) && !text.contains('\u{1b}'), text);
    Ok(())
}

fn order(gateway: &Gateway) -> anyhow::Result<Value> {
    let status: Value = serde_json::from_str(&gateway.get("/status.json")?.1)?;
    status.pointer("/gateway/order").cloned().context("no order")
}

fn the_page_has_the_order(gateway: &Gateway) -> anyhow::Result<()> {
    let order = order(gateway)?;
    let counter = json!({ "name": "counter", "readers": { "first": ["lake"], "omitted": 0 } });
    ensure!(each(&order, "/waves/first/1/applications/first").eq([&counter]), "{order:#}");
    let Some(mut browser) = Browser::start()? else { return Ok(()) };
    for width in [1_200, 360] {
        let url = format!("http://{}/", gateway.metrics_address()?);
        let seen = browser.look(&Look { url: Some(url), until: Some("Wave 3"), width, ..Look::default() })?;
        let has_all = TIES.iter().chain(&["<b>"]).all(|text| seen.text.contains(text));
        ensure!(has_all && seen.errors.is_empty() && seen.content_width <= width, "{seen:?}");
    }
    Ok(())
}

fn a_running_mirror_makes_way(site: &mut Plain, kcat: &Tool) -> anyhow::Result<()> {
    let mirror = Mirror::between(site, "words,counts")?;
    let copies = bench::client(&site.clusters[1])?;
    let end = || anyhow::Ok(copies.latest(("words", 0))?.0);
    wait_for("copy", PATIENCE, || Ok(end().ok().filter(|end| *end == 1)))?;
    let ended = site.switch()?;
    announce(&format!(
        "waves: the switch beside a mirror has taken {} ms",
        ended.last("migration")?["pause_ms"]
    ));
    let said = mirror.log();
    // An even division would leave it one of its two partitions.
    let has_lost =
        |topic| said.lines().any(|line| line.contains("another mirror copies") && line.contains(topic));
    ensure!(has_lost("words") && has_lost("counts"), said);
    kcat.succeed_with(
        &["-b", &site.gateway.bootstrap(), "-X", "client.id=shop", "-P", "-t", "words"],
        b"later\n",
    )?;
    ensure!(end()? == 2);
    Ok(())
}

fn client_ids_cannot_fill_the_topic(gateway: &Gateway) -> anyhow::Result<()> {
    let request = produce("flooded", &["value"])?;
    let write = |client_id: &str| {
        ensure!(codes(&call_as(gateway, client_id, 9, &request)?) == [(0, 0)]);
        Ok(())
    };
    let first_wave_has = |part: &str| {
        let listed = order(gateway)?.pointer("/waves/first/0/applications").map(Value::to_string);
        anyhow::Ok(listed.filter(|listed| listed.contains(part)).map(drop))
    };
    // With the eight earlier ones, the last of these is the thousandth.
    (0..991).try_for_each(|number| write(&format!("flood{number}")))?;
    write("a-last")?;
    wait_for("last application", PATIENCE, || first_wave_has("a-last"))?;
    write("a-late")?;
    wait_for("other applications", PATIENCE, || first_wave_has("(all others)"))?;
    ensure!(first_wave_has("a-late")?.is_none());
    Ok(())
}
