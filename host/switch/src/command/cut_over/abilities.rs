//! Compares what the clients need with what the target's brokers can do.
//!
//! It also finds a gateway with too many connections for the target, and a coordinator's topic that the target has too few brokers to
//! create.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_client::cluster::Topics;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId};
use verbatim_protocol::shape::consumer_groups::{CONSUMER_GROUP_DESCRIBE, DESCRIBED};

use crate::cluster::limits::{
    AUTO_CREATE, Limits, METADATA_BYTES_MAX, PROTOCOLS, REQUEST_BYTES_MAX, SESSION_MAX, SESSION_MIN,
    TRANSACTION_MAX,
};
use crate::cluster::link::ClusterLink;
use crate::command::survey::{FoundGroup, Survey};
use crate::ignored::Ignored as _;
use crate::records::accesses::Operation;
use crate::records::report::Report;
use crate::verdicts::{Clusters, Concern, Doubt, requests, settings};

const CLASSIC_MAX: &str = "group.max.size";
const CONSUMER_MAX: &str = "group.consumer.max.size";
const CONNECTIONS_MAX: &str = "max.connections.per.ip";
const ASSIGNORS: &str = "group.consumer.assignors";
/// The topics of coordinators, with the config that has their number of replicas.
const OFFSETS: (&str, &str) = ("__consumer_offsets", "offsets.topic.replication.factor");
const TRANSACTIONS: (&str, &str) = ("__transaction_state", "transaction.state.log.replication.factor");
/// Size limits. A lower one at the target causes a warning, because later requests may be larger than those so far.
const SIZES: [&str; 2] = [REQUEST_BYTES_MAX, METADATA_BYTES_MAX];

/// What a cluster supports, according to the configs of one broker and some probing requests.
#[derive(Debug, Default)]
pub(super) struct Abilities {
    configs: BTreeMap<String, String>,
    brokers: i64,
    /// The topics of coordinators that do not exist yet.
    missing: BTreeSet<String>,
    /// The reason why a broker refuses `group.protocol=consumer`.
    refusal: Option<String>,
}

impl Abilities {
    /// Reads the configs, and tries what these `clients` need.
    pub(super) async fn read(link: &ClusterLink, clients: Option<&Survey>) -> Self {
        let brokers = Vec::from_iter(
            link.cluster
                .brokers()
                .await
                .ignored("the abilities of a cluster are unknown")
                .unwrap_or_default()
                .iter()
                .map(|one| one.id),
        );
        let Some(any) = brokers.last() else { return Self::default() };
        let configs = link.broker_configs(*any).await;
        let mut found = Self { configs, brokers: brokers.len().try_into().unwrap_or(0), ..Self::default() };
        let Some(survey) = clients else { return found };
        let names = [OFFSETS.0, TRANSACTIONS.0].map(str::to_owned);
        if let Ok(present) = link.cluster.topics(Topics::Named(&names)).await {
            found.missing =
                names.into_iter().filter(|name| present.iter().all(|one| one.name != *name)).collect();
        }
        if let Some(one) = survey.groups.iter().find(|one| one.assignor.is_some()) {
            for broker in brokers {
                found.refusal = found.refusal.or(refusal(link, broker, &one.group.id).await);
            }
        }
        found
    }

    /// Describes each need that this target does not meet, with the first client that has it.
    pub(super) fn lacking(&self, source: &Self, survey: &Survey, reports: &[Report]) -> Vec<String> {
        let mut problems = self.exceeded(survey, reports);
        problems.extend(self.refusal.clone());
        let users =
            [(OFFSETS, !survey.used_groups.is_empty()), (TRANSACTIONS, !survey.transactions.is_empty())];
        problems.extend(users.into_iter().filter_map(|((topic, name), is_needed)| {
            let replicas = self.number(name).filter(|replicas| *replicas > self.brokers)?;
            (is_needed && self.missing.contains(topic)).then(|| {
                format!("the target cannot create {topic}: it has {name}={replicas}, and {} brokers; change one of them", self.brokers)
            })
        }));
        problems.extend(survey.groups.iter().find_map(|one| {
            let assignor = one.assignor.as_ref().filter(|name| self.has_lost(source, ASSIGNORS, name))?;
            Some(format!(
                "the group {} uses the assignor {assignor}; add it to {ASSIGNORS} at the target",
                one.group.id
            ))
        }));
        problems
    }

