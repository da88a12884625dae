//! The values of options from flags, the environment and the configuration file, and the errors for invalid ones.

pub(super) mod address;
pub(super) mod path;
mod times;
mod units;

use std::time::Duration;

use regex::Regex;
use serde::{Deserialize, Deserializer};
use verbatim_mirror::rename::Renames;

pub(super) use self::times::{Millis, RecordTime, timestamp};
pub(super) use self::units::{Fraction, Rate, Size};
use super::Usage;

/// Parses values of the configuration file like those of flags. Each of them can be a number or a text.
macro_rules! from_toml {
    ($($kind:ty),*) => {$(
        impl TryFrom<toml::Value> for $kind {
            type Error = String;

            fn try_from(value: toml::Value) -> Result<Self, String> {
                value.as_str().map_or_else(|| value.to_string().parse(), str::parse)
            }
        }
    )*};
}

from_toml!(Size, Rate, Millis, Fraction);

/// Returns the error for an invalid value. The place is a command or a table of the configuration file.
pub(super) fn wrong(place: &str, field: &str, value: &str, expected: &str) -> Usage {
    Usage(format!("{place}: {field} must be {expected}, {field}=`{value}`"))
}

/// Returns the error for a missing value.
pub(super) fn missing(place: &str, field: &str, what: &str) -> Usage {
    Usage(format!("{place}: {field} is required: {what}"))
}

/// Checks a time in milliseconds that must not be 0.
pub(super) fn at_least_1(place: &str, field: &str, ms: u64) -> Result<Duration, Usage> {
    match ms {
        0 => Err(wrong(place, field, "0", "1 or more")),
        ms => Ok(Duration::from_millis(ms)),
    }
}

/// Reads an option that can be repeated from the configuration file: a list, or a text with one value in each line.
pub(super) fn texts<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a text or a list of texts")]
    enum Texts {
        Lines(String),
        List(Vec<String>),
    }
    Ok(match Texts::deserialize(deserializer)? {
        Texts::Lines(text) if text.contains('\n') => {
            text.lines().map(str::trim).filter(|line| !line.is_empty()).map(ToOwned::to_owned).collect()
        }
        Texts::Lines(text) => vec![text],
        Texts::List(texts) => texts,
    })
}

/// Reads an option with commas from the configuration file, where it can also be a list.
pub(super) fn joined<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(Some(texts(deserializer)?.join(",")))
}

/// Parses KEY=VALUE. Everything after the first equals sign is the value.
pub(super) fn key_value(text: &str) -> Option<(&str, &str)> {
    // Files on Windows begin with a byte order mark, and their lines end with a carriage return.
    let (key, value) = text.trim_start_matches('\u{feff}').trim_end_matches('\r').split_once('=')?;
    Some((key.trim(), if key.ends_with(' ') { value.trim_start() } else { value }))
}

/// Parses a config of a topic, as the value of a flag.
pub(super) fn property(text: &str) -> Result<(String, String), &'static str> {
    let found = key_value(text).filter(|(key, _)| !key.is_empty());
    found.map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("expected KEY=VALUE")
}

/// Parses rules for renaming copies.
pub(super) fn renames(place: &str, rules: &[String]) -> Result<Renames, Usage> {
    let mut renames = Renames::default();
    for rule in rules {
        renames.add(rule).map_err(|expected| wrong(place, "rename", rule, &expected.to_string()))?;
    }
    Ok(renames)
}

/// Parses regular expressions; each text can contain several, separated by commas.
pub(super) fn patterns(place: &str, field: &str, texts: &[String]) -> Result<Vec<Regex>, Usage> {
    let one = |text: &str| {
        Regex::new(text).map_err(|error| {
            let why = error.to_string();
            let why = why.lines().last().unwrap_or_default().trim_start_matches("error: ");
            wrong(place, field, text, &format!("a regular expression such as `orders.*` ({why})"))
        })
    };
    texts.iter().flat_map(|text| split(text)).map(one).collect()
}

/// Splits a text at commas, except those inside `{2,3}` or `[,]` and escaped ones.
fn split(text: &str) -> impl Iterator<Item = &str> {
    let mut nested = false;
    let mut escaped = false;
    let at_comma = move |char: char| {
        if std::mem::take(&mut escaped) {
            return false;
        }
        match char {
            '\\' => escaped = true,
            '{' | '[' => nested = true,
            '}' | ']' => nested = false,
            _ => {}
        }
        char == ',' && !nested
    };
    text.split(at_comma).map(str::trim).filter(|pattern| !pattern.is_empty())
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
pub(super) mod tests {
    use serde::de::DeserializeOwned;

    use super::*;

    /// Parses options as from a table of the configuration file.
    pub(in super::super) fn parsed<T: DeserializeOwned>(table: &str) -> T {
        toml::from_str(table).unwrap()
    }

    /// Checks that each table is refused with an error that begins with `place` and contains the given text, and that
    /// an unknown option is reported by name.
    pub(in super::super) fn assert_refused<T: DeserializeOwned, S>(
        place: &str,
        rows: &[(&str, &str)],
        made: impl Fn(T) -> Result<S, Usage>,
    ) {
        for (table, expected) in rows {
            let error = made(parsed(table)).err().unwrap().to_string();
            assert!(error.starts_with(place) && error.contains(expected), "{table}: {error}");
        }
        let error = toml::from_str::<T>("sauce = 's:1'").err().unwrap();
        assert!(error.to_string().contains("sauce"), "{error}");
    }

    #[test]
    fn patterns_keep_their_own_commas() {
        let texts = ["a{1,2},b[,x]".to_owned(), r"c\,d, , e|f".to_owned()];
        let all = patterns("mirror", "topics", &texts).unwrap();
        let all: Vec<&str> = all.iter().map(Regex::as_str).collect();
        assert_eq!(all, ["a{1,2}", "b[,x]", r"c\,d", "e|f"]);
    }
}
