//! Repeats requests to a Kafka cluster after temporary failures, for example during the restart of a broker.

use tokio::time::sleep;
use verbatim_client::cluster::ClusterError;
use verbatim_net::backoff::Patience;
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::ApiKey;

use crate::Notify;
use crate::connect::{Bootstrap, Temporary, connect};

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

/// Shows the user why a command waits.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    patience: Patience,
    /// The reason that was printed last.
    shown: String,
}

impl Waiting {
    /// Shows an error and pauses, or returns the error if it is final.
    pub(crate) async fn after(&mut self, error: anyhow::Error, notify: Notify<'_>) -> anyhow::Result<()> {
        let Some(pause) = self.patience.pause().filter(|_| is_temporary(&error)) else { return Err(error) };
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
    let mut result = work(&first).await;
    let mut waiting = Waiting::default();
    while is_in_cluster(&first) {
        match result {
            Ok(done) => return Ok(done),
            Err(error) => waiting.after(error, notify).await?,
        }
        result = async { work(&connect_again(bootstrap).await?).await }.await;
    }
    result
}
