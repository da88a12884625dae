//! Sizes and fractions.

use std::num::NonZeroU64;
use std::str::FromStr;

use serde::Deserialize;

use super::super::terminal::print_message;

/// A number of bytes, such as `500000`, `500kB`, `1.5GB` or `16MiB`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "toml::Value")]
pub(crate) struct Size(usize);

/// A size above 0 per second, which may end with `/s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "toml::Value")]
pub(crate) struct Rate(pub(crate) NonZeroU64);

/// A part of a whole, such as `0.01` or `1%`.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize)]
#[serde(try_from = "toml::Value")]
pub(crate) struct Fraction(pub(crate) f64);

impl Size {
    pub(crate) fn get(self) -> usize {
        self.0
    }
}

impl FromStr for Size {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let size = bytes(text).and_then(|bytes| usize::try_from(bytes).ok());
        size.map(Self).ok_or_else(|| not_bytes(text, ""))
    }
}

impl FromStr for Rate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let rate = bytes(text.trim().strip_suffix("/s").unwrap_or(text)).and_then(NonZeroU64::new);
        rate.map(Self).ok_or_else(|| not_bytes(text, " above 0"))
    }
}

fn not_bytes(text: &str, range: &str) -> String {
    format!("expected a number of bytes{range} such as 500000, 500kB, 1.5GB or 16MiB, not `{text}`")
}

fn bytes(text: &str) -> Option<u64> {
    let text = text.trim().trim_start_matches('+');
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let lower = unit.to_ascii_lowercase();
    let prefix = ["bytes", "byte", "b"].into_iter().find_map(|end| lower.strip_suffix(end)).unwrap_or(&lower);
    let (letter, base) = prefix
        .strip_suffix('i')
        .filter(|letter| !letter.is_empty())
        .map_or((prefix, 1_000_u128), |letter| (letter, 1_024));
    let (power, _) = (0..).zip(["", "k", "m", "g", "t"]).find(|(_, known)| *known == letter)?;
    let number = number.trim_end().replace('_', "");
    // Without a unit, a dot probably separates thousands.
    if power == 0 && number.contains('.') {
        return None;
    }
    let bytes = u64::try_from(scaled(&number, base.pow(power))?).ok()?;
    if unit.ends_with('b') && unit != lower {
        print_message(&format!("note: {text} is read as {bytes} bytes, not as bits"));
    }
    Some(bytes)
}

/// Multiplies a decimal number such as `1.5`, and rounds down.
pub(super) fn scaled(number: &str, factor: u128) -> Option<u128> {
    let (whole, decimals) = number.split_once('.').unwrap_or((number, ""));
    let product = format!("{whole}{decimals}").parse::<u128>().ok()?.checked_mul(factor)?;
    Some(product / 10_u128.checked_pow(u32::try_from(decimals.len()).ok()?)?)
}

impl FromStr for Fraction {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (number, whole) = text.trim().strip_suffix('%').map_or((text, 1.0), |percent| (percent, 100.0));
        let number = number.trim().parse::<f64>();
        number
            .map(|number| Self(number / whole))
            .map_err(|_| format!("expected a fraction such as 0.01 or 1%, not `{text}`"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_units() {
        for (text, expected) in [
            ("0", 0),
            ("1_000", 1_000),
            (" 500 kB", 500_000),
            ("20M", 20_000_000),
            ("1.5GB", 1_500_000_000),
            ("10Mb", 10_000_000),
            ("1gib", 1 << 30),
            ("0.5Mi", 1 << 19),
            ("7 bytes", 7),
        ] {
            assert_eq!(text.parse(), Ok(Size(expected)), "{text}");
        }
        for text in
            ["", "-1", "MB", "1.000", "1,5GB", "1e6", "1i", "10Mbit", "10Mbps", "1MB/s", "99999999999999GB"]
        {
            assert!(
                text.parse::<Size>().is_err_and(|error| error.contains("such as 500000, 500kB")),
                "{text}"
            );
        }
        assert_eq!("2kB/s".parse::<Rate>().map(|rate| rate.0.get()), Ok(2_000));
        assert!("0".parse::<Rate>().is_err_and(|error| error.contains("above 0")));
    }

    #[test]
    fn fractions_can_be_percentages() {
        for text in ["0.01", "1%", " 1 % "] {
            assert_eq!(text.parse(), Ok(Fraction(0.01)), "{text}");
        }
        assert_eq!(Fraction::try_from(toml::Value::Integer(1)), Ok(Fraction(1.0)));
        assert!("0,5".parse::<Fraction>().is_err_and(|error| error.contains("such as 0.01")));
    }
}
