//! Keeps a commit from failing because its partition is newer than the placeholder in the cluster of its group.

use std::time::Duration;

use tokio::time::sleep;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::Resource;

use super::{Exchange, by_partition};
use crate::{api, field};

/// The pauses in which the coordinator learns of the partition.
const PAUSES_MS: [u64; 3] = [20, 200, 1_000];

impl Exchange<'_, '_> {
    pub(super) async fn with_placeholders(&mut self, request: Fields) -> anyhow::Result<Fields> {
        let (eras, switch, is_away) = (self.eras, &self.shared.switch, self.eras.is_away(self.era));
        if eras.away.is_none() || ![api::OFFSET_COMMIT, api::TXN_OFFSET_COMMIT].contains(&self.key) {
            return self.with_member(request).await;
        }
        let mut pauses = PAUSES_MS.into_iter();
        loop {
            let response = self.with_member(request.clone()).await?;
            let results = by_partition(&response, field::ERROR_CODE);
            let unknown = results
                .iter()
                .filter(|(_, code)| *code == i64::from(ErrorCode::UnknownTopicOrPartition.number()));
            let mut topics = Vec::from_iter(unknown.map(|(partition, _)| partition.topic.as_str()));
            topics.dedup();
            topics.retain(|topic| {
                !eras.is_known(Resource::Topic, topic) || eras.is_away(eras.of_topic(topic)) != is_away
            });
            let Some(pause) =
                pauses.next().filter(|_| !topics.is_empty() && !switch.directory.is_silent(!is_away))
            else {
                return Ok(response);
            };
            switch.complete_placeholders(eras, &topics).await;
            if topics.iter().all(|topic| switch.directory.id_of(topic, !is_away).is_none()) {
                return Ok(response);
            }
            sleep(Duration::from_millis(pause)).await;
        }
    }
}
