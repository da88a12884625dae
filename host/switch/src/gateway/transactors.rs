//! Asks coordinators about transactional producers that repeat a request from before a switch.

use anyhow::Context as _;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::{InitProducerIdRequest, TransactionalId};

use crate::cluster::link::ClusterLink;
use crate::records::handover::Identity;

pub const PRODUCER_FENCED: i16 = 90;
/// The first version of InitProducerId with the producer's present identity.
const RESUMING_FROM: i16 = 3;

impl ClusterLink {
    /// Returns true if this producer has its transactional id, and has begun no transaction.
    pub async fn is_untouched(&self, transactional_id: &str, producer: Identity) -> anyhow::Result<bool> {
        let found = self.transactions(&[transactional_id.to_owned()]).await?;
        Ok(found.values().any(|one| one.producer == producer && one.state == "Empty"))
    }

    /// Returns true if this epoch belongs to the same instance as the one before it, and not to one that has fenced it.
    ///
    /// Coordinators do not describe this. So this repeats InitProducerId with the previous epoch, which succeeds only
    /// for the same instance and does not raise the epoch again.
    pub async fn has_raised_epoch(&self, transactional_id: &str, latest: Identity) -> anyhow::Result<bool> {
        let names = [transactional_id.to_owned()];
        let earlier = latest.before();
        let found = self.transactions(&names).await?.into_values().next();
        let Some(found) = found.filter(|one| one.producer == latest && !one.is_open()) else {
            return Ok(false);
        };
        let node = self.by_coordinator(&names).await?.into_keys().next().context("it has no coordinator")?;
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId(transactional_id.to_owned().into())))
            .with_transaction_timeout_ms(found.timeout_ms)
            .with_producer_id(earlier.id.into())
            .with_producer_epoch(earlier.epoch);
        let asked = self.cluster.call_broker(node, "InitProducerId", RESUMING_FROM, &request, |_| 0).await;
        let response = self.with_address(asked)?;
        let refusals = [ErrorCode::InvalidProducerEpoch, ErrorCode::TransactionalIdAuthorizationFailed];
        if response.error_code == PRODUCER_FENCED
            || refusals.map(ErrorCode::number).contains(&response.error_code)
        {
            return Ok(false);
        }
        self.accepted(response.error_code, "transactional id", transactional_id)?;
        Ok(Identity { id: response.producer_id.0, epoch: response.producer_epoch } == latest)
    }
}
