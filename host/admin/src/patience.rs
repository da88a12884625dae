//! Repeats requests to a Kafka cluster while their failure may pass, for example during the restart of a broker.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use verbatim_client::cluster::ClusterError;
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::ApiKey;

use crate::Notify;
use crate::connect::{Bootstrap, Temporary, connect};

/// The time from the first failure until a command gives up. A controller fences a broker after nine seconds by default.
const PATIENCE: Duration = Duration::from_secs(30);
/// The first and the longest pause.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Returns true if a later attempt may succeed without any change by an operator.
pub fn is_temporary(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        cause.is::<Temporary>()
            || cause.downcast_ref().is_some_and(ClusterError::is_temporary)
            || matches!(
                cause.downcast_ref(),
                Some(ClientError::Connect(_) | ClientError::Timeout { .. } | ClientError::Closed { .. })
            )
    })
}

/// Returns false for a standalone host, which has no other broker to wait for.
pub(crate) fn is_in_cluster(broker: &Connection) -> bool {
    broker.version_of(ApiKey::DescribeQuorum).is_ok()
}

/// The consecutive failures of one request.
#[derive(Debug, Default)]
pub(crate) struct Patience {
    first: Option<Instant>,
    /// The reason that was printed last.
    shown: String,
}

impl Patience {
    /// Records a failure. Returns the pause before the next attempt, unless the time is over.
    pub(crate) fn pause(&mut self) -> Option<Duration> {
        let waited = self.first.get_or_insert_with(Instant::now).elapsed();
        (waited < PATIENCE).then(|| waited.clamp(PAUSE_MIN, PAUSE_MAX))
    }

    /// Pauses after an error of any kind, or returns it if the time is over.
    pub(crate) async fn wait(&mut self, error: anyhow::Error) -> anyhow::Result<()> {
        sleep(self.pause().ok_or(error)?).await;
        Ok(())
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.first.is_some()
    }

    /// Shows an error and pauses, or returns the error if it is final.
    pub(crate) async fn bear(&mut self, error: anyhow::Error, notify: Notify<'_>) -> anyhow::Result<()> {
        let Some(pause) = self.pause().filter(|_| is_temporary(&error)) else { return Err(error) };
        let reason = format!("{error:#}");
        if reason != self.shown {
            notify(&format!("waiting: {reason}"));
            self.shown = reason;
        }
        sleep(pause).await;
        Ok(())
    }
}

/// Connects to a cluster that has answered before, so that its address is known to be right.
pub(crate) async fn connect_again(bootstrap: &Bootstrap) -> anyhow::Result<Connection> {
    connect(bootstrap).await.map_err(|error| Temporary(format!("{error:#}")).into())
}

/// Runs `work` with a connection to the first broker that answers, and again with a new one after a temporary failure.
pub async fn patiently<T>(
    bootstrap: &Bootstrap,
    notify: Notify<'_>,
    mut work: impl AsyncFnMut(&Connection) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let first = connect(bootstrap).await?;
    let (mut result, mut patience) = (work(&first).await, Patience::default());
    while is_in_cluster(&first) {
        match result {
            Ok(done) => return Ok(done),
            Err(error) => patience.bear(error, notify).await?,
        }
        result = async { work(&connect_again(bootstrap).await?).await }.await;
    }
    result
}
