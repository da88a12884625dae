//! Keeps groups from noticing that a placeholder in their cluster is older than a partition, or is being renewed.

mod decisions;

use std::time::Duration;

use tokio::time::sleep;
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::Resource;

use self::decisions::{Access, Renewal, may_be_placeholder, must_wait, next_pause, unknown_topics};
use super::Exchange;
use crate::messages::{by_partition, field};

const RENEWAL_PAUSE: Duration = Duration::from_millis(50);

impl Exchange<'_, '_> {
    pub(super) async fn with_placeholders(&mut self, request: Fields) -> anyhow::Result<Fields> {
        let Some(Access::Commit) = self.access() else { return self.with_member(request).await };
        let eras = self.eras;
        let switch = &self.clusters.switch;
        let coordinator = eras.location(self.era);
        let owner =
            |topic: &str| eras.is_known(Resource::Topic, topic).then(|| eras.location(eras.of_topic(topic)));
        let mut repeated = 0;
        loop {
            let response = self.with_member(request.clone()).await?;
            let results = by_partition(&response, field::ERROR_CODE);
            let mut topics = unknown_topics(&results);
            topics.retain(|topic| may_be_placeholder(owner(topic), coordinator));
            let is_owner_silent = switch.directory.is_silent(coordinator.other());
            let Some(pause) = next_pause(repeated, &topics, is_owner_silent) else { return Ok(response) };
            switch.complete_placeholders(eras, &topics).await;
            if topics.iter().all(|topic| switch.directory.id_of(topic, coordinator.other()).is_none()) {
                return Ok(response);
            }
            sleep(pause).await;
            repeated += 1;
        }
    }

    /// Waits for the renewals that concern a request. Its topic ids must be translated afterwards.
    pub(crate) async fn outlast_renewals(&mut self, request: &Fields) -> anyhow::Result<()> {
        if self.eras.away.is_none() {
            return Ok(());
        }
        while self.access().is_some_and(|access| self.meets_renewal(access, request)) {
            self.wait(sleep(RENEWAL_PAUSE)).await?;
        }
        Box::pin(self.clusters.switch.directory.follow_renewals(self.eras)).await;
        Ok(())
    }

    /// Returns what the request does with commits, while there are placeholders.
    fn access(&self) -> Option<Access> {
        self.eras.away.as_ref().and(Access::of(self.key))
    }

    fn meets_renewal(&self, access: Access, request: &Fields) -> bool {
        let eras = self.eras;
        let names = Vec::from_iter(request.all(&[field::NAME]).map(|name| name.text()));
        eras.rest.link.renewals().iter().any(|renewing| {
            let renewal = Renewal {
                topic: &renewing.topic,
                owner: eras.location(eras.of_topic(&renewing.topic)),
                is_abandoned: renewing.is_abandoned,
            };
            must_wait(access, &names, eras.location(self.era), renewal)
        })
    }
}
