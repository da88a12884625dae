//! Compares the settings of clients with what the target's coordinators accept.

use std::collections::BTreeMap;

use verbatim_protocol::messages::DescribeConfigsRequest;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;

use crate::site::Site;
use crate::survey::Survey;

const BROKER: i8 = 4;
const SESSION_MIN: &str = "group.min.session.timeout.ms";
const SESSION_MAX: &str = "group.max.session.timeout.ms";
const CLASSIC_MAX: &str = "group.max.size";
const CONSUMER_MAX: &str = "group.consumer.max.size";
const TRANSACTION_MAX: &str = "transaction.max.timeout.ms";

/// Returns the limits of any broker, as far as it shows them to this user.
pub(super) async fn read(site: &Site) -> BTreeMap<String, i32> {
    let Some(broker) = site.cluster.brokers().await.unwrap_or_default().pop() else { return BTreeMap::new() };
    let names = [SESSION_MIN, SESSION_MAX, CLASSIC_MAX, CONSUMER_MAX, TRANSACTION_MAX].map(Into::into);
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(broker.id.to_string().into())
        .with_configuration_keys(Some(names.into()));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response =
        site.cluster.call_broker(broker.id, "DescribeConfigs", 1, &request, |_| 0).await.unwrap_or_default();
    let configs = response.results.into_iter().flat_map(|result| result.configs);
    configs.filter_map(|config| Some((config.name.to_string(), config.value?.parse().ok()?))).collect()
}

/// Describes the first client that exceeds each limit.
pub(super) fn exceeded(survey: &Survey, limits: &BTreeMap<String, i32>) -> Vec<String> {
    let mut needs =
        Vec::from_iter(survey.transactions.iter().map(|(id, found)| (TRANSACTION_MAX, id, found.timeout_ms)));
    for group in survey.groups.iter().map(|found| &found.group) {
        let size = if group.protocol.is_some() { CLASSIC_MAX } else { CONSUMER_MAX };
        needs.push((size, &group.id, group.members.len().try_into().unwrap_or(i32::MAX)));
        for classic in group.members.iter().filter_map(|member| member.classic.as_ref()) {
            needs.extend([SESSION_MIN, SESSION_MAX].map(|name| (name, &group.id, classic.session_ms)));
        }
    }
    let problems = limits.iter().filter_map(|(name, limit)| {
        let (_, id, needed) = needs.iter().find(|(its, _, needed)| {
            its == name && if name == SESSION_MIN { needed < limit } else { needed > limit }
        })?;
        Some(format!("the target has {name}={limit}, and {id} needs {needed}; change one of them"))
    });
    problems.collect()
}
