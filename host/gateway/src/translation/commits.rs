//! Keeps the commit with which a member gives up its partitions from being undone.
//!
//! A switch moves the coordinator, so commits fail. librdkafka repeats them after a delay, even if later ones have succeeded by then.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_client::cluster::Partition;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::{Member, MovedGroup};

use super::Exchange;
use crate::messages::{by_partition, errors, field, replace_numbers};

impl Exchange<'_, '_> {
    /// Forwards an OffsetCommit request without the offsets that the member has exceeded during the revocation. They get an error that
    /// no client retries. Returns `None` if the coordinator answers with one of `too_late`.
    pub(super) async fn commit_forwards(
        &mut self,
        group: MovedGroup<'_>,
        member: &Member,
        mut request: Fields,
        too_late: impl Fn(i16) -> bool,
    ) -> anyhow::Result<Option<Fields>> {
        let earlier = group.commits(member).await;
        let sent = by_partition(&request, field::COMMITTED_OFFSET);
        // Each outdated offset goes to a partition that cannot exist, so that the broker still checks the permissions.
        let mut stand_ins = BTreeSet::new();
        let mut indexes = Vec::new();
        for (Partition { topic, index }, offset) in &sent {
            let last = earlier.as_ref().and_then(|earlier| earlier.get(topic)?.get(index));
            let is_outdated = last.is_some_and(|last| offset < last);
            stand_ins.extend(is_outdated.then(|| Partition { topic: topic.clone(), index: !index }));
            indexes.push(if is_outdated { !index } else { *index }.into());
        }
        replace_numbers(&mut request, &[field::PARTITION_INDEX], indexes);
        if !stand_ins.is_empty() {
            tracing::warn!(
                group = request.text(field::GROUP_ID),
                "refused a commit below an earlier one of the same revocation"
            );
        }

        let mut response = self.ask(request).await?;
        if errors(&response).any(too_late) {
            return Ok(None);
        }
        let Some(earlier) = earlier else { return Ok(Some(response)) };
        let sent = BTreeMap::from_iter(sent);
        let mut commits = earlier.clone();
        let mut results = Vec::new();
        for (partition, code) in by_partition(&response, field::ERROR_CODE) {
            if stand_ins.contains(&partition) {
                let is_expected = code == i64::from(ErrorCode::UnknownTopicOrPartition.number());
                let refusal = ErrorCode::RebalanceInProgress.number().into();
                results.extend([(!partition.index).into(), if is_expected { refusal } else { code }]);
                continue;
            }
            results.extend([partition.index.into(), code]);
            if let Some(offset) = sent.get(&partition).filter(|_| code == 0) {
                commits.entry(partition.topic).or_default().insert(partition.index, *offset);
            }
        }
        replace_numbers(&mut response, &[field::PARTITION_INDEX, field::ERROR_CODE], results);
        if commits != earlier {
            group.store_commits(member, commits).await;
        }
        Ok(Some(response))
    }
}
