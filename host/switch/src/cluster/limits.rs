//! Reads what a cluster accepts from clients.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use futures_util::future::join_all;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use verbatim_protocol::messages::{ApiVersionsRequest, DescribeConfigsRequest, GroupId, JoinGroupRequest};

use crate::cluster::link::ClusterLink;
use crate::ignored::Ignored as _;

const BROKER: i8 = 4;
pub(crate) const SESSION_MIN: &str = "group.min.session.timeout.ms";
pub(crate) const SESSION_MAX: &str = "group.max.session.timeout.ms";
pub(crate) const TRANSACTION_MAX: &str = "transaction.max.timeout.ms";
pub(crate) const REQUEST_BYTES_MAX: &str = "socket.request.max.bytes";
pub(crate) const METADATA_BYTES_MAX: &str = "offset.metadata.max.bytes";
pub(crate) const AUTO_CREATE: &str = "auto.create.topics.enable";
pub(crate) const PROTOCOLS: &str = "group.coordinator.rebalance.protocols";
/// The number of session timeouts that are tried.
const TRIED_MAX: usize = 32;

#[derive(Clone, Debug, Default)]
pub(crate) struct Limits {
    /// The versions of each API. There are none if the cluster has not answered.
    pub(crate) versions: BTreeMap<i16, RangeInclusive<i16>>,
    /// The configs of one broker, as far as it shows them.
    pub(crate) configs: BTreeMap<String, String>,
    /// Tells for the session timeouts that were tried whether a coordinator accepts them.
    pub(crate) sessions: BTreeMap<i32, bool>,
}

impl Limits {
    pub(crate) fn number(&self, name: &str) -> Option<i64> {
        self.configs.get(name)?.parse().ok()
    }

    pub(crate) fn has(&self, key: i16, version: i16) -> bool {
        self.versions.get(&key).is_some_and(|all| all.contains(&version))
    }

    /// Returns the session timeouts that the configs allow.
    pub(crate) fn session_range(&self) -> Option<RangeInclusive<i64>> {
        Some(self.number(SESSION_MIN)?..=self.number(SESSION_MAX)?)
    }
}

impl ClusterLink {
    pub(crate) async fn limits(&self) -> Limits {
        let configs = async {
            let broker = self.cluster.brokers().await.ok()?.last()?.id;
            Some(self.broker_configs(broker).await)
        };
        let (versions, configs) = tokio::join!(self.api_versions(), configs);
        Limits { versions, configs: configs.unwrap_or_default(), sessions: BTreeMap::new() }
    }

    pub(crate) async fn broker_configs(&self, broker: i32) -> BTreeMap<String, String> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER)
            .with_resource_name(broker.to_string().into())
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let response = self
            .cluster
            .call_broker(broker, "DescribeConfigs", 1, &request, |_| 0)
            .await
            .ignored("the configs of a broker are unknown")
            .unwrap_or_default();
        let configs = response.results.into_iter().flat_map(|result| result.configs);
        configs.filter_map(|config| Some((config.name.to_string(), config.value?.to_string()))).collect()
    }

    async fn api_versions(&self) -> BTreeMap<i16, RangeInclusive<i16>> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name("verbatim".into())
            .with_client_software_version(env!("CARGO_PKG_VERSION").into());
        let response =
            self.cluster.call_any("ApiVersions", 0, &request, |response| response.error_code).await;
        let all = response.ignored("the versions of a cluster are unknown").unwrap_or_default().api_keys;
        all.iter().map(|api| (api.api_key, api.min_version..=api.max_version)).collect()
    }

    /// Tries session timeouts with a member that does not exist. A coordinator checks the timeout first, and stores nothing.
    pub(crate) async fn try_sessions(&self, group: &str, all_ms: &BTreeSet<i32>) -> BTreeMap<i32, bool> {
        let Ok(node) = self.cluster.coordinator(group).await else { return BTreeMap::new() };
        let tried = all_ms.iter().take(TRIED_MAX).map(|&ms| async move {
            let request = JoinGroupRequest::default()
                .with_group_id(GroupId(group.to_owned().into()))
                .with_member_id("verbatim-probe".into())
                .with_session_timeout_ms(ms)
                .with_rebalance_timeout_ms(ms)
                .with_protocol_type("consumer".into())
                .with_protocols(vec![JoinGroupRequestProtocol::default().with_name("range".into())]);
            let code = self.cluster.call_broker(node, "JoinGroup", 2, &request, |_| 0).await.ok()?.error_code;
            let is_accepted = code == ErrorCode::UnknownMemberId.number();
            (is_accepted || code == ErrorCode::InvalidSessionTimeout.number()).then_some((ms, is_accepted))
        });
        join_all(Vec::from_iter(tried)).await.into_iter().flatten().collect()
    }
}
