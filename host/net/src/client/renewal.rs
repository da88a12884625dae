//! Follows a file of client properties whose secrets are replaced.
//!
//! The file is read again only after a refusal. So it may change before or after the cluster does, and may be reused for something else.

use std::future::Future;
use std::sync::Arc;

use super::config::ClientConfig;
use super::error::ClientError;
use super::security::Security;

/// Connects with the properties that have worked last, and after a refusal with those that their file has now.
pub(super) async fn with_current<T, F: Future<Output = Result<T, ClientError>>>(
    config: &ClientConfig,
    connect: impl Fn(ClientConfig) -> F,
) -> Result<T, ClientError> {
    let Some(accepted) = &config.security.accepted else { return connect(config.clone()).await };
    let with = |security: &Security| ClientConfig { security: security.clone(), ..config.clone() };
    let last = Arc::clone(&accepted.lock());
    let (problem, remedy) = match connect(with(&last.1)).await {
        Err(ClientError::Denied { problem, remedy }) => (problem, remedy),
        done => return done,
    };
    let changed =
        last.0.changed().transpose().map(|read| read.and_then(|read| Ok((Security::fixed(&read)?, read))));
    let remedy = match changed {
        None => remedy,
        Some(Err(error)) => format!("correct the changed client properties: {error}"),
        // A file that is half written must not turn the encryption off.
        Some(Ok((security, _))) if security.protocol() != last.1.protocol() => {
            format!("{remedy}; a change of security.protocol needs a restart")
        }
        Some(Ok((security, properties))) => {
            let connected = connect(with(&security)).await?;
            tracing::info!("the client properties have changed, and the cluster accepts them");
            *accepted.lock() = Arc::new((properties, security));
            return Ok(connected);
        }
    };
    Err(ClientError::Denied { problem, remedy })
}
