//! Logs each time for which the process has not run. Without that line, it looks as if the cluster had not answered.

use std::time::Duration;

use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_millis(250);
const LOGGED_FROM: Duration = Duration::from_secs(3);

pub(crate) async fn keep_watching() {
    let mut last = Instant::now();
    loop {
        sleep(INTERVAL).await;
        let now = Instant::now();
        let time = now - std::mem::replace(&mut last, now);
        if time >= LOGGED_FROM {
            tracing::warn!(
                seconds = time.as_secs(),
                "the gateway has stood still; check whether it or its machine was paused, or lacks processor time or memory"
            );
        }
    }
}
