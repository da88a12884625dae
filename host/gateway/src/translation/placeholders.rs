//! Keeps groups from noticing that a placeholder in their cluster is older than a partition, or is being renewed.

use std::time::Duration;

use tokio::time::sleep;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::Resource;

use super::{Exchange, by_partition};
use crate::{api, field};

/// The pauses in which the coordinator learns of the partition.
const PAUSES_MS: [u64; 3] = [20, 200, 1_000];
const RENEWAL_PAUSE: Duration = Duration::from_millis(50);

impl Exchange<'_, '_> {
    pub(super) async fn with_placeholders(&mut self, request: Fields) -> anyhow::Result<Fields> {
        let eras = self.eras;
        let switch = &self.shared.switch;
        let is_away = self.eras.is_away(self.era);
        if eras.away.is_none() || !self.is_commit() {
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

    /// Waits for the renewals that concern a request. Its topic ids must be translated afterwards.
    pub(crate) async fn outlast_renewals(&mut self, request: &Fields) -> anyhow::Result<()> {
        if self.eras.away.is_none() {
            return Ok(());
        }
        while (self.is_commit() || self.key == api::OFFSET_FETCH) && self.meets_renewal(request) {
            self.wait(sleep(RENEWAL_PAUSE)).await?;
        }
        Box::pin(self.shared.switch.directory.follow_renewals(self.eras)).await;
        Ok(())
    }

    fn is_commit(&self) -> bool {
        [api::OFFSET_COMMIT, api::TXN_OFFSET_COMMIT].contains(&self.key)
    }

    /// Returns true if a commit could be deleted with a placeholder, or a consumer could miss its commit and be reset.
    /// Commits are safe once the command is dead, because the saved ones replace none.
    fn meets_renewal(&self, request: &Fields) -> bool {
        let eras = self.eras;
        let names = || request.all(&[field::NAME]).map(|name| name.text());
        eras.rest.link.renewals().iter().any(|renewal| {
            eras.is_away(eras.of_topic(&renewal.topic)) != eras.is_away(self.era)
                && !(self.is_commit() && renewal.is_abandoned)
                && (names().next().is_none() || names().any(|name| name == renewal.topic))
        })
    }
}
