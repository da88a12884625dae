//! Lets a request wait at the gate, for a limited time.

use std::sync::Arc;

use tokio::time::timeout;
use verbatim_net::server::relay::Closed;
use verbatim_protocol::ApiKey;
use verbatim_switch::{Effect, Pass, timings};

use crate::shared::Shared;
use crate::{translation, withheld};

/// Returns the effect of any request but Produce.
pub(super) fn effect(key: i16) -> Effect<'static> {
    match ApiKey::from_number(key) {
        _ if translation::only_reads(key) => Effect::Reads,
        Some(key) if withheld::CHANGING.contains(&key) => Effect::ChangesTopics,
        _ => Effect::Changes,
    }
}

/// Waits at the gate. `transactional_id` is empty unless the request may begin a transaction.
pub(super) async fn admit(
    shared: &Shared,
    application: &Arc<str>,
    effect: Effect<'_>,
    transactional_id: &str,
) -> Result<Pass, Closed> {
    let (gate, limit) = (
        &shared.switch.gate,
        if shared.target.is_some() { timings().hold_wait_max } else { timings().lease_wait_max },
    );
    let entered = async {
        if matches!(effect, Effect::Writes(_)) {
            gate.until_current().await;
        }
        match transactional_id {
            "" => gate.enter(application, effect).await,
            id => gate.enter_transaction(application, effect, id).await,
        }
    };
    timeout(limit, entered).await.map_err(|_| {
        let why = shared.switch.obstacle().or_else(|| shared.switch.troubles().unserved_wave);
        let why = why.unwrap_or_else(|| "a switch holds the clients".to_owned());
        Closed::because(format!("a request was not forwarded: {why}"))
    })
}
