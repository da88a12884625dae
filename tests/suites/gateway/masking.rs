//! Brokers accept the batches that a rule or `redact` has changed, with each codec and in transactions.

use super::scene::{Scene, words};
use anyhow::{Context, ensure};
use verbatim_batch::Codec;
use verbatim_tests::exact::{TIMESTAMP_MS, batch, transactional};
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::segments;

const CORRUPT_MESSAGE: i16 = 2;
const CODECS: [(&str, Codec); 5] = [
    ("none", Codec::None),
    ("gzip", Codec::Gzip),
    ("snappy", Codec::Snappy),
    ("lz4", Codec::Lz4),
    ("zstd", Codec::Zstd),
];
/// The position of the checksum in a batch.
const CRC_AT: usize = 17;

pub(super) fn records_are_stored_as_changed(scene: &Scene) -> anyhow::Result<()> {
    ["suffixed", "redacted"].iter().try_for_each(|topic| scene.create(topic, &[1, 2, 3]))?;
    scene.deploy_suffix("suffixed")?.success()?;
    let keys = "--config redact.mask.keys=k0 --config redact.mask.json=$.card";
    scene.module(&format!("deploy bundled:redact --topics redacted {keys}"))?.success()?;
    let mut java = Operator::start(&scene.gateway.bootstrap())?;
    // Without this length, librdkafka would not compress it.
    let card = format!(r#"{{"card":"{}"}}"#, "4".repeat(500));
    for (topic, of_empty, of_card) in
        [("suffixed", "!", &*format!("{card}!")), ("redacted", "***", r#"{"card":"***"}"#)]
    {
        damage_remains(scene, topic)?;
        for (codec, _) in CODECS {
            java.run(&format!("batch {topic} 0 {codec} {TIMESTAMP_MS}:k0:0"))?;
            let line = format!("-b {} -P -t {topic} -p 0 -z {codec}", scene.gateway.bootstrap());
            scene.kcat.succeed_with(&words(&line), card.as_bytes())?;
        }
        scene.has((topic, 0), &[of_empty, of_card].repeat(CODECS.len()))?;
        let headers = segments::headers(&scene.client()?.fetch_all((topic, 0), 0)?)?;
        let stored = Vec::from_iter(headers.iter().flat_map(|header| header.attributes.codec()));
        ensure!(stored == CODECS.map(|(_, codec)| [codec; 2]).concat(), "{topic} has the codecs {stored:?}");
    }
    in_transactions(scene, &mut java)
}

fn in_transactions(scene: &Scene, java: &mut Operator) -> anyhow::Result<()> {
    let producer = "lz4/masking";
    let records = format!("{TIMESTAMP_MS}:k0:0 {TIMESTAMP_MS}:k0:0");
    let both = format!("batch suffixed 1 {producer} {records}\nbatch redacted 2 {producer} {records}");
    java.run(&format!("{both}\nend {producer} commit\n{both}\nend {producer} abort\n{both}"))?;
    // This value is not JSON.
    let refused = java.run(&format!("batch redacted 2 {producer} {TIMESTAMP_MS}:other:50"));
    ensure!(format!("{refused:?}").contains("InvalidRecordException"), "{refused:?}");
    ensure!(
        java.run(&format!("end {producer} commit")).is_err(),
        "a transaction with a refused batch is committed"
    );
    java.run(&format!("end {producer} abort\n{both}\nend {producer} commit"))?;
    scene.has(("suffixed", 1), &["!"; 4])?;
    scene.has(("redacted", 2), &["***"; 4])
}

/// Checks that a change does not give a damaged batch a valid checksum.
fn damage_remains(scene: &Scene, topic: &str) -> anyhow::Result<()> {
    let client = scene.client()?;
    for whole in [batch(0, -1, &["123"])?, transactional(0, -1, 987_654)?] {
        for position in [CRC_AT, whole.len() - 2] {
            let mut damaged = whole.clone();
            *damaged.get_mut(position).context("no such byte")? ^= 1;
            let response = client.produce((topic, 0), None, &damaged)?;
            ensure!(response.error_code == CORRUPT_MESSAGE, "{topic}, byte {position}: {response:?}");
        }
    }
    Ok(())
}
