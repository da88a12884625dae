//! Determines whether a response comes from the process that is known to contain the data that was read.
//!
//! A broker that was restored from a backup may return with the same address and leader epoch but another
//! log. Connections distinguish a process from its predecessor, because they end with their process, and a
//! broker has only one process at a time.
//!
//! Assume that a request was answered by *some* process, over any connection. If another connection was open
//! when this request was sent, and answers a later request, then it belongs to the same process. Every such
//! response identifies the process up to a later time. Therefore one of the two connections to a broker can be
//! reopened at a time without losing track of the process.

use tokio::time::Instant;

/// The circumstances of a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sent {
    /// The broker's id.
    pub(super) node: i32,
    /// The time at which the connection was opened.
    pub(super) connected: Instant,
    pub(super) asked: Instant,
}

/// The process that contained the data that was read, when it was asked at this time.
#[derive(Debug, Clone, Copy)]
pub(super) struct BrokerIncarnation {
    /// The first broker that answers, because an epoch has only one leader.
    node: Option<i32>,
    /// `None` if the data must be compared again in any case.
    at: Option<Instant>,
}

impl BrokerIncarnation {
    /// Represents the process that answers requests sent from this time on.
    pub(super) fn at(at: Instant) -> Self {
        Self { node: None, at: Some(at) }
    }

    /// Requires another comparison, because the process may have another topic of the same name.
    pub(super) fn doubt(&mut self) {
        self.at = None;
    }

    /// Returns true if this process answered the request, which was sent after the previous response.
    pub(super) fn responses(&mut self, sent: Sent) -> bool {
        let is_known = Some(sent.connected) <= self.at && self.node.is_none_or(|node| node == sent.node);
        if is_known {
            *self = Self { node: Some(sent.node), at: Some(sent.asked) };
        }
        is_known
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_process_is_known_by_connections_that_stood_when_it_answered() {
        let begun = Instant::now();
        let at = |ms| begun + Duration::from_millis(ms);
        let sent = |node, connected, asked| Sent { node, connected: at(connected), asked: at(asked) };
        let mut incarnation = BrokerIncarnation::at(at(10));
        assert!(!incarnation.responses(sent(1, 11, 12)), "made after the comparison began");
        assert!(incarnation.responses(sent(1, 10, 20)));
        // Another connection, opened while the first one was known to belong to the process.
        assert!(incarnation.responses(sent(1, 15, 30)));
        assert!(incarnation.responses(sent(1, 29, 40)));
        assert!(!incarnation.responses(sent(1, 41, 50)));
        assert!(!incarnation.responses(sent(2, 5, 60)), "another broker");
        assert!(incarnation.responses(sent(1, 10, 70)), "what does not count changes nothing");
    }
}
