//! The syntax of properties files: that of `java.util.Properties`, and literal values for the properties of librdkafka.
//!
//! No library is used, because those for Java's syntax do not return a value as it was written.

use std::iter::Peekable;
use std::path::Path;

use verbatim_protocol::files::read_text;

use super::names::{self, JAAS};
use super::{PropertyError, jaas};

/// The characters that Java treats as white space in a line.
const BLANKS: [char; 3] = [' ', '\t', '\u{c}'];

/// Parts of the names of the options that choose a client's identity, or whom it trusts.
const DECISIVE: [&str; 11] = [
    "aws",
    "client",
    "extension_",
    "keytab",
    "password",
    "principal",
    "scope",
    "ssl.",
    "ticket",
    "token",
    "username",
];

/// Names with their values.
type Pairs = Vec<(String, String)>;

/// A property as it was written.
struct Entry<'a> {
    /// The number of its first line.
    line: usize,
    name: String,
    /// The value with its escapes, and with the lines that continue it.
    escaped: String,
    /// The part of the value that is in the first line.
    first: &'a str,
}

/// The properties of a file in two readings.
pub(super) struct Readings {
    /// By the rules of the client that has each property.
    pub(super) own: Pairs,
    /// By Java's rules; empty if these refuse the file.
    pub(super) of_java: Pairs,
}

/// Reads a file of a client or a broker.
pub(super) fn read(file: &Path) -> Result<Readings, PropertyError> {
    read_with(file, |text| Ok(Readings { own: parse(text)?, of_java: parse_java(text).unwrap_or_default() }))
}

/// Reads a file by Java's rules only, like Kafka's `FileConfigProvider`.
pub(super) fn read_java(file: &Path) -> Result<Pairs, PropertyError> {
    read_with(file, parse_java)
}

fn parse_java(text: &str) -> Result<Pairs, String> {
    entries(text, false)?.iter().map(Entry::of_java).collect()
}

fn read_with<T>(file: &Path, parse: fn(&str) -> Result<T, String>) -> Result<T, PropertyError> {
    let read = read_text(file).map_err(|error| error.to_string()).and_then(|text| parse(&text));
    read.map_err(|problem| PropertyError::file("the file of properties", file, problem))
}

/// Returns the properties of a text. Errors contain no values.
fn parse(text: &str) -> Result<Pairs, String> {
    let entries = entries(text, true)?;
    check_continuation(&entries)?;
    let has = |is_kind: fn(&str) -> bool| entries.iter().any(|entry| is_kind(&entry.name));
    let is_of_librdkafka = has(names::is_of_librdkafka) && !has(names::is_of_java);
    let property = |entry: &Entry<'_>| {
        let name = &entry.name;
        match names::is_of_librdkafka(name) || is_of_librdkafka && names::is_of_both(name) {
            true => entry.of_librdkafka(),
            false => entry.of_java(),
        }
    };
    entries.iter().map(property).collect()
}

fn entries(text: &str, knows_librdkafka: bool) -> Result<Vec<Entry<'_>>, String> {
    let lines = text.split('\n').flat_map(|line| line.strip_suffix('\r').unwrap_or(line).split('\r'));
    // Files that were concatenated have several byte order marks.
    let lines = lines.map(|line| line.trim_start_matches('\u{feff}').trim_start_matches(BLANKS));
    let mut lines = (1..).zip(lines).peekable();
    let mut entries = Vec::new();
    while let Some((line, text)) = lines.next() {
        if is_ignored(text) {
            continue;
        }
        let (name, first) = split(text);
        // A password of librdkafka may end with a backslash.
        let is_literal = knows_librdkafka
            && (names::is_of_librdkafka(name) || names::is_of_both(name))
            && lines.peek().is_none_or(|(_, next)| is_ignored(next) || begins_property(next));
        let whole = if is_literal { text.to_owned() } else { continued(text, &mut lines) };
        let (name, escaped) = split(&whole);
        let name = unescape(name).ok_or_else(|| malformed(line))?;
        entries.push(Entry { line, name, escaped: escaped.to_owned(), first });
    }
    Ok(entries)
}

