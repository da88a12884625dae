//! Durations and points in time.

use std::str::FromStr;
use std::time::Duration;

use serde::Deserialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::units::scaled;

const MILLISECOND: u128 = 1_000_000;
const SECOND: u128 = 1_000 * MILLISECOND;
const DAY: u128 = 86_400 * SECOND;

/// A time in milliseconds, such as `500`, `30s`, `1.5h` or `1h30m`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "toml::Value")]
pub(crate) struct Millis(u64);

/// A time that is often shorter than a millisecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct RecordTime(pub(crate) Duration);

impl Millis {
    pub(crate) fn get(self) -> u64 {
        self.0
    }

    pub(crate) fn duration(self) -> Duration {
        Duration::from_millis(self.0)
    }
}

impl FromStr for Millis {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let with_units = || {
            let whole = nanoseconds(text).filter(|nanos| nanos.is_multiple_of(MILLISECOND))?;
            u64::try_from(whole / MILLISECOND).ok()
        };
        let ms = text.trim().replace('_', "").parse().ok().or_else(with_units);
        ms.map(Self).ok_or_else(|| {
            format!("expected a number of milliseconds, or a time such as 500ms, 30s, 5m, 1.5h or 7d, not `{text}`")
        })
    }
}

impl FromStr for RecordTime {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let nanos = nanoseconds(text).filter(|nanos| (1..=SECOND).contains(nanos));
        let time = nanos.map(Duration::from_nanos_u128);
        time.map(Self).ok_or("expected a time with a unit from 1ns to 1s, such as 500us or 5ms")
    }
}

impl TryFrom<String> for RecordTime {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

/// Adds up numbers with units. Released options accept texts such as `1.5d` and `30s 1m`, which the parser of jiff refuses.
fn nanoseconds(text: &str) -> Option<u128> {
    let text = text.to_lowercase().replace(char::is_whitespace, "");
    let mut rest = text.as_str();
    let mut sum = 0_u128;
    loop {
        let (number, after) = rest.split_at(rest.find(char::is_alphabetic)?);
        rest = after.trim_start_matches(char::is_alphabetic);
        let unit = nanoseconds_in(after.strip_suffix(rest)?)?;
        sum = sum.checked_add(scaled(number, unit)?)?;
        if rest.is_empty() {
            return Some(sum);
        }
    }
}

fn nanoseconds_in(unit: &str) -> Option<u128> {
    Some(match unit {
        "ns" | "nsec" | "nanos" => 1,
        // The micro sign and the Greek letter look alike.
        "us" | "µs" | "μs" | "usec" | "µsec" | "μsec" => 1_000,
        "ms" | "msec" | "millis" => MILLISECOND,
        "s" | "sec" | "secs" | "second" | "seconds" => SECOND,
        "m" | "min" | "mins" | "minute" | "minutes" => 60 * SECOND,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3_600 * SECOND,
        "d" | "day" | "days" => DAY,
        "w" | "wk" | "wks" | "week" | "weeks" => 7 * DAY,
        "month" | "months" => 3_044 * DAY / 100,
        "y" | "yr" | "yrs" | "year" | "years" => 36_525 * DAY / 100,
        _ => return None,
    })
}

/// Returns the milliseconds since 1970, from their number or from a date.
pub(crate) fn timestamp(text: &str) -> Result<i64, &'static str> {
    let ms = text.parse().ok().or_else(|| timestamp_of_date(text)).filter(|ms| *ms >= 0);
    ms.ok_or("expected milliseconds since 1970, or a time in UTC like 2026-01-31T12:00:00Z")
}

fn timestamp_of_date(text: &str) -> Option<i64> {
    // Released versions also accept a leap second in any minute, and a dot without decimals.
    let (minute, rest) = text.split_at_checked("2026-01-31T12:00".len())?;
    let rest = rest.strip_prefix(":60").map_or_else(|| rest.to_owned(), |rest| format!(":59{rest}"));
    let rest = rest.replace(".Z", "Z").replace(".+", "+");
    let date = OffsetDateTime::parse(&format!("{minute}{rest}"), &Rfc3339).ok()?;
    i64::try_from(date.unix_timestamp_nanos().div_euclid(MILLISECOND.cast_signed())).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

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
            ("30 seconds 1 minute", 90_000),
            ("1 000 millis", 1_000),
            ("500us 500µs", 1),
            ("1.5d", 129_600_000),
            ("2wks", 1_209_600_000),
            ("1month", 2_630_016_000),
            ("1y", 31_557_600_000),
        ] {
            assert_eq!(text.parse(), Ok(Millis(expected)), "{text}");
        }
        let too_long = ["99999999999999999999d", "18446744073709551615s1000ms"];
        for text in ["", "-1", "1.5", "1,5s", "1us", "1m30", "s", "soon", "1MB"].into_iter().chain(too_long) {
            assert!(text.parse::<Millis>().is_err_and(|error| error.contains("such as 500ms")), "{text}");
        }
    }

    #[test]
    fn the_time_for_a_record_has_a_unit_and_at_most_a_second() {
        for (text, nanos) in [("1ns", 1), (" 500 µs", 500_000), ("0.5μs", 500), ("1s", 1_000_000_000)] {
            assert_eq!(text.parse(), Ok(RecordTime(Duration::from_nanos(nanos))), "{text}");
        }
        for text in ["5", "0", "0ms", "1s1ns", "18446744073709551615s1000ms"] {
            assert!(text.parse::<RecordTime>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_timestamp_is_a_number_or_a_date_with_its_zone() {
        for (text, expected) in [
            ("0", 0),
            ("2023-11-14T22:13:20Z", 1_700_000_000_000),
            ("2023-11-14T22:13:20.Z", 1_700_000_000_000),
            ("2023-11-14T22:13:20.5009999999999+00:00", 1_700_000_000_500),
            ("2023-11-14T23:13:20+01:00", 1_700_000_000_000),
            ("2023-11-14T22:13:60Z", 1_700_000_039_000),
            ("9999-12-31T23:59:59Z", 253_402_300_799_000),
        ] {
            assert_eq!(timestamp(text), Ok(expected), "{text}");
        }
        for text in ["", "-1", "2023-11-14T22:13:20", "2023-02-30T00:00:00Z", "1969-12-31T23:59:59.9999Z"] {
            assert!(timestamp(text).is_err(), "{text}");
        }
    }
}
