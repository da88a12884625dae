//! Lists the users that have passwords, and reads and changes quotas.

use std::collections::BTreeMap;

use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use verbatim_protocol::messages::{
    AlterClientQuotasRequest, DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest,
};
use verbatim_protocol::protocol::StrBytes;

use super::acls::{Outcome, outcomes, retriable};
use super::groups::refuse;
use super::{Cluster, ClusterError};

/// A quota without its value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Quota {
    /// The limited quantity, such as `producer_byte_rate`.
    pub key: String,
    /// The names by entity type (`user`, `client-id` or `ip`). `None` is the default for that type.
    pub entity: BTreeMap<String, Option<String>>,
}

impl Cluster {
    /// Returns the iterations of all SCRAM passwords, by user and Kafka's number of the mechanism. No request
    /// returns the passwords or their hashes.
    ///
    /// # Errors
    /// As [`Cluster::topics`].
    pub async fn scram_users(&self) -> Result<BTreeMap<(String, i8), i32>, ClusterError> {
        let what = "DescribeUserScramCredentials";
        let request = DescribeUserScramCredentialsRequest::default().with_users(None);
        let response = self.call_any(what, 0, &request, |response| response.error_code).await?;
        refuse(what, response.error_code)?;
        let mut users = BTreeMap::new();
        for one in
            response.results.iter().filter(|one| one.error_code != ErrorCode::ResourceNotFound.number())
        {
            refuse(what, one.error_code)?;
            let infos = one.credential_infos.iter();
            users.extend(infos.map(|info| ((one.user.to_string(), info.mechanism), info.iterations)));
        }
        Ok(users)
    }

    /// Returns all quotas with their values.
    ///
    /// # Errors
    /// As [`Cluster::topics`].
    pub async fn quotas(&self) -> Result<BTreeMap<Quota, f64>, ClusterError> {
        let what = "DescribeClientQuotas";
        let request = DescribeClientQuotasRequest::default();
        let response = self.call_any(what, 0, &request, |response| response.error_code).await?;
        refuse(what, response.error_code)?;
        let mut quotas = BTreeMap::new();
        for entry in response.entries.unwrap_or_default() {
            let entity = entity(entry.entity.into_iter().map(|part| (part.entity_type, part.entity_name)));
            for one in entry.values {
                quotas.insert(Quota { key: one.key.to_string(), entity: entity.clone() }, one.value);
            }
        }
        Ok(quotas)
    }

    /// Sets quotas and removes those without a value, or only checks whether this is possible. Returns the result
    /// for each. An entity may occur only once.
    ///
    /// # Errors
    /// As [`Cluster::create_acls`].
    pub async fn alter_quotas(
        &self,
        changes: &[(Quota, Option<f64>)],
        only_check: bool,
    ) -> Result<Vec<Outcome>, ClusterError> {
        let what = "AlterClientQuotas";
        let entries = changes.iter().map(|(quota, value)| entry(quota, *value)).collect();
        let request =
            AlterClientQuotasRequest::default().with_entries(entries).with_validate_only(only_check);
        let call =
            self.call_any(what, 0, &request, |all| retriable(all.entries.iter().map(|one| one.error_code)));
        // Kafka answers in any order.
        let mut results = BTreeMap::new();
        for one in call.await?.entries {
            let parts = one.entity.into_iter().map(|part| (part.entity_type, part.entity_name));
            results.insert(entity(parts), (one.error_code, one.error_message));
        }
        let ordered = changes.iter().filter_map(|(quota, _)| results.remove(&quota.entity));
        outcomes(what, changes.len(), ordered.collect())
    }
}

fn entity(parts: impl Iterator<Item = (StrBytes, Option<StrBytes>)>) -> BTreeMap<String, Option<String>> {
    parts.map(|(kind, name)| (kind.to_string(), name.map(|name| name.to_string()))).collect()
}

fn entry(quota: &Quota, value: Option<f64>) -> EntryData {
    let parts = quota.entity.clone().into_iter().map(|(kind, name)| {
        EntityData::default().with_entity_type(kind.into()).with_entity_name(name.map(StrBytes::from_string))
    });
    let change = OpData::default()
        .with_key(quota.key.clone().into())
        .with_value(value.unwrap_or_default())
        .with_remove(value.is_none());
    EntryData::default().with_entity(parts.collect()).with_ops(vec![change])
}
