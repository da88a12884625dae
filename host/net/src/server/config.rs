//! The limits of a server.

use std::time::Duration;

use verbatim_protocol::frame::FRAME_BYTES_MAX;
use verbatim_protocol::shape::Limits;

/// The limits of a server. [`Config::check`] verifies that they are consistent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Maximum number of connections. If it is reached, a new connection replaces one that has not sent a
    /// request yet, or is refused.
    pub connections_max: usize,
    /// Maximum number of connections per IP address (Kafka's `max.connections.per.ip`).
    pub connections_per_ip_max: usize,
    /// Maximum number of unanswered requests per connection. If it is reached, the server stops reading from
    /// the connection.
    pub in_flight_requests_per_connection_max: usize,
    /// Maximum size of a frame in bytes (Kafka's `socket.request.max.bytes`).
    pub request_bytes_max: usize,
    /// Maximum size of a connection's unanswered requests in bytes. If it is reached, the server stops
    /// reading from the connection.
    pub in_flight_bytes_per_connection_max: usize,
    /// Maximum size of all connections' unanswered requests and unsent responses in bytes, not counting the
    /// first 16 KiB of each connection. A connection gets no more of it than remains for the others.
    pub in_flight_bytes_max: usize,
    /// The time within which a new connection must send its first whole request.
    pub handshake_max: Duration,
    /// The time after which an idle connection is closed (Kafka's `connections.max.idle.ms`).
    pub idle_max: Duration,
    /// The time within which a client must send a part of a request, or read a part of a response. A part is
    /// 16 KiB or a sixteenth of the frame, whichever is larger, or the rest of the frame.
    pub stall_max: Duration,
    /// The time for which a request may wait for memory in `in_flight_bytes_max` if its connection holds no
    /// other memory. It is short, because the partly received request holds memory as well.
    pub room_wait_max: Duration,
    /// The maximum time for which a service can mute a connection.
    pub mute_max: Duration,
    /// The time for requests to finish after the start of a shutdown.
    pub drain_max: Duration,
    /// Limits for a single request.
    pub limits: Limits,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            connections_max: 1_000,
            connections_per_ip_max: usize::MAX,
            in_flight_requests_per_connection_max: 64,
            request_bytes_max: FRAME_BYTES_MAX,
            in_flight_bytes_per_connection_max: 128 * 1024 * 1024,
            in_flight_bytes_max: 256 * 1024 * 1024,
            handshake_max: Duration::from_secs(10),
            idle_max: Duration::from_secs(600),
            stall_max: Duration::from_secs(30),
            room_wait_max: Duration::from_secs(5),
            mute_max: Duration::from_secs(30),
            drain_max: Duration::from_secs(10),
            limits: Limits::REQUEST,
        }
    }
}

/// The reason why limits are invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field} must be {expected}, {field}=`{value}`")]
pub struct ConfigError {
    field: &'static str,
    value: String,
    expected: String,
}

impl ConfigError {
    /// Creates the error from a field, its value, and the expectation, such as `1 or more`.
    pub fn new(field: &'static str, value: impl ToString, expected: impl Into<String>) -> Self {
        Self { field, value: value.to_string(), expected: expected.into() }
    }
}

impl Config {
    /// Verifies that the largest request fits into the limit of a connection, and twice this limit into the
    /// limit of all connections.
    ///
    /// # Errors
    /// [`ConfigError`] with the field, its value and the expectation.
    pub fn check(&self) -> Result<(), ConfigError> {
        let counts = [
            ("connections_max", self.connections_max),
            ("connections_per_ip_max", self.connections_per_ip_max),
            ("in_flight_requests_per_connection_max", self.in_flight_requests_per_connection_max),
            ("request_bytes_max", self.request_bytes_max),
        ];
        let counts =
            counts.map(|(field, value)| (field, value.to_string(), value > 0, "1 or more".to_owned()));
        let waits = [
            ("handshake_max", self.handshake_max),
            ("idle_max", self.idle_max),
            ("stall_max", self.stall_max),
        ];
        let waits =
            waits.map(|(field, wait)| (field, format!("{wait:?}"), !wait.is_zero(), "above 0".to_owned()));
        let request = self.request_bytes_max;
        let own = self.in_flight_bytes_per_connection_max;
        let all = own.saturating_mul(2);
        let sizes = [
            (
                "in_flight_requests_per_connection_max",
                self.in_flight_requests_per_connection_max.to_string(),
                self.in_flight_requests_per_connection_max <= IN_FLIGHT_REQUESTS_MAX,
                format!("at most {IN_FLIGHT_REQUESTS_MAX}"),
            ),
            (
                "request_bytes_max",
                request.to_string(),
                request <= own,
                format!("at most in_flight_bytes_per_connection_max, {own}"),
            ),
            (
                "in_flight_bytes_max",
                self.in_flight_bytes_max.to_string(),
                self.in_flight_bytes_max >= all,
                format!("at least twice in_flight_bytes_per_connection_max, {all}"),
            ),
        ];
        let wrong = counts.into_iter().chain(waits).chain(sizes).find(|(_, _, fits, _)| !fits);
        match wrong {
            Some((field, value, _, expected)) => Err(ConfigError::new(field, value, expected)),
            None => Ok(()),
        }
    }
}

/// More requests in flight per connection than any client uses.
const IN_FLIGHT_REQUESTS_MAX: usize = 65_536;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_that_do_not_fit_together_are_named() {
        let default = Config::default();
        assert_eq!(default.check(), Ok(()));
        let cases = [
            (
                Config { request_bytes_max: (1 << 27) + 1, ..default.clone() },
                "request_bytes_max must be at most in_flight_bytes_per_connection_max, 134217728, \
                 request_bytes_max=`134217729`",
            ),
            (
                Config { in_flight_bytes_max: 1, ..default.clone() },
                "in_flight_bytes_max must be at least twice in_flight_bytes_per_connection_max, 268435456, \
                 in_flight_bytes_max=`1`",
            ),
            (
                Config { connections_per_ip_max: 0, ..default.clone() },
                "connections_per_ip_max must be 1 or more, connections_per_ip_max=`0`",
            ),
            (
                Config { request_bytes_max: 0, ..default.clone() },
                "request_bytes_max must be 1 or more, request_bytes_max=`0`",
            ),
            (Config { idle_max: Duration::ZERO, ..default }, "idle_max must be above 0, idle_max=`0ns`"),
        ];
        for (config, expected) in cases {
            assert_eq!(config.check().map_err(|error| error.to_string()), Err(expected.to_owned()));
        }
    }
}
