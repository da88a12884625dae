//! Gives copies their final configs, and removes their protection.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterError, TopicSettings};

use super::{ASKED_MAX, NotPromoted, Open, Run};
use crate::concurrently;
use crate::configs::{Change, words};
use crate::direct::claims::Claims;
use crate::direct::protection;
use crate::requests::Denied;

/// The time in which a broker reports changed configs, and the first pause between two looks.
const APPLIED_MAX: Duration = Duration::from_secs(30);
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);

impl Run<'_> {
    /// Refuses the copies whose settings the target would not change.
    pub(super) async fn check_configs(&mut self) {
        let altered = self.alter(Instant::now()).await;
        self.keep(altered.into_iter().map(|result| result.map(drop)));
    }

    /// Changes the configs until the cluster reports the final ones.
    pub(super) async fn restore_configs(&mut self) {
        let (deadline, mut pause) = (Instant::now() + APPLIED_MAX, PAUSE_MIN);
        loop {
            let altered = self.alter(deadline).await;
            let is_done = !altered.contains(&Ok(false));
            self.keep(altered.into_iter().map(|result| result.map(drop)));
            if is_done {
                return;
            }
            sleep(pause).await;
            pause = pause.saturating_mul(2).min(PAUSE_MAX);
        }
    }

    /// Makes one attempt. Returns for each copy whether it had its configs before.
    async fn alter(&self, deadline: Instant) -> Vec<Result<bool, NotPromoted>> {
        let is_last = Instant::now() >= deadline;
        let names: Vec<&str> = self.open.iter().map(|open| open.state.claim.topic.as_str()).collect();
        let mut all = self.claims.cluster.settings(None, &names).await;
        let attempts = self.open.iter().map(|open| {
            let real = all.as_mut().map_err(|error| error.clone()).and_then(|all| {
                all.remove(&open.state.claim.topic)
                    .unwrap_or_else(|| Err(ClusterError::Unknown(open.state.claim.topic.clone())))
            });
            Box::pin(self.alter_one(open, real, is_last)) as BoxFuture<'_, _>
        });
        concurrently(ASKED_MAX, attempts.collect()).await
    }

    async fn alter_one(
        &self,
        Open { state, .. }: &Open,
        real: Result<TopicSettings, ClusterError>,
        is_last: bool,
    ) -> Result<bool, NotPromoted> {
        let (topic, only_check) = (&state.claim.topic, self.options.only_check);
        let wanted = self.claims.store.held_configs(&state.claim);
        let (changes, real) = match real.and_then(|real| Ok((wanted?.to_promote(&real), real))) {
            Ok((changes, _)) if changes.is_empty() => return Ok(true),
            Ok(found) => found,
            Err(error) if error.is_temporary() && !is_last => return Ok(false),
            Err(error) => {
                return Err(NotPromoted::failed(
                    topic,
                    &format!("its settings cannot be read: {}", error.explained()),
                ));
            }
        };
        let altered = match only_check {
            true => self.claims.validate(topic, &changes).await,
            false => self.claims.alter((state, &real), &changes).await,
        };
        let why = match altered {
            Ok(()) if only_check => return Ok(false),
            Ok(()) | Err(Denied::Passing(_)) if !is_last => return Ok(false),
            Ok(()) => "it still reports other values".to_owned(),
            Err(denied) => denied.to_string(),
        };
        let (configs, command) = (words(&changes), configs_command(&address(self.claims), topic, &changes));
        let why = format!(
            "the target does not accept its settings ({configs}): {why}; change them with `{command}`, and repeat the promotion"
        );
        Err(NotPromoted::failed(topic, &why))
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
        let names: Vec<&str> = self.open.iter().map(|open| open.state.claim.topic.as_str()).collect();
        let result = |topic: &&str| match protection::added(self.claims, topic) {
            Ok(acls) if acls.is_empty() => Ok(()),
            _ => Err(still_protected(self.claims, topic, &error)),
        };
        let results: Vec<_> = names.iter().map(result).collect();
        self.keep(results);
    }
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
