//! Logins with a password that has [two readings](crate::properties::Properties::former). Only the server knows the right one.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::config::ClientConfig;
use super::error::ClientError;
use crate::properties::FORMER_READING;

/// Connects with the reading that has worked last, and after a refusal with the other one.
pub(super) async fn with_either<T, F: Future<Output = Result<T, ClientError>>>(
    config: &ClientConfig,
    connect: impl Fn(ClientConfig) -> F,
) -> Result<T, ClientError> {
    let Some((own, former)) = config.security.sasl.as_ref().and_then(|own| Some((own, own.former.as_ref()?)))
    else {
        return connect(config.clone()).await;
    };
    let with = |is_former: bool| {
        let mut config = config.clone();
        config.security.sasl = Some(Arc::clone(if is_former { former } else { own }));
        config
    };
    let was_former = own.needs_former.load(Ordering::Relaxed);
    let refusal = match connect(with(was_former)).await {
        Err(refusal @ ClientError::Denied { .. }) => refusal,
        done => return done,
    };
    let connected = match connect(with(!was_former)).await {
        Err(ClientError::Denied { .. }) => return Err(refusal),
        done => done?,
    };
    if !own.needs_former.swap(!was_former, Ordering::Relaxed) && !was_former {
        tracing::warn!("{FORMER_READING}");
    }
    Ok(connected)
}
