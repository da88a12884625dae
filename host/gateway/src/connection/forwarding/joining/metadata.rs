//! Describes both clusters as one. The partitions of a cluster that does not answer are offline, like those of a dead broker.

use std::time::Duration;

use tokio::time::timeout;
use verbatim_net::server::relay::Closed;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::metadata_response::MetadataResponseBroker;
use verbatim_protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::Ignored as _;
use verbatim_switch::Location::{Away, Home};

use super::{Joining, in_order};
use crate::connection::editing::decoded;
use crate::connection::forwarding::upstream;
use crate::messages::items::{Items, Named};
use crate::messages::{self, api, field};
use crate::translation::topic_ids;

const TOPICS: Items = Items::Topics;
const CLAIMS_MAX: Duration = Duration::from_secs(1);
/// The `endpoint_type` with which DescribeCluster asks for brokers.
const OF_BROKERS: i8 = 1;

impl Joining<'_, '_> {
    pub(super) async fn metadata(&mut self, request: &Fields) -> Result<Fields, Closed> {
        let known = self.shared.probe(self.era(Away)).brokers();
        let (home, away) = match known.filter(|_| !self.needs_away(request)) {
            Some(brokers) => {
                let home = self.ask(Home, request.clone()).await?;
                let away = self.describe_unneeded(request, &home, brokers).await?;
                (home, away)
            }
            None => {
                let chosen = self.chosen();
                let near = self.ask(chosen, self.part(TOPICS, request, chosen)).await?;
                let far = self.describe_other(self.part(TOPICS, request, chosen.other())).await?;
                if chosen == Away { (far, near) } else { (near, far) }
            }
        };
        let joined = self.by_topic(&home, &away).await.joined(&[field::BROKERS], &away);
        Ok(in_order(TOPICS, request, &joined))
    }

    /// Returns true if a request names a topic of the cluster without the route, or asks for more than its running brokers.
    fn needs_away(&self, request: &Fields) -> bool {
        TOPICS.of(request).into_iter().any(|item| self.shared.owner(self.eras, item) == Away)
            || request.number(field::INCLUDE_FENCED_BROKERS).is_some_and(|flag: i8| flag != 0)
            || request.number(field::ENDPOINT_TYPE).is_some_and(|kind: i8| kind != OF_BROKERS)
    }

    /// Describes the cluster without the route for a client that may use nothing of it, and so must not wait for it.
    async fn describe_unneeded(
        &mut self,
        request: &Fields,
        home: &Fields,
        brokers: Vec<MetadataResponseBroker>,
    ) -> Result<Fields, Closed> {
        let shared = self.shared;
        let eras = self.eras;
        let is_for_all = self.sent.api.key == api::METADATA
            && request.items(TOPICS.array()).is_none_or(|topics| topics.is_empty() && self.sent.version == 0);
        if shared.clusters.switch.directory.is_silent(Away) || eras.failure.is_some() {
            return Ok(self.offline(home));
        } else if !is_for_all {
            return self.last_known(brokers, Vec::new());
        }
        match shared.unless_overdue(eras, self.era(Away), self.ask(Away, request.clone())).await {
            Some(Err(_)) if self.chosen() == Home => Ok(self.offline(home)),
            Some(result) => result,
            None => {
                self.forwarder.session.abandon(eras).await.map_err(upstream)?;
                self.last_known(brokers, self.last_known_topics(home)?)
            }
        }
    }

    /// Sends the whole request to both clusters, because its cursor must name one of its topics.
    pub(super) async fn page_of_partitions(&mut self, request: &Fields) -> Result<Fields, Closed> {
        if !TOPICS.of(request).is_empty() && !self.needs_away(request) {
            return self.ask(Home, request.clone()).await;
        }
        let chosen = self.chosen();
        let near = self.ask(chosen, request.clone()).await?;
        let far = self.describe_other(request.clone()).await?;
        let (home, away) = if chosen == Away { (far, near) } else { (near, far) };
        let mut joined = self.by_topic(&home, &away).await;
        let [page, other] = [joined.clone(), away]
            .map(|one| decoded::<DescribeTopicPartitionsRequest>(self.sent, one.into_frame()));
        joined.replace_body(&shortened(page?, other?)).map_err(Closed::because)?;
        Ok(joined)
    }

