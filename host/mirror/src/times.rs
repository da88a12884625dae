//! Formats times for messages.

use std::fmt::Display;
use std::time::{Duration, SystemTime};

use time::format_description::well_known::Rfc3339;
use time::{SignedDuration, UtcDateTime};

/// Formats a point in time like `2026-01-31T12:00:00Z`.
pub(crate) fn timestamp(at: SystemTime) -> String {
    UtcDateTime::from(at).truncate_to_second().format(&Rfc3339).unwrap_or_default()
}

/// Formats a duration like `1h30m`.
pub(crate) fn exact(time: Duration) -> impl Display {
    SignedDuration::try_from(time).unwrap_or(SignedDuration::MAX)
}

/// Formats an estimate without false precision.
pub(crate) fn rounded(time: Duration) -> impl Display {
    let seconds = time.as_secs().saturating_add(1);
    let unit = [3_600, 60, 1].into_iter().find(|unit| seconds / 10 >= *unit).unwrap_or(1);
    exact(Duration::from_secs(seconds - seconds % unit))
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn times_are_shown_without_false_precision() {
        assert_eq!(timestamp(UNIX_EPOCH + Duration::from_millis(1_700_000_000_500)), "2023-11-14T22:13:20Z");
        assert_eq!(exact(Duration::from_millis(1_500)).to_string(), "1s500ms");
        for (seconds, expected) in [(0, "1s"), (89, "1m30s"), (5_430, "1h30m"), (95_000, "1d2h")] {
            assert_eq!(rounded(Duration::from_secs(seconds)).to_string(), expected);
        }
        assert!(rounded(Duration::MAX).to_string().starts_with("106751991167300d"));
    }
}
