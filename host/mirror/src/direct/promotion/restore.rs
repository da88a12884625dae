//! Gives copies their final configs, and removes their protection.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterError, TopicSettings};
use verbatim_net::backoff::Backoff;

use super::{ASKED_MAX, NotPromoted, Open, Run};
use crate::concurrently;
use crate::configs::{Change, MIN_INSYNC, words};
use crate::direct::altering::Alteration;
use crate::direct::claims::{ByTopic, Claims};
use crate::direct::configuring::{Cause, Configuring, UnappliedChange, first_step};
use crate::direct::held::is_temporary;
use crate::direct::protection;
use crate::direct::records::{HeldConfigs, Stage};
use crate::requests::Denied;

/// The time in which a broker reports changed configs, and the first pause between two looks.
const APPLIED_MAX: Duration = Duration::from_secs(30);
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The same for the changes of many topics, after which each is tried by itself, and the number of topics in a request.
const SHOWN_MAX: Duration = Duration::from_secs(1);
const ALTERED_MAX: usize = 500;
const REPEAT: &str = "and repeat the promotion; or accept the present values with `verbatim promote --force`";

/// The final configs of a copy, and those that its topic has now.
type Found = Result<(HeldConfigs, TopicSettings), ClusterError>;

impl Run<'_> {
    /// Refuses the copies whose configs the target would not change, before their promotion begins.
    pub(super) async fn check_configs(&mut self) {
        if !self.options.allows_other_configs {
            let found = self.read_configs().await;
            let checks = self
                .open
                .iter()
                .zip(found)
                .map(|(open, found)| Box::pin(self.check_one(open, found)) as BoxFuture<'_, _>);
            let results = concurrently(ASKED_MAX, checks.collect()).await;
            self.keep(results);
        }
    }

    async fn check_one(&self, Open { state, .. }: &Open, found: Found) -> Result<(), NotPromoted> {
        let topic = &state.claim.topic;
        let only_check = self.options.only_check;
        // Temporary failures are no reason to refuse, because the promotion retries them.
        let (configs, real) = match found {
            _ if !only_check && state.stage != Stage::Copy => return Ok(()),
            Err(error) if !only_check && error.is_temporary() => return Ok(()),
            found => found.map_err(|error| unreadable(topic, &error))?,
        };
        let mut changes = configs.to_promote(&real);
        changes.retain(|change| configs.has_effect(change, &real));
        match self.claims.validate_steps(topic, &real, &changes).await {
            Err(denied) if only_check || !matches!(denied, Denied::Passing(_)) => {
                let configs = words(&changes);
                let command = configs_command(&address(self.claims), topic, &changes);
                let why = format!(
                    "the target does not accept its settings ({configs}): {denied}; stop its mirrors, change them with `{command}`, {REPEAT}"
                );
                Err(NotPromoted::failed(topic, &why))
            }
            _ => Ok(()),
        }
    }

    /// Ends the [lowering](crate::direct::lowering) of sealed copies with the configs `real`. Applications can use a promoted
    /// topic although its command is killed, so this cannot wait for the other configs.
    pub(super) async fn restore_min_insync(&self, real: &ByTopic) -> Vec<Result<(), NotPromoted>> {
        let restoring = self.open.iter().map(|open| {
            let topic = &open.state.claim.topic;
            Box::pin(async move {
                let real = real.get(topic).and_then(|real| real.clone().ok());
                let Err(denied) = self.raise(open, real).await else { return Ok(()) };
                let may_pass = matches!(denied, Denied::Passing(_));
                if !may_pass && self.options.allows_other_configs {
                    return Ok(());
                }
                let why = format!(
                    "its {MIN_INSYNC} cannot be restored: {denied}; let the target allow this, {REPEAT}"
                );
                Err(NotPromoted { may_pass, ..NotPromoted::failed(topic, &why) })
            }) as BoxFuture<'_, _>
        });
        concurrently(ASKED_MAX, restoring.collect()).await
    }

    async fn raise(&self, Open { state, .. }: &Open, real: Option<TopicSettings>) -> Result<(), Denied> {
        if state.stage != Stage::Sealed {
            return Ok(());
        }
        self.claims.end_lowering(state, &self.ignored, real).await
    }

    /// Changes the configs of all topics with few requests, as far as the target agrees at once. Returns true if none is left.
    pub(super) async fn restore_together(&self, mut real: Option<ByTopic>) -> bool {
        let mut sent = BTreeSet::new();
        let mut deadline = Instant::now() + SHOWN_MAX;
        let names = self.names();
        while Instant::now() < deadline {
            let found = match real.take() {
                Some(real) => self.with_finals(Ok(real)),
                None => self.read_configs().await,
            };
            let Ok(found) = found.into_iter().collect::<Result<Vec<_>, _>>() else {
                break;
            };
            let mut due = Vec::new();
            for (Open { state, .. }, (configs, known)) in self.open.iter().zip(&found) {
                let changes = configs.to_promote(known);
                due.extend((!changes.is_empty()).then(|| Alteration {
                    state,
                    known,
                    changes: first_step(changes, known),
                }));
            }
            if due.is_empty() {
                return true;
            }
            due.retain(|one| {
                !one.changes.is_empty() && sent.insert((one.topic().to_owned(), one.changes.clone()))
            });
            if due.is_empty() {
                sleep(PAUSE_MIN).await;
            }
            for some in due.chunks(ALTERED_MAX) {
                let read = async {
                    if due.len() <= ALTERED_MAX {
                        real = self.claims.cluster.settings(None, &names).await.ok();
                    }
                };
                if self.claims.alter_all(some, Box::pin(read)).await.is_err() {
                    return false;
                }
                deadline = Instant::now() + SHOWN_MAX;
            }
        }
        false
    }

    /// Changes the configs, and notes those that the target does not store. If `is_patient`, it waits for a broker that lags.
    pub(super) async fn restore_configs(&mut self, is_patient: bool) {
        let deadline = Instant::now() + APPLIED_MAX;
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        let is_patient = is_patient && !self.options.allows_other_configs;
        loop {
            let is_last = Instant::now() >= deadline;
            let found = self.read_configs().await;
            let attempts = self.open.iter().zip(found).map(|(open, found)| {
                Box::pin(self.restore_one(open, found, is_last))
                    as BoxFuture<'_, Result<Option<Vec<UnappliedChange>>, NotPromoted>>
            });
            let results = concurrently(ASKED_MAX, attempts.collect()).await;
            let mut is_done = true;
            for (open, result) in self.open.iter_mut().zip(&results) {
                match result {
                    Ok(Some(unmet)) => {
                        is_done &= is_last || !is_patient || !unmet.iter().any(may_be_late);
                        open.other_configs = describe(self.claims, &open.state.claim.topic, unmet);
                    }
                    result => is_done &= result.is_err(),
                }
            }
            self.keep(results.into_iter().map(|result| result.map(drop)));
            if is_done {
                return;
            }
            sleep(backoff.fail()).await;
        }
    }

    /// Makes one attempt. Returns the configs that the topic lacks, or `None` after a temporary failure.
    async fn restore_one(
        &self,
        Open { state, .. }: &Open,
        found: Found,
        is_last: bool,
    ) -> Result<Option<Vec<UnappliedChange>>, NotPromoted> {
        let topic = &state.claim.topic;
        let (configs, real) = match found {
            Err(error) if error.is_temporary() && !is_last => return Ok(None),
            found => found.map_err(|error| unreadable(topic, &error))?,
        };
        let mut copy = Configuring::copy(self.claims, &self.ignored, state, real);
        Ok(match copy.promote(&configs).await {
            Ok(unmet) => Some(unmet),
            // A managed service may refuse a config permanently with an error that is usually temporary.
            Err(denied) => is_last.then(|| {
                let unmet = |change: &Change| {
                    UnappliedChange::new(change, Cause::Refused(denied.clone()), &copy.real)
                };
                configs.to_promote(&copy.real).iter().map(unmet).collect()
            }),
        })
    }

    /// Fails the promotion of the topics that lack a final config, unless the operator accepts this.
    pub(super) fn require_configs(&mut self) {
        let result =
            |open: &Open| match open.other_configs.as_ref().filter(|_| !self.options.allows_other_configs) {
                Some(why) => {
                    let topic = &open.state.claim.topic;
                    let text =
                        format!("producers can write to the topic, but {why}, {REPEAT}, topic=`{topic}`");
                    Err(NotPromoted { text, ..NotPromoted::failed(topic, why) })
                }
                None => Ok(()),
            };
        let results: Vec<_> = self.open.iter().map(result).collect();
        self.keep(results);
    }

    async fn read_configs(&self) -> Vec<Found> {
        self.with_finals(self.claims.cluster.settings(None, &self.names()).await)
    }

    fn with_finals(&self, mut all: Result<ByTopic, ClusterError>) -> Vec<Found> {
        let found = self.open.iter().map(|Open { state, .. }| {
            let real = all.as_mut().map_err(|error| error.clone())?.remove(&state.claim.topic);
            let real = real.ok_or_else(|| ClusterError::Unknown(state.claim.topic.clone()))??;
            Ok((self.claims.store.held_configs(&state.claim)?, real))
        });
        found.collect()
    }

    pub(super) async fn remove_protection(&mut self) {
        let error = loop {
            let states: Vec<_> = self.open.iter().map(|open| Arc::clone(&open.state)).collect();
            let Err(error) = protection::remove(self.claims, &states).await else { return };
            // Another call may have completed some of them.
            self.keep([]);
            if self.open.len() == states.len() {
                break error;
            }
        };
        let names = self.names();
        let result = |topic: &&str| match protection::added(self.claims, topic) {
            Ok(acls) if acls.is_empty() => Ok(()),
            _ => Err(still_protected(self.claims, topic, &error)),
        };
        let results: Vec<_> = names.iter().map(result).collect();
        self.keep(results);
    }
}

