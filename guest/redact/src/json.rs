//! Finds fields of a JSON text by their paths. The text is not parsed into values, so everything that is not
//! masked stays unchanged: numbers, escapes, blanks and the order of members.
//!
//! The text is read once, from front to back, without building a tree of its values: a value may be as large
//! as a module's memory allows, and its writer controls the content. The text must be valid JSON (RFC 8259)
//! with at most [`DEPTH_MAX`] levels. The prefix of a schema registry may precede it.

use std::ops::Range;

use crate::paths::{DEPTH_MAX, Paths, Way};

/// The first byte of the prefix that a schema registry's serializers write. It cannot begin a JSON text. Four
/// bytes with the schema's id follow it.
const SCHEMA_MAGIC: u8 = 0;
const SCHEMA_PREFIX_LEN: usize = 5;

/// The error for a text that is not JSON or is nested too deeply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NotJson;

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
    let on_field = |field: Range<usize>| {
        on_field(field.start.saturating_add(start)..field.end.saturating_add(start));
    };
    let mut scan =
        Scan { text, bytes: text.as_bytes(), at: 0, is_dropped: false, unescaped: String::new(), on_field };
    scan.value(here, 0)?;
    scan.blanks();
    if scan.at == text.len() { Ok(scan.is_dropped) } else { Err(NotJson) }
}

/// The paths that match the steps to the current value, for each kind of path.
#[derive(Clone, Copy)]
struct Here<'p> {
    dropped: Way<'p>,
    masked: Way<'p>,
}

impl<'p> Here<'p> {
    fn behind(self, step: impl Fn(Way<'p>) -> Way<'p>) -> Self {
        Self { dropped: step(self.dropped), masked: step(self.masked) }
    }
}

/// The state of the scanner.
struct Scan<'a, F> {
    text: &'a str,
    bytes: &'a [u8],
    at: usize,
    is_dropped: bool,
    /// A member's name with its escapes decoded. The buffer is shared by all members.
    unescaped: String,
    on_field: F,
}

