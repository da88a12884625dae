//! Limits the rate of log messages about peers.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Number of messages that are permitted at once.
const BURST: u32 = 20;
/// The interval between further messages.
const INTERVAL: Duration = Duration::from_secs(1);

/// The state of the rate limit.
#[derive(Debug)]
pub(super) struct Notices(Mutex<Logged>);

#[derive(Debug)]
struct Logged {
    left: u32,
    counted: Instant,
    unsaid: u64,
}

impl Notices {
    pub(super) fn new() -> Self {
        Self(Mutex::new(Logged { left: BURST, counted: Instant::now(), unsaid: 0 }))
    }

    /// Returns `Some` if a message may be logged now, with the number of messages omitted before it, if any.
    pub(super) fn next(&self) -> Option<Option<u64>> {
        let mut said = self.0.lock();
        let seconds = said.counted.elapsed().as_secs() / INTERVAL.as_secs().max(1);
        if seconds > 0 {
            said.left = said.left.saturating_add(u32::try_from(seconds).unwrap_or(BURST)).min(BURST);
            said.counted = Instant::now();
        }
        let Some(left) = said.left.checked_sub(1) else {
            said.unsaid = said.unsaid.saturating_add(1);
            return None;
        };
        said.left = left;
        let unsaid = std::mem::take(&mut said.unsaid);
        Some((unsaid > 0).then_some(unsaid))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn many_messages_are_counted_instead_of_logged() {
        let notices = Notices::new();
        let said = (0..1_000).filter(|_| notices.next().is_some()).count();
        assert_eq!(said, 20);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(notices.next(), Some(Some(980)));
        assert_eq!(notices.next(), None);
        tokio::time::advance(Duration::from_secs(600)).await;
        assert_eq!(notices.next(), Some(Some(1)));
        assert_eq!(notices.next(), Some(None));
    }
}
