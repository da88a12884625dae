//! Notes how long a quota delays the changes of one connection. A hold must wait for them.
//!
//! A broker reads nothing of a connection during a throttle time, so the requests that a client has sent ahead wait there.

use std::time::Duration;

use tokio::time::Instant;
use verbatim_switch::{Demand, Need, Usage};

/// The time after the end of a delay for which it is still reported.
const REMEMBERED: Duration = Duration::from_secs(10);
/// Longer than any hold.
const SECONDS_MAX: u16 = 30;

pub(crate) struct Throttling<'a> {
    usage: &'a Usage,
    /// The end of the last throttle time.
    until: Option<Instant>,
    delay: Option<Delay>,
}

struct Delay {
    seconds: u16,
    demand: Option<Demand>,
    expiry: Instant,
}

impl<'a> Throttling<'a> {
    pub(crate) const fn new(usage: &'a Usage) -> Self {
        Self { usage, until: None, delay: None }
    }

    pub(crate) fn note_response(&mut self, throttle_ms: u32) {
        if throttle_ms > 0 {
            self.until = Some(Instant::now() + Duration::from_millis(throttle_ms.into()));
        }
    }

    /// Notes a change whose response is the next one.
    pub(crate) fn note_change(&mut self, application: &str, admitted: Instant) {
        let Some(until) = self.until else { return };
        if self.expiry().is_some_and(|expiry| expiry <= Instant::now()) {
            self.end();
        }
        let wait = until.saturating_duration_since(admitted);
        let seconds = u16::try_from(wait.as_secs()).unwrap_or(SECONDS_MAX).min(SECONDS_MAX);
        let expiry = until + REMEMBERED;
        match &mut self.delay {
            _ if seconds == 0 => {}
            // A much shorter delay lets the longer one expire.
            Some(delay) if seconds * 2 < delay.seconds => {}
            Some(delay) if seconds <= delay.seconds => delay.expiry = expiry,
            _ => {
                self.end();
                let need = Need::ThrottledSeconds(seconds);
                let demand = Demand { application: application.to_owned(), library: None, need };
                self.delay = Some(Delay { seconds, demand: self.usage.hold(demand, ""), expiry });
            }
        }
    }

    /// Returns the time at which the connection should call [`Self::end`].
    pub(crate) fn expiry(&self) -> Option<Instant> {
        self.delay.as_ref().map(|delay| delay.expiry)
    }

    pub(crate) fn end(&mut self) {
        if let Some(demand) = self.delay.take().and_then(|delay| delay.demand) {
            self.usage.release(&demand);
        }
    }
}

impl Drop for Throttling<'_> {
    fn drop(&mut self) {
        self.end();
    }
}