/// Returns true if a broker may have yet to learn of a change.
fn may_be_late(unmet: &UnappliedChange) -> bool {
    unmet.cause == Cause::NotStored
        && unmet.shown.as_ref().is_some_and(|shown| is_temporary(&unmet.change.0, shown))
}

fn describe(claims: &Claims, topic: &str, unmet: &[UnappliedChange]) -> Option<String> {
    let reasons =
        unmet.iter().map(UnappliedChange::to_string).reduce(|all, one| format!("{all}, and {one}"))?;
    // A target that ignores the first step of such a pair would delete records after the second one.
    let sent = unmet.iter().filter(|one| !matches!(one.cause, Cause::Needs(_)));
    let command =
        configs_command(&address(claims), topic, &Vec::from_iter(sent.map(|one| one.change.clone())));
    Some(format!("{reasons}; once it allows this, run `{command}`"))
}

fn unreadable(topic: &str, error: &ClusterError) -> NotPromoted {
    NotPromoted::failed(topic, &format!("its settings cannot be read: {}", error.explained()))
}

/// Explains why producers are still denied.
pub(super) fn still_protected(claims: &Claims, topic: &str, error: &ClusterError) -> NotPromoted {
    let acls = protection::added(claims, topic).unwrap_or_default();
    let principals: String =
        acls.iter().map(|acl| format!(" --deny-principal '{}'", acl.principal)).collect();
    let why = format!(
        "the ACLs that protect the copy cannot be removed: {}; repeat the promotion as a user with Alter on the cluster, or after \
         `kafka-acls.sh --bootstrap-server {} --remove --topic {topic} --operation Write{principals}`",
        error.cause(),
        address(claims)
    );
    NotPromoted::failed(topic, &why)
}

