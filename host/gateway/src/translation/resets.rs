//! Keeps the members of a dissolved group from skipping records when they reset a position to the end.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use verbatim_client::cluster::{At, Partition};
use verbatim_client::table::offset;
use verbatim_protocol::ApiKey;
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::Resuming;

use super::Exchange;
use crate::messages::{by_partition, field, replace_numbers};

/// The APIs with which a member finds its positions.
pub(crate) const POSITIONING: [i16; 2] = [ApiKey::OffsetFetch.number(), ApiKey::ListOffsets.number()];
const LATEST: i64 = -1;

impl Exchange<'_, '_> {
    pub(crate) async fn with_resets(
        &mut self,
        client: &Resuming<'_>,
        request: Fields,
    ) -> anyhow::Result<Fields> {
        if self.key == ApiKey::ListOffsets.number() {
            return self.list_offsets(client, request).await;
        }
        let group = request.text(field::GROUP_ID).to_owned();
        let response = self.with_member(request).await?;
        client.expect_resets(&group, &without_commit(&response)).await?;
        Ok(response)
    }

    async fn list_offsets(&mut self, client: &Resuming<'_>, request: Fields) -> anyhow::Result<Fields> {
        let latest = asked_for_end(&request);
        let cluster = &self.era.link.cluster;
        let mut response = self.ask(request).await?;
        let listed = by_partition(&response, field::OFFSET);
        let earlier = client.take_resets(&with_offset(&response)).await?;
        // Below the log start, the member would reset its position again, and get the present end.
        let lowered =
            to_lower(&listed, &latest, &earlier).into_iter().map(|(partition, earlier)| async move {
                offset(cluster, partition, At::Earliest).await.map(|start| (partition, start.max(earlier)))
            });
        let lowered = BTreeMap::from_iter(try_join_all(Vec::from_iter(lowered)).await?);
        let offsets = listed.iter().map(|(partition, offset)| *lowered.get(partition).unwrap_or(offset));
        replace_numbers(&mut response, &[field::OFFSET], offsets.collect());
        Ok(response)
    }
}

fn without_commit(response: &Fields) -> BTreeSet<Partition> {
    partitions(response, field::COMMITTED_OFFSET, |offset| offset < 0)
}

fn asked_for_end(request: &Fields) -> BTreeSet<Partition> {
    partitions(request, field::TIMESTAMP, |time| time == LATEST)
}

fn with_offset(response: &Fields) -> BTreeSet<Partition> {
    partitions(response, field::OFFSET, |offset| offset >= 0)
}

/// Returns the partitions for which `is_meant` accepts the value of this field.
fn partitions(message: &Fields, name: &str, is_meant: impl Fn(i64) -> bool) -> BTreeSet<Partition> {
    let meant = by_partition(message, name).into_iter().filter(|(_, number)| is_meant(*number));
    meant.map(|(partition, _)| partition).collect()
}

/// Returns the partitions whose end a member has asked for, with their ends before the switch if these are lower.
fn to_lower<'a>(
    listed: &'a [(Partition, i64)],
    latest: &BTreeSet<Partition>,
    earlier: &BTreeMap<Partition, i64>,
) -> Vec<(&'a Partition, i64)> {
    let asked = listed.iter().filter(|(partition, _)| latest.contains(partition));
    let lower = |(partition, end): &'a (Partition, i64)| {
        Some((partition, *earlier.get(partition).filter(|earlier| *earlier < end)?))
    };
    asked.filter_map(lower).collect()
}

#[cfg(test)]
mod tests {
    use anyhow::Context as _;
    use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    use verbatim_protocol::messages::list_offsets_response::{
        ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
    };
    use verbatim_protocol::messages::offset_fetch_response::{
        OffsetFetchResponsePartition, OffsetFetchResponseTopic,
    };
    use verbatim_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse, OffsetFetchResponse};
    use verbatim_protocol::protocol::Encodable;
    use verbatim_protocol::shape::fields::Shapes;

    use super::*;

    const VERSION: i16 = 1;

    fn frame(header_bytes: usize, body: &impl Encodable) -> anyhow::Result<bytes::Bytes> {
        let mut frame = vec![0; header_bytes];
        body.encode(&mut frame, VERSION)?;
        Ok(frame.into())
    }

    #[test]
    fn the_steps_of_a_reset_are_recognized() -> anyhow::Result<()> {
        let offset_fetch = Shapes::of(ApiKey::OffsetFetch.number()).context("no shapes")?;
        let list_offsets = Shapes::of(ApiKey::ListOffsets.number()).context("no shapes")?;
        // An offset or a timestamp, and whether it means no commit, the end, and a found offset.
        let cases = [
            (-2, [true, false, false]),
            (-1, [true, true, false]),
            (0, [false, false, true]),
            (1, [false, false, true]),
        ];
        for (number, expected) in cases {
            let partition = OffsetFetchResponsePartition::default().with_committed_offset(number);
            let topic = OffsetFetchResponseTopic::default().with_partitions(vec![partition]);
            let commits = frame(4, &OffsetFetchResponse::default().with_topics(vec![topic]))?;
            let partition = ListOffsetsPartition::default().with_timestamp(number);
            let topic = ListOffsetsTopic::default().with_partitions(vec![partition]);
            let question = frame(10, &ListOffsetsRequest::default().with_topics(vec![topic]))?;
            let partition = ListOffsetsPartitionResponse::default().with_offset(number);
            let topic = ListOffsetsTopicResponse::default().with_partitions(vec![partition]);
            let answer = frame(4, &ListOffsetsResponse::default().with_topics(vec![topic]))?;
            let found = [
                without_commit(&offset_fetch.response(VERSION, commits)?),
                asked_for_end(&list_offsets.request(VERSION, question)?),
                with_offset(&list_offsets.response(VERSION, answer)?),
            ];
            assert_eq!(found.map(|partitions| !partitions.is_empty()), expected, "{number}");
        }
        Ok(())
    }

    #[test]
    fn a_reset_to_the_end_returns_to_the_end_before_the_switch() {
        let of = |index| Partition { topic: "a".to_owned(), index };
        // Whether the end was asked for, the offset in the response, the end before the switch, and the result.
        let cases = [
            (true, 9, Some(5), Some(5)),
            (true, 5, Some(5), None),
            (true, -1, Some(5), None),
            (true, 9, None, None),
            (false, 9, Some(5), None),
        ];
        for case @ (is_latest, listed, earlier, expected) in cases {
            let listed = [(of(0), listed)];
            let latest = BTreeSet::from([of(i32::from(!is_latest))]);
            let earlier = earlier.map(|end| (of(0), end)).into_iter().collect();
            assert_eq!(to_lower(&listed, &latest, &earlier).pop().map(|(_, end)| end), expected, "{case:?}");
        }
    }
}