impl<F: FnMut(Range<usize>)> Scan<'_, F> {
    fn value(&mut self, here: Here<'_>, depth: usize) -> Result<(), NotJson> {
        self.blanks();
        let start = self.at;
        self.is_dropped |= here.dropped.is_field();
        let is_masked = here.masked.is_field();
        let below = if is_masked { Here { masked: Way::default(), ..here } } else { here };
        match self.next()? {
            b'{' => self.object(below, depth)?,
            b'[' => self.array(below, depth)?,
            b'"' => drop(self.string()?),
            b't' => self.word(b"rue")?,
            b'f' => self.word(b"alse")?,
            b'n' => self.word(b"ull")?,
            b'-' => {
                let first = self.next()?;
                self.number(first)?;
            }
            first => self.number(first)?,
        }
        if is_masked {
            (self.on_field)(start..self.at);
        }
        Ok(())
    }

    fn object(&mut self, here: Here<'_>, depth: usize) -> Result<(), NotJson> {
        let inside = deeper(depth)?;
        self.blanks();
        if self.take(b'}') {
            return Ok(());
        }
        loop {
            self.blanks();
            self.expect(b'"')?;
            let start = self.at;
            let has_escapes = self.string()?;
            let name = self.text.get(start..self.at.saturating_sub(1)).unwrap_or_default();
            let below = if has_escapes {
                self.unescaped.clear();
                // A lone surrogate cannot occur in a path's name.
                let name = unescape(name, &mut self.unescaped).map_or("", |()| self.unescaped.as_str());
                here.behind(|way| way.member(name))
            } else {
                here.behind(|way| way.member(name))
            };
            self.blanks();
            self.expect(b':')?;
            self.value(below, inside)?;
            self.blanks();
            match self.next()? {
                b',' => {}
                b'}' => return Ok(()),
                _ => return Err(NotJson),
            }
        }
    }

    fn array(&mut self, here: Here<'_>, depth: usize) -> Result<(), NotJson> {
        let inside = deeper(depth)?;
        let below = here.behind(Way::element);
        self.blanks();
        if self.take(b']') {
            return Ok(());
        }
        loop {
            self.value(below, inside)?;
            self.blanks();
            match self.next()? {
                b',' => {}
                b']' => return Ok(()),
                _ => return Err(NotJson),
            }
        }
    }

    /// Reads the rest of a string after its first quote. Returns true if it contains escapes.
    fn string(&mut self) -> Result<bool, NotJson> {
        let mut has_escapes = false;
        loop {
            let rest = self.bytes.get(self.at..).unwrap_or_default();
            let plain = rest.iter().take_while(|byte| **byte > 0x1F && !matches!(byte, b'"' | b'\\')).count();
            self.at = self.at.saturating_add(plain);
            match self.next()? {
                b'"' => return Ok(has_escapes),
                b'\\' => self.escape()?,
                _ => return Err(NotJson),
            }
            has_escapes = true;
        }
    }

    /// Reads the rest of an escape after its backslash.
    fn escape(&mut self) -> Result<(), NotJson> {
        match self.next()? {
            b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't' => Ok(()),
            b'u' => {
                (0..4).try_for_each(|_| if self.next()?.is_ascii_hexdigit() { Ok(()) } else { Err(NotJson) })
            }
            _ => Err(NotJson),
        }
    }

    /// Reads the rest of a number. `first` must be its first digit.
    fn number(&mut self, first: u8) -> Result<(), NotJson> {
        match first {
            b'0' => {}
            b'1'..=b'9' => self.digits(),
            _ => return Err(NotJson),
        }
        if matches!(self.peek(), Some(b'.' | b'e' | b'E')) { self.fraction() } else { Ok(()) }
    }

    /// Reads the optional parts after a number's integer digits: fraction and exponent.
    fn fraction(&mut self) -> Result<(), NotJson> {
        if self.take(b'.') {
            self.some_digits()?;
        }
        if self.take(b'e') || self.take(b'E') {
            let _sign = self.take(b'+') || self.take(b'-');
            self.some_digits()?;
        }
        Ok(())
    }

    fn some_digits(&mut self) -> Result<(), NotJson> {
        let start = self.at;
        self.digits();
        if self.at > start { Ok(()) } else { Err(NotJson) }
    }

    fn digits(&mut self) {
        while self.peek().is_some_and(|byte| byte.is_ascii_digit()) {
            self.at = self.at.saturating_add(1);
        }
    }

    fn word(&mut self, rest: &[u8]) -> Result<(), NotJson> {
        rest.iter().try_for_each(|byte| self.expect(*byte))
    }

    fn blanks(&mut self) {
        while matches!(self.peek(), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.at = self.at.saturating_add(1);
        }
    }

    fn peek(&self) -> Option<u8> {
        self.bytes.get(self.at).copied()
    }

    fn next(&mut self) -> Result<u8, NotJson> {
        let byte = self.peek().ok_or(NotJson)?;
        self.at = self.at.saturating_add(1);
        Ok(byte)
    }

    fn take(&mut self, wanted: u8) -> bool {
        let is_there = self.peek() == Some(wanted);
        self.at = self.at.saturating_add(usize::from(is_there));
        is_there
    }

    fn expect(&mut self, wanted: u8) -> Result<(), NotJson> {
        if self.take(wanted) { Ok(()) } else { Err(NotJson) }
    }
}

fn deeper(depth: usize) -> Result<usize, NotJson> {
    depth.checked_add(1).filter(|depth| *depth <= DEPTH_MAX).ok_or(NotJson)
}

/// Decodes the escapes of a quoted text and appends the result to `name`. `None` if the text contains a lone
/// surrogate, which is not a character.
fn unescape(quoted: &str, name: &mut String) -> Option<()> {
    let mut rest = quoted;
    while let Some((plain, escape)) = rest.split_once('\\') {
        name.push_str(plain);
        let mut chars = escape.chars();
        let char = match chars.next()? {
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'u' => {
                let first = unit(&mut chars)?;
                let second = if is_high(first) {
                    chars = chars.as_str().strip_prefix("\\u")?.chars();
                    Some(unit(&mut chars)?)
                } else {
                    None
                };
                char::decode_utf16([first].into_iter().chain(second)).next()?.ok()?
            }
            other => other,
        };
        name.push(char);
        rest = chars.as_str();
    }
    name.push_str(rest);
    Some(())
}

/// Returns true if a UTF-16 unit is the first half of a surrogate pair.
fn is_high(unit: u16) -> bool {
    (0xD800..0xDC00).contains(&unit)
}

/// Parses a UTF-16 unit from four hexadecimal digits.
fn unit(chars: &mut std::str::Chars<'_>) -> Option<u16> {
    let digits = chars.by_ref().take(4).filter_map(|digit| digit.to_digit(16));
    u16::try_from(digits.fold(0, |unit, digit| unit << 4 | digit)).ok()
}

#[cfg(test)]
#[expect(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "tests")]
mod tests {
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;
    use crate::paths::{Path, Step};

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
