//! Checks the names by which the gateway finds the fields of Kafka's messages. A misspelt one would yield an empty value.

use super::for_each_file;
use anyhow::ensure;
use regex::Regex;
use std::collections::BTreeSet;

#[test]
fn the_gateway_names_only_fields_that_exist() -> anyhow::Result<()> {
    let declaration = Regex::new(r#"field\(\s*"(\w+)""#)?;
    let literal = Regex::new(r#""(\w+)""#)?;
    let mut known = BTreeSet::new();
    let mut named = BTreeSet::new();
    let mut stray = Vec::new();
    for_each_file(&["rs"], |path, text| {
        let path = path.to_string_lossy();
        let code = text.split("#[cfg(test)]").next().unwrap_or_default();
        let found = |pattern: &Regex| {
            Vec::from_iter(pattern.captures_iter(code).map(|one| one.extract::<1>().1.concat()))
        };
        if path.contains("host/protocol/src/shape/") {
            known.extend(found(&declaration));
        } else if path.ends_with("host/gateway/src/messages/field.rs") {
            named.extend(found(&literal));
        } else if path.contains("host/gateway/src/") && code.contains("shape::fields") {
            stray.extend(found(&literal).into_iter().map(|name| format!("{path}: {name}")));
        }
        Ok(())
    })?;
    ensure!(stray.is_empty(), "these names belong into host/gateway/src/messages/field.rs: {stray:?}");
    ensure!(
        named.len() > 20 && named.is_subset(&known),
        "no message has these fields: {:?}",
        &named - &known
    );
    Ok(())
}
