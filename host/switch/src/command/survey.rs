//! Reads the producers, transactions and group members of a cluster.

mod members;
mod producers;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use verbatim_client::cluster::{Partition, Producer, TopicInfo, Topics};
use verbatim_mirror::selection::Selection;
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TransactionalId,
};
use verbatim_protocol::shape::transactions::{DESCRIBE_TRANSACTIONS, DESCRIBED};

pub(crate) use self::members::{FoundGroup, read as groups};
use crate::cluster::coordinators::KEYS_MAX;
use crate::cluster::link::ClusterLink;
use crate::cluster::link::of_applications;
use crate::command::leaving::Leaving;
use crate::records::handover::Identity;
use crate::records::usage::Resource;

const TRANSACTIONAL_ID_NOT_FOUND: i16 = 105;

/// What a migration moves.
#[derive(Clone, Debug)]
pub struct Scope {
    pub topics: BTreeSet<String>,
    /// Selects the topics that the operator has excluded, and the groups.
    pub excluded: Selection,
    pub groups: Selection,
    /// The selected groups with offsets for the topics.
    pub readers: BTreeSet<String>,
}

/// The state of the source's topics, producers and groups that are selected, or that clients of the gateways use.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(crate) at_ms: i64,
    /// The selected topics, and their producers.
    pub(crate) topics: Vec<TopicInfo>,
    pub(crate) producers: Vec<(Partition, Producer)>,
    pub(crate) transactions: BTreeMap<String, Transaction>,
    /// The groups with members.
    pub(crate) groups: Vec<FoundGroup>,
    /// What the clients of the gateways have used, without deleted topics and groups.
    pub(crate) used_topics: BTreeSet<String>,
    pub(crate) used_groups: BTreeSet<String>,
    pub(crate) used_producers: BTreeSet<i64>,
    /// The topics among them that no client has used lately, and all that are not selected.
    pub(crate) idle_topics: BTreeSet<String>,
    pub(crate) unselected: BTreeSet<String>,
}

/// A transactional id at its coordinator.
#[derive(Debug)]
pub(crate) struct Transaction {
    pub(crate) producer: Identity,
    pub(crate) timeout_ms: i32,
    /// Tells one transaction from the next.
    pub(crate) start_ms: i64,
    pub(crate) state: String,
    pub(crate) partitions: Vec<Partition>,
}

impl Transaction {
    pub(crate) fn has_committed(&self) -> Option<bool> {
        match self.state.as_str() {
            "CompleteCommit" => Some(true),
            "CompleteAbort" => Some(false),
            _ => None,
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.state != "Empty" && self.has_committed().is_none()
    }
}

impl Survey {
    /// Returns the first offsets of the open transactions that belong to no client of a gateway, or that their coordinator does not know.
    pub(crate) fn foreign_transactions(&self) -> BTreeSet<(Partition, i64)> {
        let known =
            self.transactions.values().flat_map(|one| one.partitions.iter().map(|of| (of, one.producer.id)));
        let known = BTreeSet::from_iter(known);
        let open = self
            .producers
            .iter()
            .filter(|(of, one)| one.transaction_start >= 0 && !known.contains(&(of, one.id)));
        open.map(|(of, one)| (of.clone(), one.transaction_start)).collect()
    }

