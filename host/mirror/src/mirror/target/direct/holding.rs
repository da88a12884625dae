//! Gives copies the configs that they need until their promotion, also after someone else has changed them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterError, Permit as _};

use super::{DirectTarget, of_target, retriable};
use crate::configs::overrides;
use crate::direct::configuring::{Cause, Configuring};
use crate::direct::held::{ConfiguredCopy, TIMESTAMP_TYPE, restamps};
use crate::direct::housekeeping::Cleaner;
use crate::direct::records::{Fillers, Stage};
use crate::mirror::partition_error::PartitionError;
use crate::mirror::topic::Topic;

/// The time within which a broker's logs apply a config that it reports.
const APPLYING: Duration = Duration::from_millis(500);
/// The number of times that the type of timestamps is restored for one write.
const RESTORED_MAX: usize = 3;

/// The knowledge by which a mirror notices the changes of others.
#[derive(Debug, Default)]
pub(super) struct ConfigWatch {
    /// The overrides of the copies that have not changed since this mirror held them.
    overrides: BTreeMap<String, BTreeMap<String, String>>,
    /// The last time at which a copy had `LogAppendTime`.
    restamping: Option<Instant>,
}

impl DirectTarget {
    /// Gives a topic the configs of a copy, as far as the target allows, and tells its partitions the result.
    pub(in crate::mirror) fn hold<'a>(
        &'a self,
        topic: &'a Topic,
    ) -> BoxFuture<'a, Result<(), PartitionError>> {
        Box::pin(async move {
            let claims = &self.claims;
            let _turn = topic.changing.lock().await;
            topic.doubt_held();
            let state = self.state_of(topic).await?;
            self.config.mandate().check().await.map_err(of_target)?;
            if state.stage != Stage::Copy {
                return Ok(());
            }
            let real = claims.real_configs(&topic.copy).await.map_err(of_target)?;
            self.follow_default(&topic.copy, &real).await.map_err(of_target)?;
            let (configs, mut fillers) = self.stored(&state.claim).map_err(of_target)?;
            if fillers.contains(&Fillers::Cleaning) && self.housekeeping().await?.cleaner == Cleaner::Timed {
                fillers.push(Fillers::Rolling);
            }
            let was_restamping = restamps(&real);
            let note_restamping =
                || was_restamping.then(|| self.watched.lock().restamping = Some(Instant::now()));
            note_restamping();
            let mut copy = Configuring::copy(claims, &self.ignored, &state, real);
            let unmet = copy.hold(&configs, &fillers).await.map_err(retriable)?;
            note_restamping();
            unmet
                .iter()
                .for_each(|unmet| tracing::debug!(topic = topic.copy, %unmet, "a copy keeps its own config"));
            if restamps(&copy.real) {
                let is_refused = unmet
                    .iter()
                    .any(|one| one.change.0 == TIMESTAMP_TYPE && matches!(one.cause, Cause::Refused(_)));
                return Err(restamping(topic, is_refused));
            }
            let held = ConfiguredCopy::new(state.claim.clone(), &configs, &copy.real);
            self.check_properties(&held.properties)?;
            self.config.admission().inspect(|admission| admission.follow(&topic.copy, &held.properties));
            self.watched.lock().overrides.insert(topic.copy.clone(), overrides(&copy.real));
            topic.hold(Arc::new(held));
            Ok(())
        })
    }

    /// Ensures that a leader keeps the timestamps of the next write. A tool that resets configs would otherwise spoil the copy.
    pub(in crate::mirror) async fn keep_timestamps(
        &self,
        topic: &Topic,
        leader: i32,
    ) -> Result<(), PartitionError> {
        if topic.configured().is_none_or(|held| !held.may_restamp) {
            return Ok(());
        }
        for _ in 0..RESTORED_MAX {
            let mut all =
                self.claims.cluster.settings(Some(leader), &[&topic.copy]).await.map_err(of_target)?;
            let real = all.remove(&topic.copy).transpose().map_err(of_target)?.unwrap_or_default();
            let applied = self.watched.lock().restamping.map(|last| last + APPLYING);
            if restamps(&real) {
                tracing::warn!(
                    topic = topic.copy,
                    "someone has reset the configs of the copy; pause the tool that manages them"
                );
                self.hold(topic).await?;
                sleep(APPLYING).await;
            } else if let Some(applied) = applied.filter(|applied| *applied > Instant::now()) {
                sleep_until(applied).await;
            } else {
                return Ok(());
            }
        }
        Err(restamping(topic, false))
    }

    /// Finds out whether someone has changed the configs of these copies.
    pub(super) async fn watch(&self, topics: &[&str]) -> Result<(), ClusterError> {
        let held: Vec<&str> = topics.iter().copied().filter(|topic| self.is_unchanged(topic)).collect();
        for (topic, real) in self.claims.cluster.settings(None, &held).await? {
            if let Ok(real) = &real {
                self.follow_default(&topic, real).await?;
            }
            let mut watched = self.watched.lock();
            if watched.overrides.get(&topic) != real.ok().map(|real| overrides(&real)).as_ref() {
                watched.overrides.remove(&topic);
            }
        }
        Ok(())
    }

    /// Returns true if a copy had its held configs at the last look.
    pub(in crate::mirror::target) fn is_unchanged(&self, topic: &str) -> bool {
        self.watched.lock().overrides.contains_key(topic)
    }
}

fn restamping(topic: &Topic, is_refused: bool) -> PartitionError {
    let reason = format!("the target's topic {} would replace the timestamps of records", topic.copy);
    if !is_refused {
        return PartitionError::retriable(format!("{reason}: it does not keep {TIMESTAMP_TYPE}=CreateTime"));
    }
    let remedy = "Set message.timestamp.type=CreateTime on it, or grant this user AlterConfigs on it.";
    PartitionError::failed(reason, remedy)
}