    async fn by_topic(&mut self, home: &Fields, away: &Fields) -> Fields {
        let is_new =
            |item| matches!(item, Named::Name(resource, name) if !self.eras.is_known(resource, name));
        if self.sent.names().next().is_none()
            && TOPICS.of(home).into_iter().chain(TOPICS.of(away)).any(is_new)
        {
            let read =
                timeout(CLAIMS_MAX, self.eras.rest.link.read_claims()).await.map_err(Into::into).flatten();
            read.ignored("the owner of a new topic is unknown, so it only appears in a later response");
        }
        self.part(TOPICS, home, Home).joined(TOPICS.array(), &self.part(TOPICS, away, Away))
    }

    /// Asks the cluster that the client has not chosen. If the waves' cluster is silent, describes their placeholders
    /// instead, so that the client's permissions still apply.
    async fn describe_other(&mut self, mut request: Fields) -> Result<Fields, Closed> {
        let other = self.chosen().other();
        if !self.shared.clusters.switch.directory.is_silent(other)
            && self.eras.failure.is_none()
            && let Ok(response) = self.ask(other, request.clone()).await
        {
            return Ok(response);
        } else if other == Home {
            return Err(Closed::because("the cluster with the route does not answer"));
        }
        request.set(field::ALLOW_AUTO_TOPIC_CREATION, 0);
        let placeholders = self.ask(Home, request).await?;
        Ok(self.offline(&placeholders))
    }

    /// Turns a response about placeholders into one about their topics in a cluster without brokers.
    fn offline(&self, placeholders: &Fields) -> Fields {
        let mut response = placeholders.with_items(&[field::BROKERS], []);
        response.change_uuids(field::TOPIC_ID, |id| {
            topic_ids::at_owner(&self.shared.clusters.switch.directory, self.eras, id).unwrap_or(0)
        });
        remove_leaders(&mut response);
        response
    }
}

fn remove_leaders(response: &mut Fields) {
    let mut codes = Vec::new();
    for one in response.all(&[field::ERROR_CODE, field::LEADER_ID]) {
        match (one.name, codes.last_mut()) {
            (field::LEADER_ID, Some(code)) => *code = ErrorCode::LeaderNotAvailable.number().into(),
            _ => codes.push(one.number()),
        }
    }
    messages::replace_numbers(response, &[field::ERROR_CODE], codes);
    response.change_numbers(&[field::LEADER_ID, field::LEADER_EPOCH], |_| -1);
}

/// Ends a joined page where the first of the two clusters has ended its own.
fn shortened(
    mut page: DescribeTopicPartitionsResponse,
    other: DescribeTopicPartitionsResponse,
) -> DescribeTopicPartitionsResponse {
    let cursors = page.next_cursor.take().into_iter().chain(other.next_cursor);
    page.next_cursor = cursors.min_by_key(|one| (one.topic_name.clone(), one.partition_index));
    page.topics.sort_by(|one, other| one.name.cmp(&other.name));
    if let Some(end) = &page.next_cursor {
        let end = (Some(&end.topic_name), end.partition_index);
        page.topics.retain_mut(|topic| {
            topic.partitions.retain(|one| (topic.name.as_ref(), one.partition_index) < end);
            topic.name.as_ref() < end.0 || !topic.partitions.is_empty()
        });
    }
    page
}

#[cfg(test)]
mod tests {
    use verbatim_protocol::messages::TopicName;
    use verbatim_protocol::messages::describe_topic_partitions_response::{
        Cursor, DescribeTopicPartitionsResponsePartition as Described,
        DescribeTopicPartitionsResponseTopic as Topic,
    };

    use super::*;

    fn page(
        topics: &[(&'static str, i32)],
        next: Option<(&'static str, i32)>,
    ) -> DescribeTopicPartitionsResponse {
        let topics = topics.iter().map(|&(name, count)| {
            Topic::default().with_name(Some(TopicName(name.into()))).with_partitions(
                (0..count).map(|index| Described::default().with_partition_index(index)).collect(),
            )
        });
        let next = next.map(|(name, index)| {
            Cursor::default().with_topic_name(TopicName(name.into())).with_partition_index(index)
        });
        DescribeTopicPartitionsResponse::default().with_topics(topics.collect()).with_next_cursor(next)
    }

    #[test]
    fn a_page_ends_at_the_earlier_cursor() {
        let joined = page(&[("b", 3), ("c", 1), ("a", 2)], Some(("c", 1)));
        assert_eq!(
            shortened(joined.clone(), page(&[], Some(("b", 2)))),
            page(&[("a", 2), ("b", 2)], Some(("b", 2)))
        );
        assert_eq!(shortened(joined.clone(), page(&[], Some(("b", 0)))), page(&[("a", 2)], Some(("b", 0))));
        assert_eq!(shortened(joined, page(&[], None)), page(&[("a", 2), ("b", 3), ("c", 1)], Some(("c", 1))));
    }
}
