//! Keeps the members of a dissolved group from skipping records when they reset a position to the end.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_client::cluster::Partition;
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::MovedGroup;

use super::{Exchange, by_partition, replace_numbers};

const LATEST: i64 = -1;
const OFFSET: &str = "offset";

impl Exchange<'_, '_> {
    /// Forwards the ListOffsets request of a client that may be a member of these groups.
    pub(crate) async fn list_offsets(
        &mut self,
        groups: &[MovedGroup<'_>],
        request: Fields,
    ) -> anyhow::Result<Fields> {
        let asked = by_partition(&request, "timestamp").into_iter().filter(|(_, time)| *time == LATEST);
        let asked = BTreeSet::<Partition>::from_iter(asked.map(|(partition, _)| partition));
        let mut response = self.ask(request).await?;
        let listed = by_partition(&response, OFFSET);
        let mut ends =
            BTreeMap::from_iter(listed.iter().filter(|(partition, _)| asked.contains(partition)).cloned());
        for group in groups {
            group.lower_ends(&mut ends).await;
        }
        let offsets = listed.iter().map(|(partition, offset)| *ends.get(partition).unwrap_or(offset));
        replace_numbers(&mut response, &[OFFSET], offsets.collect());
        Ok(response)
    }
}
