//! Sizes, times and fractions. In the configuration file, each of them can be a number or a text.

use std::num::NonZeroU64;
use std::str::FromStr;
use std::time::Duration;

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

/// A time in milliseconds, such as `500`, `30s`, `1.5h` or `1h30m`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "toml::Value")]
pub(crate) struct Millis(u64);

/// A part of a whole, such as `0.01` or `1%`.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize)]
#[serde(try_from = "toml::Value")]
pub(crate) struct Fraction(pub(crate) f64);

impl Size {
    pub(crate) fn get(self) -> usize {
        self.0
    }
}

impl Millis {
    pub(crate) fn get(self) -> u64 {
        self.0
    }

    pub(crate) fn duration(self) -> Duration {
        Duration::from_millis(self.0)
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
    let (whole, decimals) = number.split_once('.').filter(|_| power > 0).unwrap_or((&number, ""));
    let scaled = format!("{whole}{decimals}").parse::<u128>().ok()?.checked_mul(base.pow(power))?;
    let bytes = u64::try_from(scaled / 10_u128.checked_pow(u32::try_from(decimals.len()).ok()?)?).ok()?;
    if unit.ends_with('b') && unit != lower {
        print_message(&format!("note: {text} is read as {bytes} bytes, not as bits"));
    }
    Some(bytes)
}

impl FromStr for Millis {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // For the library, `M` means months.
        let time = || humantime::parse_duration(&text.trim().to_lowercase()).ok();
        let whole = |time: Duration| {
            u64::try_from(time.as_millis()).ok().filter(|ms| Duration::from_millis(*ms) == time)
        };
        let ms = text.trim().replace('_', "").parse().ok().or_else(|| time().and_then(whole));
        ms.map(Self).ok_or_else(|| {
            format!("expected a number of milliseconds, or a time such as 500ms, 30s, 5m, 1.5h or 7d, not `{text}`")
        })
    }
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

/// Parses values of the configuration file like those of flags.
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
    fn times_have_units() {
        for (text, expected) in [
            ("0", 0),
            ("250", 250),
            ("250ms", 250),
            ("30 s", 30_000),
            ("5M", 300_000),
            ("1.5h", 5_400_000),
            ("1m30s", 90_000),
        ] {
            assert_eq!(text.parse(), Ok(Millis(expected)), "{text}");
        }
        for text in ["", "-1", "1.5", "1,5s", "1us", "soon", "1MB", "99999999999999999999d"] {
            assert!(text.parse::<Millis>().is_err_and(|error| error.contains("such as 500ms")), "{text}");
        }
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