fn address(claims: &Claims) -> String {
    claims.cluster.config().bootstrap.join(",")
}

/// Returns the command of Kafka that makes these changes.
fn configs_command(address: &str, topic: &str, changes: &[Change]) -> String {
    let added = changes.iter().filter_map(|(name, value)| {
        let value = value.as_ref()?;
        Some(if value.contains(',') { format!("{name}=[{value}]") } else { format!("{name}={value}") })
    });
    let deleted = changes.iter().filter(|(_, value)| value.is_none()).map(|(name, _)| name.clone());
    let lists = [("add", Vec::from_iter(added)), ("delete", Vec::from_iter(deleted))];
    let lists = lists.iter().filter(|(_, list)| !list.is_empty());
    let options: String =
        lists.map(|(verb, list)| format!(" --{verb}-config '{}'", list.join(","))).collect();
    format!("kafka-configs.sh --bootstrap-server {address} --alter --topic {topic}{options}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_brackets_lists_and_deletes_overrides() {
        let changes =
            [("cleanup.policy", Some("compact,delete")), ("retention.ms", None), ("segment.ms", Some("1"))];
        let changes = changes.map(|(name, value)| (name.to_owned(), value.map(str::to_owned)));
        assert_eq!(
            configs_command("a:1", "t", &changes),
            "kafka-configs.sh --bootstrap-server a:1 --alter --topic t --add-config 'cleanup.policy=[compact,delete],segment.ms=1' \
             --delete-config 'retention.ms'"
        );
    }
}
