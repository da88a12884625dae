//! Compares the tables in `docs/reference` with the code: topic configs, metrics, Kafka protocol support and errors. Set
//! `VERBATIM_UPDATE_DOCS=1` to update them.

use std::collections::BTreeSet;
use std::path::Path;

use verbatim_broker::metrics::{FAMILIES, Family};
use verbatim_broker::properties::{Change, PROPERTIES, Property};
use verbatim_protocol::{APIS, ApiKey, ErrorCode, messages};

use crate::heads;

/// The APIs of Kafka 4 that are not supported: title, API keys and reason.
const NOT_SERVED: &[(&str, &[i16], &str)] = &[
    (
        "newer group protocols",
        &[68, 69, 88, 89],
        "consumers use the classic protocol (`group.protocol=classic`), which is Kafka's default",
    ),
    ("transactions", &[24, 25, 26, 28, 65], "there is no transaction coordinator"),
    ("share groups", &[76, 77, 78, 79, 83, 84, 85, 86, 87, 90, 91, 92], "not needed for copies of topics"),
    ("delegation tokens", &[38, 39, 40, 41], "clients use passwords, certificates or tokens"),
    (
        "replicas and leaders",
        &[34, 43, 45, 46, 56, 73],
        "there is a single node with one replica of each partition and one data folder",
    ),
    (
        "KRaft and cluster membership",
        &[52, 53, 54, 55, 57, 58, 59, 62, 63, 64, 67, 70, 80, 81, 82],
        "a single node has no quorum, and most of these APIs are only used between servers",
    ),
    ("client telemetry", &[71, 72], "optional for clients (KIP-714)"),
];

/// APIs of Kafka that the message library does not contain.
const UNKNOWN: &[(i16, &str)] = &[(88, "StreamsGroupHeartbeat"), (89, "StreamsGroupDescribe")];

#[test]
fn tables_match_the_code() {
    let properties = "| config | type | default | acted on | change | meaning |";
    check_table("reference/topic-properties", "configs", properties, PROPERTIES.iter().map(property_row));
    let metrics = "| metric | type | unit | labels | meaning |";
    check_table("reference/metrics", "metrics", metrics, FAMILIES.iter().map(metric_row));
    check_table(
        "specification/protocol",
        "wire",
        "| API | versions | not supported |",
        APIS.iter().map(api_row),
    );
    check_table(
        "specification/protocol",
        "not served",
        "| feature | APIs | reason |",
        NOT_SERVED.iter().map(reason_row),
    );
    assert_eq!(ApiKey::Produce.api().min, 3, "the text above the table names this version");
}

/// Compares the table after a mark with these rows, or replaces it.
fn check_table(name: &str, mark: &str, heading: &str, rows: impl Iterator<Item = String>) {
    let before = std::fs::read_to_string(page(name)).unwrap();
    let mut text = before.clone();
    replace_table(&mut text, mark, heading, rows);
    if std::env::var_os("VERBATIM_UPDATE_DOCS").is_some() {
        if text != before {
            std::fs::write(page(name), text).unwrap();
        }
        return;
    }
    for (line, (is, must_be)) in (1..).zip(before.lines().zip(text.lines())) {
        assert_eq!(is, must_be, "docs/{name}.md:{line}: set VERBATIM_UPDATE_DOCS=1 to update it");
    }
    assert_eq!(before, text, "set VERBATIM_UPDATE_DOCS=1 to update docs/{name}.md");
}

#[test]
fn every_api_of_kafka_is_supported_or_has_a_reason() {
    let mut known = BTreeSet::new();
    let reasons = NOT_SERVED.iter().flat_map(|(_, numbers, _)| numbers.iter().copied());
    for number in reasons.chain(APIS.iter().map(|api| api.key.number())) {
        assert!(known.insert(number), "API {number} is named twice");
    }
    let theirs: BTreeSet<i16> =
        messages::ApiKey::iter().map(|key| key as i16).chain(UNKNOWN.iter().map(|(key, _)| *key)).collect();
    assert_eq!(known, theirs);
}

#[test]
fn error_codes_are_documented_as_they_are() {
    let text = std::fs::read_to_string(page("specification/protocol")).unwrap();
    let documented: Vec<&str> = text[table(&text, "errors")].lines().collect();
    let answered = ErrorCode::ALL.iter().filter(|code| **code != ErrorCode::None);
    let known: Vec<String> = answered.map(|code| error_start(*code)).collect();
    for (row, start) in documented.iter().skip(2).zip(&known) {
        assert!(row.starts_with(start), "{row}\nmust start with {start}");
        assert!(row.trim_end_matches(" |").len() > start.len() + 10, "{row} has no description");
    }
    assert_eq!(documented.len(), known.len() + 2, "one row for each code that the protocol knows");
}

fn api_row(api: &verbatim_protocol::Api) -> String {
    let name = api.key.name();
    let number = api.key.number();
    let not_supported = heads::not_supported(number);
    let min = api.advertised_min;
    let max = api.max;
    let versions = if min == max { format!("{min}") } else { format!("{min}-{max}") };
    format!("| {name} ({number}) | {versions} | {not_supported} |")
}

fn reason_row((what, numbers, why): &(&str, &[i16], &str)) -> String {
    let name = |number: &i16| {
        let known = messages::ApiKey::iter().find(|key| *key as i16 == *number);
        let unknown = || UNKNOWN.iter().find(|(key, _)| key == number).unwrap().1.to_owned();
        format!("{} ({number})", known.map_or_else(unknown, |key| format!("{key:?}")))
    };
    let names: Vec<String> = numbers.iter().map(name).collect();
    format!("| {what} | {} | {why} |", names.join(", "))
}

fn property_row(property: &Property) -> String {
    let default = match property.default {
        "" => "none".to_owned(),
        default => format!("`{default}`"),
    };
    let change = match property.change {
        Change::Always => "always",
        Change::ShapesData => "mirror",
        Change::AtCreation => "creation",
        Change::RemoveOnly => "remove",
    };
    let acted_on = if property.acted_on { "yes" } else { "no" };
    let name = property.name;
    let kind = property.type_name();
    let doc = property.doc;
    format!("| `{name}` | {kind}: {} | {default} | {acted_on} | {change} | {doc} |", property.expectation())
}

fn metric_row(family: &Family) -> String {
    let or_dash = |text: String| if text.is_empty() { "-".to_owned() } else { text };
    let unit = or_dash(family.unit().to_owned());
    let labels = or_dash(family.labels.join(", "));
    format!("| `{}` | {} | {unit} | {labels} | {} |", family.name, family.kind.name(), family.help)
}

fn error_start(code: ErrorCode) -> String {
    let retry = if code.is_retriable() { "yes" } else { "no" };
    format!("| {} | {} | {retry} | ", code.number(), code.name())
}

fn page(name: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../docs/{name}.md"))
}

/// Returns the position of the table after a marker, including its header.
fn table(text: &str, mark: &str) -> std::ops::Range<usize> {
    let mark = format!("<!-- {mark} -->\n\n");
    let start = text.find(&mark).unwrap() + mark.len();
    let lines = text[start..].split_inclusive('\n').take_while(|line| line.starts_with('|'));
    start..start + lines.map(str::len).sum::<usize>()
}

fn replace_table(text: &mut String, mark: &str, heading: &str, rows: impl Iterator<Item = String>) {
    let rule = heading.split('|').skip(2).map(|_| "|---").collect::<String>() + "|";
    let lines = [heading.to_owned(), rule].into_iter().chain(rows);
    let made: String = lines.map(|line| line + "\n").collect();
    let range = table(text, mark);
    text.replace_range(range, &made);
}
