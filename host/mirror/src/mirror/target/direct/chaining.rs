//! Decides whether a leader may get chains for a copy, and lowers the copy's `min.insync.replicas` for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterError, Partition, Permit as _, TopicSettings};

use super::DirectTarget;
use crate::configs::MIN_INSYNC;
use crate::direct::configuring::Configuring;
use crate::direct::held::{self, ConfiguredCopy};
use crate::direct::records::{Claim, Lowering, Origin, Stage};
use crate::direct::{STATE_TOPIC, WRITE_LEASE, chains, lowering};
use crate::mirror::topic::Topic;
use crate::mutant::Mutant;
use crate::requests::Denied;

/// The time for which a leader's config counts as known. A tool that manages configs may reset it.
const VALID: Duration = Duration::from_secs(1);
/// The time after which a target that was unfit, or has refused the config, is tried again.
const RETRY: Duration = Duration::from_secs(60);

const LOWERED: &str = "min.insync.replicas of the copy is 1 until its promotion, so that transactions are written in chains; \
    the mirror itself requires the final number of replicas";

type Answer = Arc<OnceCell<bool>>;

/// What a mirror knows about the chains at its target.
#[derive(Debug, Default)]
pub(super) struct Chaining {
    /// The result of the last probe, with its time.
    probed: tokio::sync::Mutex<Option<(bool, Instant)>>,
    /// The last answer for each copy and leader, with the time of its question.
    answers: Mutex<BTreeMap<(Uuid, i32), (Instant, Answer)>>,
    /// The time of the next step with which each copy is lowered.
    due: Mutex<BTreeMap<Uuid, Instant>>,
}

