//! The tasks of a gateway while both clusters own something.
//!
//! They create and grow placeholders, restore the commits after an interrupted renewal, and save the commits of each cluster's groups at
//! the other one for a fail-over.

use std::time::Duration;

use anyhow::Context as _;
use tokio::time::{sleep, timeout};
use verbatim_client::BoxFuture;

use super::Participant;
use crate::cluster::placeholders::described;
use crate::cluster::stored::renewals::without_marks;
use crate::gateway::eras::Eras;
use crate::ignored::Ignored as _;
use crate::records::moving_set::Location;
use crate::records::route::Stage;
use crate::records::usage::Resource;
use crate::timings::timings;

/// The time within which a topic that was created or grown without a gateway gets its placeholder.
const INTERVAL: Duration = Duration::from_secs(3);

impl Participant {
    pub(super) async fn keep_completing_placeholders(&self) -> ! {
        loop {
            let eras = self.gate.eras();
            if self.gate.has_lease() && self.gate.stage() < Stage::Draining {
                self.complete_placeholders(&eras, &[]).await;
                if let Err(error) = self.complete_renewals(&eras).await {
                    self.task_errors.lock().placeholders = Some(format!("{error:#}"));
                }
            }
            _ = timeout(INTERVAL, self.gate.after_change(&eras)).await;
        }
    }

    /// Creates and grows placeholders, and reports failures on the status page.
    pub fn complete_placeholders<'a>(&'a self, eras: &'a Eras, needed: &'a [&'a str]) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let problem = match self.directory.complete(eras, needed).await {
                Ok(failures) => described(&failures),
                Err(error) => Some(format!("new topics: {error:#}")),
            };
            self.task_errors.lock().placeholders = problem;
        })
    }

    /// Restores the commits that a dead command has saved. Their placeholders exist again by now.
    async fn complete_renewals(&self, eras: &Eras) -> anyhow::Result<()> {
        let home = &eras.rest.link;
        let Some(away) = &eras.away else { return Ok(()) };
        let renewals = home.renewals();
        let abandoned =
            Vec::from_iter(renewals.iter().filter(|one| one.is_abandoned).map(|one| one.topic.as_str()));
        for (link, location) in [(home, Location::Home), (away, Location::Away)] {
            let mut topics = abandoned.clone();
            // The commits for a topic that its owner has deleted are not needed.
            topics.retain(|topic| {
                eras.location(eras.of_topic(topic)) != location
                    && self.directory.id_of(topic, location.other()).is_some()
            });
            if !topics.is_empty() {
                link.with_address(link.copies.restore_commits(&topics).await).with_context(|| {
                    format!("{} until the interrupted `verbatim migrate` is repeated", topics.join(", "))
                })?;
            }
        }
        home.store.write(&without_marks(&abandoned)).await
    }

    pub(super) async fn keep_saving_commits(&self) -> ! {
        loop {
            sleep(timings().saving_interval).await;
            if self.gate.has_lease() && self.gate.stage() < Stage::Draining {
                // The status page reports a cluster that does not answer.
                self.save_commits(&self.gate.eras())
                    .await
                    .ignored("the commits for a fail-over are not saved");
            }
        }
    }

    async fn save_commits(&self, eras: &Eras) -> anyhow::Result<()> {
        let home = &eras.rest.link;
        let Some(away) = &eras.away else {
            for link in [&self.first].into_iter().chain(&self.second) {
                link.store.write(&link.without_saved_commits()).await?;
            }
            return Ok(());
        };
        home.save_commits(away, &eras.used(Resource::Group, Location::Away)).await?;
        away.save_commits(home, &eras.used(Resource::Group, Location::Home)).await
    }
}
