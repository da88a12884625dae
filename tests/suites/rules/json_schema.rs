//! The bundled rule `json-schema`.

use super::{FOREVER, Folder, INVALID_RECORD, PAGE, fails, problem, write};
use anyhow::ensure;
use std::fs;
use verbatim_tests::client::Client;
use verbatim_tests::compiled::JSON_SCHEMA;
use verbatim_tests::exact::batch;
use verbatim_tests::host::Home;
use verbatim_tests::workspace;

const RULE: &str = "bundled:json-schema";
const SCHEMA: &str = r#"{
    "required": ["a \" b\\"],
    "properties": { "to tal": { "multipleOf": 0.01, "minimun": 0 } }
}"#;
const VALID: &str = r#"{"a \" b\\": 1, "to tal": 19.99}"#;

#[test]
fn a_schema_file_and_one_command_protect_a_topic() -> anyhow::Result<()> {
    let folder = Folder::new()?;
    let home = Home::new()?.arguments(&PAGE);
    let host = home.start()?;
    JSON_SCHEMA.provide_in_data(&host.data())?;
    host.create_topic("orders", 10, &[FOREVER])?;
    let client = Client::connect(host.address())?;
    write(&client, "orders", &[VALID, "old"])?;
    let deploy = |schema: &[u8]| {
        fs::write(folder.0.path().join("schema.json"), schema)?;
        folder.at(&host, &["deploy", RULE, "--schema", "schema.json", "--topics", "orders"])
    };
    // As PowerShell saves it, and with more white space than a key can have.
    let saved = format!("\u{feff}{}", SCHEMA.replace('\n', &format!("\r\n{:20000}", "")));
    let deployed = deploy(&Vec::from_iter(saved.encode_utf16().flat_map(u16::to_le_bytes)))?;
    ensure!(
        deployed.status.success() && deployed.stderr.contains("refuses 1 of 2 recent records"),
        "{deployed}"
    );
    ensure!(
        deployed.stderr.contains("`minimun` in the schema checks nothing: did you mean `minimum`?"),
        "{deployed}"
    );
    for (schema, expected) in [
        ("{\n// a comment\n}", "at line 2"),
        (r#"{"id": "a record"}"#, "no keyword"),
        (r#"{"type": "text"}"#, "is invalid at"),
        (
            &format!(r#"{{"$ref": "http://{}/status.json"}}"#, host.metrics_address()?),
            "must contain all that it refers to",
        ),
        (&format!(r#"{{"const": "{:40000}"}}"#, ""), "can have 32767"),
    ] {
        fails(deploy(schema.as_bytes()), expected)?;
    }
    for partition in 0..10 {
        assert_eq!(problem(&host, "orders")?, None);
        let refused = client.produce(("orders", partition), None, &batch(0, -1, &["{}"])?)?;
        ensure!(
            refused.error_code == INVALID_RECORD && refused.error_message.contains("`required`"),
            "{refused:?}"
        );
    }
    ensure!(problem(&host, "orders")?.is_some_and(|shown| shown.contains("refuses all writes")));
    assert_eq!(write(&client, "orders", &[VALID])?.error_code, 0);
    assert_eq!(problem(&host, "orders")?, None);
    host.stop()
}

#[test]
fn it_passes_the_scenarios_of_its_template() -> anyhow::Result<()> {
    let folder = Folder::new()?;
    let template = workspace().join("guest/templates/json-schema");
    let scenarios =
        fs::read_to_string(template.join("scenarios.toml"))?.replace("MODULE_NAME", "json-schema");
    fs::write(folder.0.path().join("scenarios.toml"), scenarios)?;
    fs::write(folder.0.path().join("records"), "{\"id\":\"a\"}\n{}\n")?;
    let schema = template.join("schema.json").display().to_string();
    let shown = folder
        .module(&["test", RULE, "scenarios.toml", "--schema", &schema, "--records", "records"])?
        .success()?;
    ensure!(shown.contains("1 accepted, 1 refused"), "{shown}");
    Ok(())
}
