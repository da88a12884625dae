//! Finds fields of a JSON text by their paths. The text is not parsed into values, so everything that is not
//! masked stays unchanged: numbers, escapes, blanks and the order of members.
//! The prefix of a schema registry may precede the text.

use std::ops::Range;

use field_paths::{NotJson, Place, scan};

use crate::paths::{Paths, Way};

/// The first byte of the prefix that a schema registry's serializers write. It cannot begin a JSON text. Four
/// bytes with the schema's id follow it.
const SCHEMA_MAGIC: u8 = 0;
const SCHEMA_PREFIX_LEN: usize = 5;

/// Reports the position in `value` of each field that matches one of the paths `masked`, in the order of the
/// text. If matching fields are nested, only the outer one is reported. Returns true if a field matches one
/// of the paths `dropped`. If there are no paths, the text is not read.
///
/// # Errors
/// Fails if any part of the text is not valid JSON.
pub(crate) fn find(
    value: &[u8],
    dropped: Option<&Paths>,
    masked: Option<&Paths>,
    mut on_field: impl FnMut(Range<usize>),
) -> Result<bool, NotJson> {
    let here = Here {
        dropped: dropped.map(Paths::way).unwrap_or_default(),
        masked: masked.map(Paths::way).unwrap_or_default(),
    };
    if here.dropped.is_closed() && here.masked.is_closed() {
        return Ok(false);
    }
    let start = if value.first() == Some(&SCHEMA_MAGIC) { SCHEMA_PREFIX_LEN } else { 0 };
    let text = value.get(start..).and_then(|text| std::str::from_utf8(text).ok()).ok_or(NotJson)?;
    let mut is_dropped = false;
    scan(text, here, |here, field| {
        is_dropped |= here.dropped.is_field();
        if here.masked.is_field() {
            on_field(field.start.saturating_add(start)..field.end.saturating_add(start));
        }
    })?;
    Ok(is_dropped)
}

/// The paths that match the steps to the current value, for each kind of path.
#[derive(Clone, Copy)]
struct Here<'p> {
    dropped: Way<'p>,
    masked: Way<'p>,
}

impl<'p> Here<'p> {
    fn behind(self, step: impl Fn(Way<'p>) -> Way<'p>) -> Self {
        let masked = if self.masked.is_field() { Way::default() } else { step(self.masked) };
        Self { dropped: step(self.dropped), masked }
    }
}

impl Place for Here<'_> {
    fn member(self, name: &str) -> Self {
        self.behind(|way| way.member(name))
    }

    fn element(self) -> Self {
        self.behind(Way::element)
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "tests")]
mod tests {
    use field_paths::{DEPTH_MAX, Path, Step};
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;

    fn paths(texts: &[&str]) -> Paths {
        Paths::new(texts.iter().map(|text| Path::parse(text).unwrap()).collect())
    }