impl DirectTarget {
    /// Returns true if this leader may get chains now. Otherwise it prepares them, if they are possible.
    pub(in crate::mirror) fn may_chain<'a>(
        &'a self,
        topic: &'a Topic,
        copy: &'a ConfiguredCopy,
        leader: i32,
    ) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let ask = || async {
                // Only the last append of a chain would show that its records have got new timestamps.
                !copy.may_restamp
                    && self.is_renewable(&copy.claim)
                    && self.is_fit().await
                    && self.is_lowered(topic, &copy.claim, leader).await
            };
            *self.chaining.answer(copy.claim.copy_id, leader).get_or_init(ask).await
        })
    }

    /// Returns false if the topic had records before it became a copy, which its renewal after a wrong chain would lose.
    pub(in crate::mirror) fn is_renewable(&self, copy: &Claim) -> bool {
        let origin = self.claims.store.get::<Origin>(copy, None);
        origin.is_ok_and(|origin| origin.is_none_or(|origin| origin.ends.iter().all(|end| *end == 0)))
    }

    /// Tries chains and their config on a scratch topic. Returns the reason if the target does not allow them.
    pub(in crate::mirror) async fn try_chains(
        &self,
        scratch: &mut Configuring<'_>,
    ) -> Result<Result<(), String>, Denied> {
        if let Some(before) = Lowering::of(&scratch.real) {
            for change in [lowering::change(), (MIN_INSYNC.to_owned(), before.own)] {
                if let Some(unmet) = scratch.apply(vec![change]).await?.first() {
                    return Ok(Err(unmet.to_string()));
                }
            }
        }
        Ok(self.probe_chains(&Partition { topic: scratch.topic.clone(), index: 0 }).await?)
    }

    async fn is_fit(&self) -> bool {
        let mut probed = self.chaining.probed.lock().await;
        if let Some((is_fit, _)) = probed.filter(|(is_fit, at)| *is_fit || at.elapsed() < RETRY) {
            return is_fit;
        }
        let scratch = Partition { topic: STATE_TOPIC.to_owned(), index: 1 };
        let Ok(result) = chains::probe(self.clients(), Some(&scratch)).await else { return false };
        if let Some(reason) = result.as_ref().err().filter(|_| probed.is_none()) {
            tracing::info!(reason, "each transaction takes two round trips to the target");
        }
        probed.insert((result.is_ok(), Instant::now())).0
    }

    async fn is_lowered(&self, topic: &Topic, copy: &Claim, leader: i32) -> bool {
        let found = self.claims.cluster.settings(Some(leader), &[&copy.topic]).await;
        let Some(Ok(real)) = found.ok().and_then(|mut all| all.remove(&copy.topic)) else { return false };
        if held::is_lowered(&real) || Mutant::KeptMinInsync.is_active() {
            return true;
        }
        let _turn = topic.changing.lock().await;
        let due = self.chaining.due.lock().get(&copy.copy_id).copied();
        if due.is_none_or(|due| due <= Instant::now()) {
            let pause = self.lower(copy, due.is_some()).await.unwrap_or_else(|denied| {
                tracing::info!(topic = copy.topic, %denied, "min.insync.replicas is not lowered, so transactions are slow");
                if matches!(denied, Denied::Passing(_)) { WRITE_LEASE } else { RETRY }
            });
            self.chaining.due.lock().insert(copy.copy_id, Instant::now() + pause);
        }
        false
    }

    /// Takes the next step, and returns the time until another one. The record comes first, so that all mirrors count replicas.
    async fn lower(&self, copy: &Claim, has_waited: bool) -> Result<Duration, Denied> {
        let claims = &self.claims;
        let store = &claims.store;
        store.sync().await?;
        let state = store.state(&copy.topic)?;
        if state.claim != *copy || state.stage != Stage::Copy {
            return Ok(WRITE_LEASE);
        }
        self.config.mandate().check().await?;
        let real = claims.real_configs(&copy.topic).await?;
        let Some(record) = Lowering::of(&real) else { return Ok(WRITE_LEASE) };
        if store.get::<Lowering>(copy, None)?.is_none() || !has_waited {
            claims.validate(&copy.topic, &[lowering::change()]).await?;
            if store.get::<Lowering>(copy, None)?.is_none() {
                store.put(copy, None, Some(&record)).await?;
            }
            // Earlier releases refuse this record from now on. They would promote the copy without its config.
            store.put(copy, None, Some(&store.held_configs(copy)?)).await?;
            return Ok(WRITE_LEASE);
        }
        let mut configuring = Configuring::copy(claims, &self.ignored, &state, real);
        match configuring.apply(vec![lowering::change()]).await?.first() {
            Some(unmet) => Err(Denied::Unsupported(unmet.to_string())),
            None => {
                tracing::info!(topic = copy.topic, "{LOWERED}");
                Ok(WRITE_LEASE)
            }
        }
    }

    /// Records a new default of `min.insync.replicas` for a lowered copy with the configs `real`. Its writes must have it.
    pub(super) async fn follow_default(&self, topic: &str, real: &TopicSettings) -> Result<(), ClusterError> {
        let store = &self.claims.store;
        let state = store.state(topic)?;
        let mut configs = store.held_configs(&state.claim)?;
        let default = real.all.get(MIN_INSYNC).and_then(|setting| setting.default.as_ref());
        let Some((stored, default)) = configs.defaults.get_mut(MIN_INSYNC).zip(default) else {
            return Ok(());
        };
        if stored == default || state.stage != Stage::Copy {
            return Ok(());
        }
        stored.clone_from(default);
        store.put(&state.claim, None, Some(&configs)).await
    }
}

impl Chaining {
    fn answer(&self, copy: Uuid, leader: i32) -> Answer {
        let mut answers = self.answers.lock();
        let (asked, answer) =
            answers.entry((copy, leader)).or_insert_with(|| (Instant::now(), Answer::default()));
        if answer.initialized() && asked.elapsed() >= VALID {
            *asked = Instant::now();
            *answer = Answer::default();
        }
        Arc::clone(answer)
    }
}