    /// Returns the concerns about the users of the running groups and of the transactional ids. `home` knows these.
    pub(super) fn concerns(&self, source: &Self, survey: &Survey, home: &ClusterLink) -> Vec<Concern> {
        let target = Limits { configs: self.configs.clone(), ..Limits::default() };
        let clusters = Clusters { target, ..Clusters::default() };
        let of_groups = survey.groups.iter().flat_map(|found| {
            let doubts = self.of_group(source, found, &clusters);
            doubts.into_iter().map(|doubt| (Operation::Group, &found.group.id, doubt))
        });
        let of_transactions = survey.transactions.iter().filter_map(|(id, found)| {
            Some((Operation::Transaction, id, settings::of_transaction(found.timeout_ms, &clusters)?))
        });
        let doubts = Vec::from_iter(of_groups.chain(of_transactions));
        if doubts.is_empty() {
            return Vec::new();
        }
        let accesses = home.observation().accesses;
        let mut users = BTreeMap::<_, Vec<_>>::new();
        accesses
            .iter()
            .for_each(|one| users.entry((one.operation, &one.name)).or_default().push(&one.application));
        let all = doubts.iter().flat_map(|(operation, name, doubt)| {
            users.get(&(*operation, *name)).into_iter().flatten().map(|user| doubt.clone().about(user))
        });
        Vec::from_iter(BTreeSet::from_iter(all))
    }

    fn of_group(&self, source: &Self, found: &FoundGroup, clusters: &Clusters) -> Vec<Doubt> {
        let group = &found.group;
        let sessions = group.members.iter().filter_map(|member| Some(member.classic.as_ref()?.session_ms));
        let sessions = BTreeSet::from_iter(sessions.filter(|_| clusters.target.session_range().is_some()));
        let mut all =
            Vec::from_iter(sessions.into_iter().filter_map(|ms| settings::of_session(ms, clusters)));
        let size = if group.protocol.is_some() { CLASSIC_MAX } else { CONSUMER_MAX };
        let members = group.members.len();
        all.extend(
            self.number(size).filter(|limit| i64::try_from(members).is_ok_and(|all| all > *limit)).map(
                |limit| {
                    let reason = format!(
                        "its group {} has {members} members, and the target has {size}={limit}",
                        group.id
                    );
                    Doubt::failure(reason, "raise that limit")
                },
            ),
        );
        match &found.assignor {
            Some(_) if self.refusal.is_some() => all.push(requests::lacking_consumer_protocol()),
            Some(name) if self.has_lost(source, ASSIGNORS, name) => {
                let reason = format!("it uses the assignor {name}, which the target lacks");
                all.push(Doubt::failure(reason, format!("add it to {ASSIGNORS} there")));
            }
            _ => {}
        }
        all
    }

    /// Describes the differences that could hurt clients which are not running now, or later requests.
    pub(super) fn differences(&self, source: &Self) -> Vec<String> {
        if self.configs.is_empty() {
            let unknown = "the target does not show its brokers' configs, so it is unknown whether they suit the clients";
            return vec![format!("warning: {unknown}; grant DescribeConfigs on the cluster")];
        }
        let lost = [
            (AUTO_CREATE, "true", "clients can no longer create a topic by using it"),
            (PROTOCOLS, "consumer", "no consumer can use group.protocol=consumer there"),
        ];
        let lost = lost.into_iter().filter(|(name, word, _)| self.has_lost(source, name, word));
        let smaller = SIZES
            .into_iter()
            .filter(|name| self.number(name).zip(source.number(name)).is_some_and(|(new, old)| new < old));
        let all = lost
            .map(|(name, _, effect)| (name, effect))
            .chain(smaller.map(|name| (name, "it refuses some requests that the source accepts")));
        all.filter_map(|(name, effect)| {
            Some(format!("warning: the target has {name}={}, so {effect}", self.configs.get(name)?))
        })
        .collect()
    }

