//! A topic always has a module that judges its mode, exact or normal, independently of the order of changes.

use super::*;
use verbatim_protocol::messages::IncrementalAlterConfigsRequest;
use verbatim_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_protocol::protocol::StrBytes;
use verbatim_tests::client::Client;

/// Kafka's error code for an invalid configuration.
const INVALID_CONFIG: i16 = 40;
/// The resource type of topics in DescribeConfigs and AlterConfigs.
const TOPIC_RESOURCE: i8 = 2;

#[test]
fn a_module_is_not_swapped_in_for_topics_that_it_does_not_judge() -> anyhow::Result<()> {
    let files = Files::new()?;
    // This module judges only normal topics.
    let checksum = verbatim_tests::workspace().join("tests/modules/c/checksum.wasm");
    let mine = format!("mine={}", checksum.display());
    let theirs = format!("theirs={}", files.variant(2)?.display());
    let home = Home::new()?.arguments(&["--module", &mine, "--module", &theirs]);
    let host = serving(&home)?;
    for name in ["a", "b", "c", "d"] {
        host.create_topic(name, 1, &[EXACT])?;
    }
    let before = only(&home, &host)?["sha256"].clone();
    let printed = swap(&home, &host, "exact-mirroring", &checksum, &[])?;
    let why = "does not judge exact topics, but these select it by produce.module=`exact-mirroring`: a, b, c and 1 more";
    ensure!(refused(&printed, why), "{printed}");
    ensure!(only(&home, &host)?["sha256"] == before, "nothing changed");
    let history = json(&home, &host, &["history", "exact-mirroring"])?;
    ensure!(history[0]["outcome"] == "refused", "{history}");

    let other =
        host.verbatim(&["topic", "create", "e", "--config", EXACT, "--config", "produce.module=mine"], b"")?;
    for part in ["INVALID_CONFIG", "supports exact topics", "value=`mine`"] {
        ensure!(!other.status.success() && other.stderr.contains(part), "no {part}: {other}");
    }
    host.create_topic("normal", 1, &["produce.module=mine"])?;
    let client = Client::connect(host.address())?;
    let (code, text) = choose(&client, "a", "mine")?;
    ensure!(
        code == INVALID_CONFIG && text.contains("exact topics") && text.contains("`mine`"),
        "{code}: {text}"
    );
    ensure!(choose(&client, "normal", "exact-mirroring")?.0 == 0, "both judge normal topics");
    ensure!(choose(&client, "normal", "mine")?.0 == 0, "both judge normal topics");

    // A module can take over the topics that it judges. Afterwards, a rollback is refused because of a topic that the
    // previous module does not judge.
    let dry = swap(&home, &host, "exact-mirroring", &files.variant(3)?, &["--dry-run"])?.success()?;
    ensure!(dry.contains("it would judge 4 topics (a, b, c and 1 more)"), "{dry}");
    let swapped = swap(&home, &host, "mine", &files.variant(1)?, &["--output", "json"])?.success()?;
    let swapped: Value = serde_json::from_str(&swapped)?;
    let judges = serde_json::json!({ "topics": 1, "exact": [], "normal": ["normal"], "mirrors": [] });
    ensure!(swapped["judges"] == judges, "{swapped}");
    host.create_topic("e", 1, &[EXACT, "produce.module=mine"])?;
    let back = ask(&home, &host, &["rollback", "mine"])?;
    ensure!(refused(&back, "produce.module=`mine`: e"), "{back}");
    host.create_topic("f", 1, &[EXACT, "produce.module=theirs"])?;
    host.stop()?;

    // Starting the host with a different module logs an error.
    let theirs = format!("theirs={}", checksum.display());
    let home = home.without_arguments().arguments(&["--module", &mine, "--module", &theirs]);
    let host = serving(&home)?;
    let why = "does not judge exact topics, but these select it by produce.module=`theirs`: f";
    host.logs(why)?;
    host.stop()
}

/// Changes `produce.module` of a topic, and returns the error code and message.
fn choose(client: &Client, topic: &str, module: &str) -> anyhow::Result<(i16, String)> {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let config = AlterableConfig::default().with_name(text("produce.module")).with_value(Some(text(module)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(topic))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = client.call(&request)?;
    let response = response.responses.first().context("no topic in the response")?;
    let message = response.error_message.as_ref().map(ToString::to_string).unwrap_or_default();
    Ok((response.error_code, message))
}