    /// Reads the source. For a wave, it looks at no other topics than those of the scope.
    pub(crate) async fn read(
        leaving: &Leaving<'_>,
        scope: &Scope,
        transactional_ids: &[String],
        is_wave: bool,
    ) -> anyhow::Result<Self> {
        let link = leaving.source;
        let home = leaving.home;
        let of_topics = async {
            let names = Vec::from_iter(scope.topics.iter().cloned());
            let among = if is_wave { Topics::Named(&names) } else { Topics::All };
            let mut topics = link.with_address(link.cluster.topics(among).await)?;
            let existing = of_applications(&topics);
            topics.retain(|topic| scope.topics.contains(&topic.name));
            Ok((link.producers(&topics).await?, topics, existing))
        };
        let ((producers, topics, existing), transactions, (groups, used_groups)) = tokio::try_join!(
            of_topics,
            link.transactions(transactional_ids),
            groups(leaving, &scope.readers)
        )?;
        let mut used_topics = home.used_topics()?;
        used_topics.retain(|name, _| existing.contains(name));
        let used_producers =
            home.used_since(Resource::Producer, 0).iter().filter_map(|id| id.parse().ok()).collect();
        Ok(Self {
            at_ms: now_ms(),
            topics,
            producers,
            transactions,
            groups,
            idle_topics: used_topics
                .iter()
                .filter(|(_, is_idle)| **is_idle)
                .map(|(name, _)| name.clone())
                .collect(),
            used_topics: used_topics.into_keys().collect(),
            unselected: &existing - &scope.topics,
            used_groups,
            used_producers,
        })
    }
}

impl ClusterLink {
    pub(crate) async fn is_ongoing(&self, transactional_id: &str) -> bool {
        let found = self.transactions(&[transactional_id.to_owned()]).await;
        found.is_ok_and(|found| found.values().any(|one| one.state == "Ongoing"))
    }

    pub(crate) async fn transactions(&self, ids: &[String]) -> anyhow::Result<BTreeMap<String, Transaction>> {
        let mut all = BTreeMap::new();
        for ids in ids.chunks(KEYS_MAX) {
            all.extend(self.some_transactions(ids).await?);
        }
        Ok(all)
    }

    async fn some_transactions(&self, ids: &[String]) -> anyhow::Result<Vec<(String, Transaction)>> {
        let asked = self.by_coordinator(ids).await?.into_iter().map(|(node, ids)| async move {
            let ids = ids.into_iter().map(|id| TransactionalId(id.into())).collect();
            let request = DescribeTransactionsRequest::default().with_transactional_ids(ids);
            self.call_unlisted::<DescribeTransactionsResponse>(
                node,
                DESCRIBE_TRANSACTIONS,
                &request,
                DESCRIBED,
            )
            .await
        });
        let states = try_join_all(asked).await?.into_iter().flat_map(|response| response.transaction_states);
        let found = states.filter(|one| one.error_code != TRANSACTIONAL_ID_NOT_FOUND).map(|one| {
            self.accepted(one.error_code, "transactional id", &one.transactional_id)?;
            let producer = Identity { id: one.producer_id.0, epoch: one.producer_epoch };
            let partitions = one.topics.iter().flat_map(|of| {
                of.partitions.iter().map(|index| Partition { topic: of.topic.to_string(), index: *index })
            });
            let found = Transaction {
                partitions: partitions.collect(),
                producer,
                timeout_ms: one.transaction_timeout_ms,
                start_ms: one.transaction_start_time_ms,
                state: one.transaction_state.to_string(),
            };
            Ok((one.transactional_id.to_string(), found))
        });
        found.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_healthy_transaction_hides_no_hanging_one_of_its_producer() {
        let of = |topic: &str| Partition { topic: topic.to_owned(), index: 0 };
        let writes = [("healthy", 7, 10), ("hanging", 7, 20), ("ended", 7, -1), ("healthy", 8, 30)];
        let producers = writes.map(|(topic, id, transaction_start)| {
            let one = Producer {
                id,
                epoch: 0,
                last_sequence: 0,
                last_timestamp: 0,
                coordinator_epoch: 0,
                transaction_start,
            };
            (of(topic), one)
        });
        let producer = Identity { id: 7, epoch: 0 };
        let state = "Ongoing".to_owned();
        let open =
            Transaction { producer, timeout_ms: 0, start_ms: 0, state, partitions: vec![of("healthy")] };
        let survey = Survey {
            producers: producers.into(),
            transactions: [("busy".to_owned(), open)].into(),
            ..Survey::default()
        };
        assert_eq!(survey.foreign_transactions(), [(of("hanging"), 20), (of("healthy"), 30)].into());
    }
}
