//! Keeps the commit with which a member gives up its partitions from being undone.
//!
//! A switch moves the coordinator, so commits fail. librdkafka repeats them after a delay, even if later ones have succeeded by then.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_protocol::ErrorCode;
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::{Member, MovedGroup};

use super::{ERROR, Exchange};

const TOPIC: &str = "name";
const INDEX: &str = "partition_index";

impl Exchange<'_, '_> {
    /// Forwards an OffsetCommit request without the offsets that the member has exceeded during the revocation.
    pub(super) async fn commit_forwards(
        &mut self,
        group: MovedGroup<'_>,
        member: &Member,
        mut request: Fields,
    ) -> anyhow::Result<Fields> {
        let Some(earlier) = group.commits(member).await else { return self.ask(request).await };
        let sent = by_partition(&request, "committed_offset");
        // Each of them goes to a partition that cannot exist, so that the broker still checks the permissions.
        let (mut stand_ins, mut indexes) = (BTreeSet::new(), Vec::new());
        for ((topic, index), offset) in &sent {
            let is_outdated =
                earlier.get(topic).and_then(|all| all.get(index)).is_some_and(|last| offset < last);
            stand_ins.extend(is_outdated.then(|| (topic.clone(), !index)));
            indexes.push(if is_outdated { !index } else { *index });
        }
        replace(&mut request, &[INDEX], indexes);
        if !stand_ins.is_empty() {
            tracing::warn!(
                group = request.text("group_id"),
                "ignored a commit below an earlier one of the same revocation"
            );
        }

        let mut response = self.ask(request).await?;
        let (sent, mut commits, mut results) = (BTreeMap::from_iter(sent), earlier.clone(), Vec::new());
        for (partition, code) in by_partition(&response, ERROR) {
            if stand_ins.contains(&partition) {
                let is_expected = code == i64::from(ErrorCode::UnknownTopicOrPartition.number());
                results.extend([!partition.1, if is_expected { 0 } else { code }]);
                continue;
            }
            results.extend([partition.1, code]);
            if let Some(offset) = sent.get(&partition).filter(|_| code == 0) {
                commits.entry(partition.0).or_default().insert(partition.1, *offset);
            }
        }
        replace(&mut response, &[INDEX, ERROR], results);
        if commits != earlier {
            group.store_commits(member, commits).await;
        }
        Ok(response)
    }
}

/// Returns a number of each partition, in the order of the message.
fn by_partition(message: &Fields, name: &str) -> Vec<((String, i64), i64)> {
    let (mut topic, mut index, mut all) = ("", 0, Vec::new());
    for field in message.all(&[TOPIC, INDEX, name]) {
        match field.name {
            // A longer name is invalid, and would be copied for each partition.
            TOPIC => {
                topic = Some(field.text()).filter(|name| name.len() <= u8::MAX.into()).unwrap_or_default()
            }
            INDEX => index = field.number(),
            _ => all.push(((topic.to_owned(), index), field.number())),
        }
    }
    all
}

fn replace(message: &mut Fields, names: &[&str], numbers: Vec<i64>) {
    let mut numbers = numbers.into_iter();
    message.change_numbers(names, |old| numbers.next().unwrap_or(old));
}