    fn exceeded(&self, survey: &Survey, reports: &[Report]) -> Vec<String> {
        let transactions = survey.transactions.iter();
        let mut needs =
            Vec::from_iter(transactions.map(|(id, found)| (TRANSACTION_MAX, id, found.timeout_ms.into())));
        for group in survey.groups.iter().map(|found| &found.group) {
            let size = if group.protocol.is_some() { CLASSIC_MAX } else { CONSUMER_MAX };
            needs.push((size, &group.id, group.members.len().try_into().unwrap_or(i64::MAX)));
            for classic in group.members.iter().filter_map(|member| member.classic.as_ref()) {
                needs.extend(
                    [SESSION_MIN, SESSION_MAX].map(|name| (name, &group.id, classic.session_ms.into())),
                );
            }
        }
        // The brokers see all clients of a gateway at its address, so the limit applies unless it has overrides.
        if self.configs.get(&format!("{CONNECTIONS_MAX}.overrides")).is_none_or(String::is_empty) {
            let each = |report: &Report| i64::try_from(report.connections).ok()?.checked_div(self.brokers);
            needs.extend(
                reports.iter().filter_map(|report| Some((CONNECTIONS_MAX, &report.address, each(report)?))),
            );
        }
        let mut problems = BTreeMap::new();
        for (name, id, needed) in needs {
            let is_exceeded =
                |limit: &i64| if name == SESSION_MIN { needed < *limit } else { needed > *limit };
            if let Some(limit) = self.number(name).filter(is_exceeded) {
                problems.entry(name).or_insert_with(|| {
                    format!("the target has {name}={limit}, and {id} needs {needed}; change one of them")
                });
            }
        }
        problems.into_values().collect()
    }

    fn number(&self, name: &str) -> Option<i64> {
        self.configs.get(name)?.parse().ok()
    }

    /// Returns true if the value of a config has this word only at the source.
    fn has_lost(&self, source: &Self, name: &str, word: &str) -> bool {
        let has = |side: &Self| {
            side.configs.get(name).map(|value| value.to_lowercase().contains(&word.to_lowercase()))
        };
        (has(source), has(self)) == (Some(true), Some(false))
    }
}

/// Asks a broker about a group with `group.protocol=consumer`. It offers that request even if the protocol is switched off.
async fn refusal(link: &ClusterLink, broker: i32, group: &str) -> Option<String> {
    let request =
        ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(group.to_owned().into())]);
    let asked = link.call_unlisted::<ConsumerGroupDescribeResponse>(
        broker,
        CONSUMER_GROUP_DESCRIBE,
        &request,
        DESCRIBED,
    );
    let cause = match asked.await {
        Ok(response)
            if response.groups.iter().all(|one| one.error_code != ErrorCode::UnsupportedVersion.number()) =>
        {
            return None;
        }
        Ok(_) => format!(
            "which broker {broker} of the target has switched off; add consumer to its {PROTOCOLS}, and raise the feature group.version to 1"
        ),
        Err(error) => format!("and the target does not confirm that it supports this: {error:#}"),
    };
    Some(format!("the group {group} has group.protocol=consumer, {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn abilities(configs: &[(&str, &str)]) -> Abilities {
        let configs = configs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Abilities { configs, brokers: 2, missing: [OFFSETS.0.to_owned()].into(), refusal: None }
    }

    #[test]
    fn a_lesser_target_is_described() {
        let source = abilities(&[(ASSIGNORS, "uniform,range"), (AUTO_CREATE, "true"), (SIZES[1], "8192")]);
        let target = abilities(&[
            (ASSIGNORS, "org.apache.kafka.coordinator.group.assignor.UniformAssignor"),
            (AUTO_CREATE, "false"),
            (SIZES[1], "4096"),
            (OFFSETS.1, "3"),
            (TRANSACTIONS.1, "3"),
            (CONNECTIONS_MAX, "100"),
        ]);
        let groups = ["uniform", "range"]
            .map(|name| FoundGroup { assignor: Some(name.to_owned()), ..FoundGroup::default() });
        let survey =
            Survey { groups: groups.into(), used_groups: ["g".to_owned()].into(), ..Survey::default() };
        let reports = [200, 202].map(|connections| Report { connections, ..Report::default() });
        let found = [target.lacking(&source, &survey, &reports), target.differences(&source)].concat();
        let expected =
            ["needs 101", "cannot create __consumer_offsets", "assignor range", "enable=false", "bytes=4096"];
        assert_eq!(found.len(), expected.len(), "{found:?}");
        assert!(found.iter().zip(expected).all(|(text, part)| text.contains(part)), "{found:?}");
        assert!(
            source.lacking(&source, &survey, &reports).is_empty() && source.differences(&target).is_empty()
        );
    }
}