    fn fields<'a>(text: &'a str, wanted: &[&str]) -> Result<Vec<&'a str>, NotJson> {
        let mut found = Vec::new();
        let dropped = find(text.as_bytes(), Some(&paths(wanted)), None, |_| panic!("nothing is masked"));
        let read = find(text.as_bytes(), None, Some(&paths(wanted)), |field| found.push(&text[field]));
        assert_eq!(dropped, read.map(|_| !found.is_empty()));
        assert_ne!(read, Ok(true));
        read.map(|_| found)
    }

    #[test]
    fn fields_are_found_as_they_are_written() {
        let text = r#" { "card" : {"number":  4111e-2 , "n\u0075mber": "\ud83d\ude00", "other": [1]}, "x": {"number": 1} } "#;
        assert_eq!(fields(text, &["$.card.number"]), Ok(vec!["4111e-2", r#""\ud83d\ude00""#]));
        assert_eq!(fields(text, &["$.card.other[*]", "$.x.number"]), Ok(vec!["1", "1"]));
        assert_eq!(fields(text, &["$.card.other", "$.card.other[*]"]), Ok(vec!["[1]"]));
        assert_eq!(fields(text, &["$.card[*]", "$.number", "$.card.number.x"]), Ok(vec![]));
        assert_eq!(fields(r#"[{"a":1},{"b":2,"a":null},3,[{"a":4}]]"#, &["$[*].a"]), Ok(vec!["1", "null"]));
        assert_eq!(fields(r#"{"a\/b\"\\😀":0}"#, &["$.a/b\\"]), Ok(vec![]));
        assert_eq!(fields("{\"\\ud83d\\ude00\":0,\"\\ud83d\":1,\"😀\":2}", &["$.😀"]), Ok(vec!["0", "2"]));
    }

    #[test]
    fn a_member_is_found_at_any_depth() {
        let text =
            r#"[{"a":{"card":1,"b":[[{"card":{"card":2}}]]}},{"c\u0061rd":[3]}, {"Card":4,"x":{"cards":5}}]"#;
        assert_eq!(fields(text, &["$..card"]), Ok(vec!["1", r#"{"card":2}"#, "[3]"]));
        assert_eq!(fields(text, &["$..card", "$[*].a.b", "$[*].x"]).unwrap().len(), 4);
        assert_eq!(fields(text, &["$..card", "$[*].card[*]", "$.card"]), fields(text, &["$..card"]));
        assert_eq!(fields(r#"{"card":1}"#, &["$..card"]), Ok(vec!["1"]));
    }

    #[test]
    fn the_prefix_of_a_schema_registry_stands_in_front_of_json() {
        let wanted = paths(&["$.card"]);
        let at = |value: &[u8]| {
            let mut found = None;
            find(value, None, Some(&wanted), |field| found = Some(field)).map(|_| found)
        };
        assert_eq!(at(b"{\"card\":7}"), Ok(Some(8..9)));
        assert_eq!(at(b"\0\0\0\0\x07{\"card\":7}"), Ok(Some(13..14)));
        assert_eq!(at(b"\0\xff\xfe{\"{\"card\":7}"), Ok(Some(13..14)), "an id is any four bytes");
        for other in
            ["\0", "\0\0\0\0\x07", "\0\0\0\0{\"card\":7}", "\0\0\0\0\0\0{\"card\":7}", "\x01\0\0\0\x07{}"]
        {
            assert_eq!(at(other.as_bytes()), Err(NotJson), "{other:?}");
        }
    }

    #[test]
    fn depth_is_bounded() {
        let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
        assert_eq!(fields(&nested(DEPTH_MAX), &["$.a"]), Ok(vec![]));
        assert_eq!(fields(&nested(DEPTH_MAX + 1), &["$.a"]), Err(NotJson));
        assert_eq!(fields(&"[".repeat(10_000_000), &["$.a"]), Err(NotJson));
    }

    /// Generates texts that are JSON or almost JSON.
    fn text() -> impl Strategy<Value = String> {
        let number = prop_oneof![
            Just("0".to_owned()),
            Just("-0.0".to_owned()),
            Just("1e5".to_owned()),
            Just("-12.50E-7".to_owned()),
            any::<i64>().prop_map(|number| number.to_string()),
            "-?[0-9]{1,30}(\\.[0-9]{0,3})?([eE][+-]?[0-9]{0,2})?"
        ];
        let string = prop_oneof![
            "[a-c]{0,2}".prop_map(|text| format!("\"{text}\"")),
            any::<String>().prop_map(|text| Value::from(text).to_string()),
            Just(r#""\u0061""#.to_owned()),
            Just(r#""\uD800 \/\b\f""#.to_owned())
        ];
        let word = prop_oneof![Just("true".to_owned()), Just("false".to_owned()), Just("null".to_owned())];
        let leaf = prop_oneof![number, string, word];
        leaf.prop_recursive(5, 40, 5, |inner| {
            let blank = || "[ \t\r\n]{0,2}";
            let member =
                (prop_oneof!["\"[a-c]\"", Just(r#""\u0061""#.to_owned())], blank(), inner.clone(), blank())
                    .prop_map(|(name, before, value, after)| {
                        format!("{before}{name}{after}:{before}{value}")
                    });
            let many = |items: Vec<String>| items.join(",");
            prop_oneof![
                proptest::collection::vec(member, 0..5).prop_map(move |items| format!("{{{}}}", many(items))),
                proptest::collection::vec(inner, 0..5).prop_map(move |items| format!("[{}]", many(items))),
            ]
        })
    }

    /// Returns the expected fields at the end of this path, according to the parsed text.
    fn fields_of(value: &Value, path: &Path) -> Vec<Value> {
        let mut found = Vec::new();
        match path {
            Path::Steps(steps) => led_to(value, steps, &mut found),
            Path::Anywhere(name) => named(value, name, &mut found),
        }
        found
    }

    fn named(value: &Value, wanted: &str, found: &mut Vec<Value>) {
        match value {
            Value::Object(members) => members.iter().for_each(|(name, value)| {
                if name == wanted { found.push(value.clone()) } else { named(value, wanted, found) }
            }),
            Value::Array(elements) => elements.iter().for_each(|value| named(value, wanted, found)),
            _ => {}
        }
    }

    fn led_to(value: &Value, steps: &[Step], found: &mut Vec<Value>) {
        match (steps.split_first(), value) {
            (None, value) => found.push(value.clone()),
            (Some((Step::Member(name), rest)), Value::Object(members)) => {
                members.get(name).into_iter().for_each(|value| led_to(value, rest, found));
            }
            (Some((Step::Each, rest)), Value::Array(elements)) => {
                elements.iter().for_each(|value| led_to(value, rest, found));
            }
            _ => {}
        }
    }

    proptest! {
        #[test]
        fn valid_json_matches_a_parsers_verdict(
            text in text(), at in any::<prop::sample::Index>(), byte in any::<u8>(), how in 0..4,
        ) {
            let mut bytes = text.into_bytes();
            let at = at.index(bytes.len());
            match how {
                0 => bytes[at] = byte,
                1 => bytes.truncate(at),
                2 => bytes.insert(at, byte % 128),
                _ => {}
            }
            // `IgnoredAny` checks neither UTF-8 nor the range of numbers.
            let is_read = serde_json::from_slice::<serde::de::IgnoredAny>(&bytes).is_ok();
            let expected = std::str::from_utf8(&bytes).is_ok() && is_read;
            let found = find(&bytes, None, Some(&paths(&["$.a.b", "$[*]"])), |_| {});
            prop_assert_eq!(found.is_ok(), expected, "{:?}", String::from_utf8_lossy(&bytes));
        }

        #[test]
        fn found_fields_match_those_of_a_parser(
            text in text(), path in "\\$(\\.\\.[a-c]|(\\.[a-c]|\\[\\*\\]){1,3})",
        ) {
            let Ok(value) = serde_json::from_str::<Value>(&text) else { return Ok(()) };
            let path = Path::parse(&path).unwrap();
            let expected = fields_of(&value, &path);
            let mut found = Vec::new();
            let wanted = Paths::new(vec![path]);
            find(text.as_bytes(), None, Some(&wanted), |field| found.push(text[field].to_owned())).unwrap();
            let parsed: Vec<Value> = found.iter().map(|text| serde_json::from_str(text).unwrap()).collect();
            // For repeated names the parser keeps only the last member, whereas `find` reports each one.
            prop_assert!(expected.iter().all(|value| parsed.contains(value)), "{:?} of {:?}", parsed, expected);
            prop_assert!(!expected.is_empty() || parsed.is_empty() || repeats_names(&text));
        }
    }

    /// Returns true if an object in the text may repeat a member's name.
    fn repeats_names(text: &str) -> bool {
        ["a", "b", "c"].iter().any(|name| text.matches(&format!("\"{name}\"")).count() > 1)
            || text.contains("\\u0061")
    }
}
