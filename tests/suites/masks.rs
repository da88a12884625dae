//! What the operator of masks sees and does while schemas change: at a gateway, in a direct copy, and in a migration.

mod gateway;
mod mirror;

use anyhow::ensure;
use serde_json::{Value, json};
use std::process::Command;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::clock::now_ms;
use verbatim_tests::client::Client;
use verbatim_tests::programs;
use verbatim_tests::run::{self, Output};

const RULE: &str = "bundled:schema-registry";
const CARD: &str = "4111111111111111";

/// Returns an Avro record whose fields are strings.
fn avro(names: &[&str]) -> Value {
    let fields = names.iter().map(|name| json!({ "name": name, "type": "string" }));
    json!({ "type": "record", "name": "Order", "fields": Value::from_iter(fields) })
}

/// Returns a record with short strings after the bytes of its schema id.
fn value(prefix: &[u8], texts: &[&str]) -> Vec<u8> {
    let length = |text: &str| u8::try_from(2 * text.len()).unwrap_or_default();
    let fields = texts.iter().flat_map(|text| [length(text)].into_iter().chain(text.bytes()));
    prefix.iter().copied().chain(fields).collect()
}

/// Writes one batch, and returns its error code.
fn send(client: &Client, topic: &str, key: &str, values: &[&[u8]]) -> anyhow::Result<i16> {
    let records = (0..)
        .zip(values)
        .map(|(delta, value)| NewRecord::new(delta, now_ms()).key(key.as_bytes()).value(value));
    let batch = records.fold(BatchBuilder::new(0), BatchBuilder::record).build()?;
    Ok(client.produce((topic, 0), None, &batch)?.error_code)
}

/// Counts the readable cards of a topic.
fn cards(client: &Client, topic: &str) -> anyhow::Result<usize> {
    Ok(String::from_utf8_lossy(&client.fetch_all((topic, 0), 0)?).matches(CARD).count())
}

fn verbatim(line: &str) -> anyhow::Result<Output> {
    run::run(Command::new(programs::verbatim()?).args(line.split_whitespace()), b"")
}

/// Checks the exit code of a command and parts of its output, and returns that.
fn says(output: anyhow::Result<Output>, code: i32, parts: &[&str]) -> anyhow::Result<String> {
    let output = output?;
    let printed = format!("{}{}", output.stdout, output.stderr);
    ensure!(output.status.code() == Some(code) && !printed.contains(CARD), "{output}");
    parts.iter().try_for_each(|part| {
        ensure!(printed.contains(part), "no `{part}` in {output}");
        Ok(())
    })?;
    Ok(printed)
}
