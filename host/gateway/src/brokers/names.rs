//! The host names by which clients tell the brokers apart on one port. They send the name in the TLS handshake (SNI).

use std::fmt;
use std::str::FromStr;

const ID: &str = "{id}";
const LABEL_BYTES_MAX: usize = 63;
const NAME_BYTES_MAX: usize = 253;

/// A pattern such as `b{id}-kafka.example`.
#[derive(Clone, Debug)]
pub struct BrokerNames {
    before: String,
    after: String,
}

impl BrokerNames {
    pub(crate) fn of(&self, id: i32) -> String {
        format!("{}{id}{}", self.before, self.after)
    }

    /// Returns the id of the broker that has exactly this name.
    #[must_use]
    pub fn id_in(&self, name: &str) -> Option<i32> {
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        let id = name.strip_prefix(&self.before)?.strip_suffix(&self.after)?.parse().ok()?;
        (id >= 0 && self.of(id) == name).then_some(id)
    }
}

impl FromStr for BrokerNames {
    /// What the pattern must be.
    type Err = &'static str;

    fn from_str(pattern: &str) -> Result<Self, Self::Err> {
        let pattern = pattern.trim().trim_end_matches('.').to_ascii_lowercase();
        let (before, after) =
            pattern.split_once(ID).ok_or("a host name with {id}, such as b{id}-kafka.example")?;
        let names = Self { before: before.to_owned(), after: after.to_owned() };
        let longest = names.of(i32::MAX);
        let is_label = |label: &str| {
            (1..=LABEL_BYTES_MAX).contains(&label.len())
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
                && label.trim_matches('-') == label
        };
        match longest.rsplit_once('.') {
            _ if longest.contains(':') => {
                Err("a host name without a protocol or a port, because --advertise has the port")
            }
            _ if longest.len() > NAME_BYTES_MAX || !longest.split('.').all(is_label) => Err(
                "a host name of letters, digits, hyphens and dots with one {id}, such as b{id}-kafka.example",
            ),
            Some((_, last)) if !last.bytes().all(|byte| byte.is_ascii_digit()) => Ok(names),
            _ => Err(
                "a host name with a dot, and no IP address, because clients send no others in a TLS handshake",
            ),
        }
    }
}

impl fmt::Display for BrokerNames {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}{ID}{}", self.before, self.after)
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn each_broker_has_one_name() {
        let names: BrokerNames = " B{id}-Kafka.example. ".parse().unwrap();
        assert_eq!([0, 1001].map(|id| names.id_in(&names.of(id))), [Some(0), Some(1001)]);
        assert_eq!(names.id_in("B7-KAFKA.example."), Some(7));
        for id in ["", "07", "+7", "-7", "x", "2147483648"] {
            assert_eq!(names.id_in(&format!("b{id}-kafka.example")), None, "{id}");
        }
    }

    #[test]
    fn a_pattern_that_no_client_would_send_is_refused() {
        let long = format!("{}{{id}}.example", "b".repeat(54));
        let patterns = "kafka.example b{id} 10.0.0.{id} b{id}.example:9192 b{id}{id}.example *.{id}.example {id}-.example b{id}..example";
        for pattern in patterns.split(' ').chain([long.as_str()]) {
            assert!(pattern.parse::<BrokerNames>().is_err(), "{pattern}");
        }
    }
}
