//! The wall clock in Kafka's unit.

use std::time::UNIX_EPOCH;

/// Returns the milliseconds since 1970.
pub fn now_ms() -> i64 {
    UNIX_EPOCH.elapsed().map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}
