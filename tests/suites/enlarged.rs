//! Masks that are longer than their values do not make a producer's batches too large, or else the producer learns why.

use crate::rules::Folder;
use anyhow::ensure;
use verbatim_batch::{BatchBuilder, Codec, NewRecord};
use verbatim_protocol::clock::now_ms;
use verbatim_tests::client::Client;
use verbatim_tests::gateway::Gateway;
use verbatim_tests::host::Home;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::tools::{self, Tool};
use verbatim_tests::{BesideLog as _, bench, segments, wait_for};

const MESSAGE_TOO_LARGE: i16 = 10;
const PATIENCE: std::time::Duration = std::time::Duration::from_secs(120);
const DEPLOY: [&str; 6] =
    ["deploy", "bundled:redact", "--topics", ".*", "--config", "redact.mask.json=$.a,$.b,$.c"];
const RECORDS: usize = 30_000;
/// It is just enough for the batch of [`small`].
const LIMIT: (&str, &str) = ("max.message.bytes", "100");

#[test]
fn a_gateway_delivers_or_explains_each_enlarged_batch() -> anyhow::Result<()> {
    let Some(kcat) = tools::find("kcat")? else { return Ok(()) };
    let Some(kafka) = Kafka::start_with(1, STEADY)? else { return Ok(()) };
    let cluster = bench::client(&kafka)?;
    cluster.create_topic("tight", 1, &[LIMIT])?;
    cluster.create_topic(
        "uncompressed",
        1,
        &[("max.message.bytes", "1000"), ("compression.type", "uncompressed")],
    )?;
    bench::create_topic(&cluster, "people", 1)?;
    for topic in ["tight", "uncompressed"] {
        wait_for("leader", PATIENCE, || Ok(cluster.latest((topic, 0)).ok()))?;
    }
    let mut gateway = Gateway::start(&kafka.bootstrap(), &[])?;
    let deployed = gateway.module(&DEPLOY)?;
    let client = Client::connect(gateway.broker(1)?)?;
    ensure!(deployed.status.success() && deployed.stderr.contains("max.message.bytes"), "{deployed}");
    let checked = a_backlog_is_stored(&kcat, &gateway.bootstrap(), &client).and_then(|()| {
        is_explained(&client, "tight", 1)?;
        is_explained(&client, "uncompressed", 25)?;
        gateway.logs("size of batches of tight")?;
        ensure!(gateway.get("/status.json")?.1.contains("after the changes of redact"));
        // The rule is not blamed for a batch that was too large before.
        let refused = client.produce(("tight", 0), None, &small(2)?)?;
        ensure!(
            refused.error_code == MESSAGE_TOO_LARGE && !refused.error_message.contains("redact"),
            "{refused:?}"
        );
        Ok(())
    });
    checked.beside("the gateway", || gateway.log())?;
    gateway.stop()
}

#[test]
fn a_host_stores_or_explains_each_enlarged_batch() -> anyhow::Result<()> {
    let Some(kcat) = tools::find("kcat")? else { return Ok(()) };
    let home = Home::new()?;
    let rewrite = ("produce.at.offset.rewrite", "allow");
    let host = home.start()?;
    let client = Client::connect(host.address())?;
    client.create_topic("people", 1, &[rewrite])?;
    client.create_topic("tight", 1, &[rewrite, LIMIT])?;
    Folder::new()?.module(&[&DEPLOY[..], &["--data", &host.data().to_string_lossy()]].concat())?.success()?;
    let checked = a_backlog_is_stored(&kcat, &host.bootstrap(), &client)
        .and_then(|()| is_explained(&client, "tight", 1));
    checked.beside("the host", || host.log())?;
    host.logs("the changes of redact")?;
    host.stop()
}

fn small(records: i32) -> anyhow::Result<Vec<u8>> {
    let now = now_ms();
    let records = (0..records).map(|delta| NewRecord::new(delta, now).value(br#"{"a":1,"b":2,"c":3,"d":4}"#));
    Ok(records.fold(BatchBuilder::new(0), BatchBuilder::record).build()?)
}

/// Sends the batches of librdkafka, which fills them up to a million bytes and never divides one.
fn a_backlog_is_stored(kcat: &Tool, address: &str, client: &Client) -> anyhow::Result<()> {
    let lines = |value: &str| {
        let line =
            |id| format!(r#"{{"id":{id},"a":{value},"b":{value},"c":{value},"note":"{:n<55}"}}"#, "") + "\n";
        String::from_iter((0..RECORDS).map(line))
    };
    ensure!(client.produce(("people", 0), None, &small(1)?)?.error_code == 0);
    kcat.succeed_with(&["-b", address, "-P", "-t", "people", "-X", "linger.ms=2000"], lines("1").as_bytes())?;
    let stored =
        kcat.succeed(&["-b", address, "-Ceq", "-t", "people", "-o", "1", "-X", "check.crcs=true"])?;
    ensure!(stored == lines(r#""***""#), "{} records are stored", stored.lines().count());
    let headers = segments::headers(&client.fetch_all(("people", 0), 0)?)?;
    let codecs = Vec::from_iter(headers.iter().flat_map(|header| header.attributes.codec()));
    ensure!(codecs.first() == Some(&Codec::None) && codecs.contains(&Codec::Gzip), "{codecs:?}");
    Ok(())
}

fn is_explained(client: &Client, topic: &str, records: i32) -> anyhow::Result<()> {
    let refused = client.produce((topic, 0), None, &small(records)?)?;
    let has = |text| refused.error_message.contains(text);
    let is_explained = has("changes of redact") && has("raise the topic's max.message.bytes");
    ensure!(refused.error_code == MESSAGE_TOO_LARGE && is_explained, "{topic}: {refused:?}");
    Ok(())
}