fn is_ignored(line: &str) -> bool {
    line.is_empty() || line.starts_with(['#', '!'])
}

/// Returns true if a line begins with a name in Kafka's style.
fn begins_property(line: &str) -> bool {
    let is_usual = |char: char| char.is_ascii_lowercase() || char.is_ascii_digit() || "._".contains(char);
    line.split_once('=').is_some_and(|(name, value)| {
        name.trim_end().chars().all(is_usual) && (name.contains('.') || !value.trim_matches('=').is_empty())
    })
}

/// Joins a line with the next ones as long as they end with an odd number of backslashes.
fn continued<'a>(mut line: &'a str, lines: &mut Peekable<impl Iterator<Item = (usize, &'a str)>>) -> String {
    let mut whole = line.to_owned();
    while line.chars().rev().take_while(|char| *char == '\\').count() % 2 == 1 {
        whole.pop();
        line = lines.next().map_or("", |(_, next)| next);
        whole.push_str(line);
    }
    whole
}

/// Splits a line into the name and the value.
fn split(line: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let end = line.find(|char| {
        let ends = !is_escaped && (char == '=' || char == ':' || BLANKS.contains(&char));
        is_escaped = !is_escaped && char == '\\';
        ends
    });
    let (name, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(BLANKS);
    (name, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(BLANKS))
}

/// Replaces Java's escape sequences. Returns `None` if one is malformed.
fn unescape(text: &str) -> Option<String> {
    let mut units = Vec::new();
    let mut chars = text.chars();
    while let Some(mut char) = chars.next() {
        if char == '\\' {
            char = match chars.next() {
                None => break,
                Some('t') => '\t',
                Some('n') => '\n',
                Some('f') => '\u{c}',
                Some('r') => '\r',
                Some('u') => {
                    let unit = (0..4).try_fold(0, |unit, _| Some(unit * 16 + chars.next()?.to_digit(16)?))?;
                    units.push(u16::try_from(unit).ok()?);
                    continue;
                }
                Some(other) => other,
            };
        }
        units.extend_from_slice(char.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}

fn malformed(line: usize) -> String {
    format!("line {line} has a malformed \\u sequence; write a backslash as \\\\")
}

/// Checks for options of a login module in lines that do not continue its value. It would be used without them, which is only
/// a warning unless they are [`DECISIVE`].
fn check_continuation(entries: &[Entry<'_>]) -> Result<(), String> {
    // The options look like properties without a dot in their names.
    let mut groups = entries.chunk_by(|_, next| !next.name.contains('.'));
    let broken = groups.find_map(|group| {
        let (entry, options) = group.split_first().filter(|(entry, _)| entry.name.ends_with(JAAS))?;
        let ends = |option: &Entry<'_>| option.name == ";" || option.escaped.trim_end().ends_with(';');
        let is_open = || !jaas::is_terminated(&unescape(&entry.escaped).unwrap_or_default());
        options
            .first()
            .filter(|_| options.iter().any(ends) && is_open())
            .map(|next| (entry, next.line, options))
    });
    let Some((entry, next, options)) = broken else { return Ok(()) };
    let remedy = match entry.escaped.trim_end().ends_with('\\') {
        true => "remove the space after the backslash",
        false => "add a backslash",
    };
    let mistake = format!(
        "{} in line {} is not terminated by a semicolon, and line {next} does not continue it: {remedy} at the end of the \
         previous line",
        entry.name, entry.line
    );
    let mut lines = options.iter().map(|option| format!("{} {}", option.name, option.escaped).to_lowercase());
    if lines.any(|line| DECISIVE.iter().any(|part| line.contains(part))) {
        return Err(mistake);
    }
    tracing::warn!("options of a login module have no effect, because {mistake}");
    Ok(())
}

impl Entry<'_> {
    fn of_java(&self) -> Result<(String, String), String> {
        Ok((self.name.clone(), unescape(&self.escaped).ok_or_else(|| malformed(self.line))?))
    }

    /// Returns the value as it was written, without white space at its end, like kcat. Earlier releases applied Java's rules to all
    /// properties, so these still apply to a value that was evidently written for them.
    fn of_librdkafka(&self) -> Result<(String, String), String> {
        let name = &self.name;
        let literal = self.first.trim_end_matches(BLANKS);
        // PEM has no backslashes of its own.
        if self.escaped != self.first || name.ends_with(".pem") {
            return self.of_java();
        }
        let escaped = match literal.ends_with('\\') && !has_only_needed_escapes(literal) {
            true => self.first,
            false => literal,
        };
        match unescape(escaped).filter(|value| value != escaped && has_only_needed_escapes(escaped)) {
            None => Ok((name.clone(), literal.to_owned())),
            Some(value) => {
                tracing::warn!(
                    property = name,
                    "backslashes are read as Java's escapes, although librdkafka would keep them: if they are part of the \
                     value, double each of them"
                );
                Ok((name.clone(), value))
            }
        }
    }
}

/// Returns true if each backslash begins a sequence that Java writes for a printable character.
fn has_only_needed_escapes(text: &str) -> bool {
    let mut chars = text.chars();
    while chars.any(|char| char == '\\') {
        if !chars.next().is_some_and(|char| "\\:=#! u".contains(char)) {
            return false;
        }
    }
    true
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::parse;

    fn assert_parsed(text: &str, expected: &[(&str, &str)]) {
        let found = parse(text).unwrap();
        let found: Vec<_> = found.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(found, expected, "{text}");
    }

    #[test]
    fn javas_names_follow_javas_rules() {
        assert_parsed(" a = 1 \r\nb:2\rc 3\n\u{feff}d", &[("a", "1 "), ("b", "2"), ("c", "3"), ("d", "")]);
        assert_parsed("# C:\\users \\\na==\\t\\b#\\ud83d\\ude00", &[("a", "=\tb#\u{1f600}")]);
        assert_parsed("a\\=b=1\\\r\n  #2\\\\\nc=3\\", &[("a=b", "1#2\\"), ("c", "3")]);
        assert_parsed("ssl.key.password=a\\b", &[("ssl.key.password", "ab")]);
        let error = parse("\na=C:\\users").unwrap_err();
        assert!(error.starts_with("line 2 ") && !error.contains("users"), "{error}");
    }

    #[test]
    fn librdkafkas_values_are_literal_unless_they_were_written_for_java() {
        for (written, value) in [
            (r"a\b#c=d  ", r"a\b#c=d"),
            (r"a\tb\users", r"a\tb\users"),
            (r"a\users", r"a\users"),
            (r"a\\b\c", r"a\\b\c"),
            (r"a\", r"a\"),
            (r"a\\b\=\u00e9 ", "a\\b=\u{e9}"),
            (r"a\ ", "a "),
            ("a\\\n  b", "ab"),
        ] {
            let text = format!("sasl.password={written}\ngroup.id=g");
            assert_parsed(&text, &[("sasl.password", value), ("group.id", "g")]);
        }
        assert_parsed("ssl.ca.pem=a\\nb", &[("ssl.ca.pem", "a\nb")]);
        let shared = "ssl.key.location=k\nssl.key.password=a\\b";
        assert_parsed(shared, &[("ssl.key.location", "k"), ("ssl.key.password", "a\\b")]);
    }

    #[test]
    fn a_login_module_that_is_not_continued_is_named() {
        for (rest, remedy) in [
            (" \\ \n username=\"a\" password=\"geheim\";", "remove the space"),
            (" \\\n username=\"a\"\n password=\"geheim\";", "add a backslash"),
            ("\n useKeyTab=true\n;", "add a backslash"),
        ] {
            let error = parse(&format!("sasl.jaas.config=Module required{rest}\na.b=c")).unwrap_err();
            assert!(error.starts_with("sasl.jaas.config in line 1 ") && error.contains(remedy), "{error}");
            assert!(!error.contains("geheim"), "{error}");
        }
        parse("sasl.jaas.config=Module required a=b\nacks=all\na.b=c;").unwrap();
    }
}
