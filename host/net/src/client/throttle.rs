//! Keeps the time for which a broker reads no request of a connection, because the client has exceeded a quota (KIP-219).

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use verbatim_protocol::RequestBody;

use super::ClientError;

/// The longest throttle time that is believed.
const THROTTLE_MAX: Duration = Duration::from_secs(300);

/// The end of the last throttle time. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(super) struct Throttle(Arc<Mutex<Option<Instant>>>);

impl Throttle {
    /// Takes note of the throttle time in a response.
    pub(super) fn noted<R: RequestBody>(&self, response: R::Response) -> R::Response {
        self.note(R::throttle_ms(&response));
        response
    }

    pub(super) fn note(&self, ms: i32) {
        let Ok(ms @ 1..) = u64::try_from(ms) else { return };
        let mut until = self.0.lock();
        *until = (*until).max(Some(Instant::now() + Duration::from_millis(ms).min(THROTTLE_MAX)));
    }

    /// Waits for the end of the present throttle time. Later ones do not count, so that no caller starves.
    pub(super) async fn wait(&self) {
        if let Some(left) = self.left(Duration::ZERO) {
            sleep(left).await;
        }
    }

    /// Waits for a response. The time limit begins again when the broker resumes reading.
    pub(super) async fn within<T>(
        &self,
        limit: Duration,
        response: impl Future<Output = T>,
    ) -> Result<T, ClientError> {
        let mut response = pin!(response);
        let mut left = limit;
        loop {
            if let Ok(response) = timeout(left, &mut response).await {
                return Ok(response);
            }
            left = self.left(limit).ok_or(ClientError::Timeout { what: "answer", waited: limit })?;
        }
    }

    /// Returns the time until the throttle time has been over for this long.
    fn left(&self, more: Duration) -> Option<Duration> {
        let until = (*self.0.lock())?.checked_add(more)?;
        until.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_throttle_time_delays_requests_and_time_limits() {
        let throttle = Throttle::default();
        let begun = Instant::now();
        let limit = Duration::from_secs(30);
        throttle.note(-1);
        assert!(throttle.within(limit, sleep(limit * 2)).await.is_err());
        throttle.note(45_000);
        assert!(throttle.within(limit, sleep(limit * 2)).await.is_ok());
        assert!(throttle.within(limit, sleep(limit * 2)).await.is_err());
        throttle.note(i32::MAX);
        throttle.wait().await;
        assert_eq!(begun.elapsed().as_secs(), (limit * 4 + THROTTLE_MAX).as_secs());
    }
}
