//! The options `--schema` and `--registry`, which give the bundled rules their keys.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::Value;
use verbatim_net::client::RegistryUrl;
use verbatim_protocol::files::{decode, read_text_within};

use super::super::Usage;
use super::super::terminal::print_message;

const KEY: &str = "json-schema.schema";
const REGISTRY_KEY: &str = "schema-registry.registry";
const FILE_MIB_MAX: u32 = 1;
/// The maximum length of the value of a topic's config in bytes.
const VALUE_LEN_MAX: usize = 32_767;
/// The keywords of all drafts by which a schema can refuse a value.
const CONSTRAINTS: &str = "$dynamicRef $recursiveRef $ref additionalProperties allOf anyOf const contains contentEncoding \
    contentMediaType dependencies dependentRequired dependentSchemas enum exclusiveMaximum exclusiveMinimum format if items maxItems \
    maxLength maxProperties maximum minItems minLength minProperties minimum multipleOf not oneOf pattern patternProperties \
    prefixItems properties propertyNames required type unevaluatedItems unevaluatedProperties uniqueItems";

#[derive(Debug, Args)]
pub(super) struct SchemaFile {
    /// File with the JSON Schema for bundled:json-schema, or - for stdin; it sets the key json-schema.schema
    #[arg(long, value_name = "FILE")]
    schema: Option<PathBuf>,
    /// Address of the registry for bundled:schema-registry, such as http://localhost:8081; it sets the key schema-registry.registry
    #[arg(long, value_name = "URL,..", conflicts_with = "schema")]
    registry: Option<String>,
}

impl SchemaFile {
    /// Returns the keys of `--config`, and that of either option.
    pub(super) fn keys(&self, config: &[(String, String)]) -> Result<Vec<(String, String)>, Usage> {
        if let Some(registry) = &self.registry {
            if config.iter().any(|(key, _)| key == REGISTRY_KEY) {
                return Err(Usage(format!(
                    "--registry and --config both set {REGISTRY_KEY}: leave out one of them"
                )));
            }
            RegistryUrl::parse_all(registry)
                .map_err(|expected| Usage(format!("--registry must be {expected}")))?;
            return Ok(config.iter().cloned().chain([(REGISTRY_KEY.to_owned(), registry.clone())]).collect());
        }
        let Some(file) = &self.schema else { return Ok(config.to_vec()) };
        if config.iter().any(|(key, _)| key == KEY) {
            return Err(Usage(format!("--schema and --config both set {KEY}: leave out one of them")));
        }
        let schema = read(file)
            .map_err(|cause| Usage(format!("cannot use the schema, schema=`{}`: {cause}", file.display())))?;
        Ok(config.iter().cloned().chain([(KEY.to_owned(), schema)]).collect())
    }
}

fn read(file: &Path) -> Result<String, String> {
    let as_text = |bytes: Vec<u8>| decode(&bytes).ok_or_else(|| std::io::Error::other("it is not a text"));
    let text = match super::is_stdin(file) {
        true => super::read_stdin((FILE_MIB_MAX as usize) << 20).and_then(as_text),
        false => read_text_within(file, FILE_MIB_MAX),
    };
    let text = text.map_err(|error| error.to_string())?;
    let json = serde_json::from_str(&text)
        .map_err(|error| format!("it must be one JSON value without comments: {error}"))?;
    warn_of_typos(&json);
    // A sample record or the response of a schema registry is a valid schema too, and would protect nothing.
    if let Value::Object(members) = json
        && !members.is_empty()
        && !CONSTRAINTS.split(' ').any(|keyword| members.contains_key(keyword))
    {
        return Err("it has no keyword such as `type`, `properties` or `$ref` at the top; to accept any JSON, write `{}`".to_owned());
    }
    let compact = without_white_space(text);
    if compact.len() > VALUE_LEN_MAX {
        return Err(format!(
            "it has {} bytes without white space, but a topic's key can have {VALUE_LEN_MAX}; remove descriptions and examples",
            compact.len()
        ));
    }
    Ok(compact)
}

/// Warns of names that resemble a keyword. A schema may have any other member, which checks nothing.
fn warn_of_typos(schema: &Value) {
    schema.as_array().into_iter().flatten().for_each(warn_of_typos);
    for (name, value) in schema.as_object().into_iter().flatten() {
        match name.as_str() {
            "$defs" | "definitions" | "dependentSchemas" | "patternProperties" | "properties" => {
                value.as_object().into_iter().flat_map(|named| named.values()).for_each(warn_of_typos);
            }
            "additionalProperties"
            | "allOf"
            | "anyOf"
            | "contains"
            | "else"
            | "if"
            | "items"
            | "not"
            | "oneOf"
            | "prefixItems"
            | "then" => warn_of_typos(value),
            _ if CONSTRAINTS.split(' ').any(|keyword| keyword == name) => {}
            _ => {
                let distances =
                    CONSTRAINTS.split(' ').map(|keyword| (strsim::osa_distance(keyword, name), keyword));
                if let Some((_, keyword)) =
                    distances.min().filter(|(distance, keyword)| *distance <= keyword.len() / 4)
                {
                    print_message(&format!(
                        "warning: `{name}` in the schema checks nothing: did you mean `{keyword}`?"
                    ));
                }
            }
        }
    }
}

/// Removes the white space between the tokens of valid JSON. Writing the parsed value instead could change its numbers.
fn without_white_space(mut json: String) -> String {
    let mut is_in_string = false;
    let mut is_escaped = false;
    json.retain(|char| {
        is_in_string ^= char == '"' && !is_escaped;
        is_escaped = char == '\\' && !is_escaped;
        is_in_string || !char.is_ascii_whitespace()
    });
    json
}
