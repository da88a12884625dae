//! Finds out in advance whether the other cluster would accept a gateway and its clients.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use verbatim_client::cluster::{Cluster, ClusterError};
use verbatim_mirror::direct::STATE_TOPIC;
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_protocol::{ApiKey, ErrorCode};

use super::asking::Asking;
use super::login::{CONCURRENT_MAX, Login, client};
use super::{Participant, SWITCH_INTERVAL};
use crate::cluster::coordinators::{KeyType, find_coordinators};
use crate::cluster::link::ClusterLink;
use crate::cluster::permissions::{DESCRIBE, READ, WRITE, denied_groups, denied_topics};
use crate::records::moving_set::MovingSet;
use crate::records::placement::Placement;
use crate::records::replies::{self, Replies};
use crate::records::report::Checked;
use crate::records::route::{Route, Stage};
use crate::records::usage::Resource;
use crate::{listed, named};

/// The interval between two checks while there is a problem.
const SOON: Duration = Duration::from_secs(3);
const PROBLEMS_MAX: usize = 100;
/// Limits the missing permissions in a report, which must fit into one record. The plan compares all permissions of the
/// clients itself.
const LACKING_MAX: usize = 500;

/// The resources whose permissions are checked.
struct Resources {
    topics: Vec<String>,
    groups: Vec<String>,
    transactional_ids: Vec<String>,
}

struct Found {
    problems: Vec<String>,
    replies: BTreeMap<String, Replies>,
}

impl Participant {
    pub(super) async fn keep_checking(&self, here: &ClusterLink, there: Option<&ClusterLink>) -> ! {
        let Some(there) = there else {
            *self.checked.lock() =
                Some(Checked { problems: vec![self.without_target(here)], ..Checked::default() });
            std::future::pending().await
        };
        let mut last = None;
        let mut due = Instant::now();
        let mut asking = Asking::new(here, there);
        loop {
            sleep(4 * SWITCH_INTERVAL).await;
            let route = here.route().unwrap_or_default();
            let presence = self.presence.lock().clone();
            let attempt = (route.stage == Stage::Preparing).then(|| route.attempt.id.clone());
            let logins = Vec::from_iter(
                presence.logins.iter().map(|login| (login.principal.clone(), login.there.is_ok())),
            );
            let subject = Some((attempt.clone(), logins, presence.problems.clone()));
            let is_outdated = presence.era != route.era && !presence.logins.is_empty();
            if is_outdated || route.stage > Stage::Preparing {
                continue;
            }
            let has_news = (subject != last || attempt.is_none()) && asking.has_new_needs(subject != last);
            if subject == last && Instant::now() < due && !has_news {
                continue;
            }
            let logins_count = presence.logins.len();
            let mut problems = presence.problems;
            let mut replies = BTreeMap::new();
            match check(&asking, &route, presence.logins).await {
                Ok(found) => {
                    problems.extend(found.problems.into_iter().take(PROBLEMS_MAX));
                    replies = found.replies;
                }
                Err(error) => problems.push(format!("{error:#}")),
            }
            let interval = match &attempt {
                _ if !problems.is_empty() => SOON,
                Some(_) => replies::INTERVAL_MAX,
                None => replies::interval(logins_count.max(replies.len())),
            };
            last = subject;
            due = Instant::now() + interval;
            let target = there.id.get().cloned();
            *self.checked.lock() =
                Some(Checked { target, attempt, problems, replies: Some(replies), ..Checked::default() });
        }
    }
}

/// Checks each login, unless the gateway has a problem itself.
async fn check(asking: &Asking<'_>, route: &Route, mut logins: Vec<Login>) -> anyhow::Result<Found> {
    let Asking { here, there, .. } = *asking;
    // The copies and their ACLs exist only by the time of an attempt.
    let attempt = (route.stage == Stage::Preparing).then_some(&route.attempt);
    ensure!(
        attempt.is_none_or(|attempt| attempt.moving_set.is_everyone() || attempt.moving_set.is_by_owner()),
        "the command runs an earlier release, whose waves it does not serve; upgrade the command"
    );
    let placement = here.placement(route)?;
    let resources = attempt.map(|attempt| Resources::used(here, &attempt.moving_set, &placement));
    let is_return = attempt
        .is_some_and(|attempt| !attempt.moving_set.moves_route() && here.id.get() == Some(&attempt.target));
    let (from, to) = if is_return { (there, here) } else { (here, there) };
    check_own(from, to, resources.as_ref(), route.attempt.is_protected).await?;
    let replies = asking.ask_all(&logins, &placement).await;
    logins
        .iter_mut()
        .filter(|_| is_return)
        .for_each(|login| std::mem::swap(&mut login.here, &mut login.there));
    let mut problems = Vec::new();
    for some in logins.chunks(CONCURRENT_MAX) {
        let results =
            join_all(Vec::from_iter(some.iter().map(|login| login.check(from, to, resources.as_ref()))))
                .await;
        problems.extend(results.into_iter().filter_map(|result| Some(format!("{:#}", result.err()?))));
    }
    Ok(Found { problems, replies })
}

async fn check_own(
    here: &ClusterLink,
    there: &ClusterLink,
    used: Option<&Resources>,
    is_protected: bool,
) -> anyhow::Result<()> {
    if here.id().await? == there.id().await? {
        bail!("its --bootstrap-server and --target are the same cluster");
    }
    there.store.sync().await?;
    for broker in there.with_address(there.cluster.brokers().await)? {
        there.cluster.version_of(broker.id, ApiKey::Metadata).await.map_err(|error| {
            anyhow!(
                "it cannot reach broker {} at {}; check the firewall and advertised.listeners: {}",
                broker.id,
                broker.address,
                error.cause()
            )
        })?;
    }
    let Some(used) = used else { return Ok(()) };
    if let Err(error) = here.transactions(&used.transactional_ids).await
        && here.shortcoming().await?.is_none()
    {
        return Err(error.context("its own user needs Describe on the transactional ids"));
    }
    let state = [STATE_TOPIC, GATEWAYS_TOPIC].map(str::to_owned);
    let mut lacking = there.with_address(denied_topics(&there.cluster, &state, &[READ, WRITE]).await)?;
    lacking.extend(there.with_address(denied_topics(&there.cluster, &used.topics, &[READ]).await)?);
    lacking.extend(there.with_address(denied_groups(&there.cluster, &used.groups).await)?);
    if let Some(lacking) = listed(lacking.iter().take(LACKING_MAX)) {
        bail!("its own user lacks {lacking} at {}; grant it", there.address());
    }
    if is_protected {
        there
            .with_address(there.cluster.check_may_change_acls().await)
            .context("its own user needs Alter on the cluster to complete a promotion")?;
    }
    Ok(())
}

impl Login {
    async fn check(
        &self,
        here: &ClusterLink,
        there: &ClusterLink,
        used: Option<&Resources>,
    ) -> anyhow::Result<()> {
        let name = &self.principal;
        let to = there.address();
        let new =
            client(there, self.there.as_ref().map_err(|why| anyhow!("{name} has no login at {to}: {why}"))?);
        new.brokers().await.map_err(|error| {
            anyhow!("{name} cannot log in at {to}; correct its file or its password there: {}", error.cause())
        })?;
        let (Some(used), Ok(old)) = (used, &self.here) else { return Ok(()) };
        let mut lost = there.with_address(used.denied(&new).await)?;
        if !lost.is_empty() {
            lost = &lost - &here.with_address(used.denied(&client(here, old)).await)?;
        }
        named(lost)
            .map_or(Ok(()), |lost| bail!("{name} would lose {lost} at {to}; add --acls, or grant it there"))
    }
}

impl Resources {
    fn used(home: &ClusterLink, moving_set: &MovingSet, placement: &Placement) -> Self {
        let [mut topics, groups, transactional_ids] =
            Resource::OWNED.map(|kind| home.used_by(moving_set, placement, kind, 0));
        if let MovingSet::Wave(share) = moving_set {
            // A coordinator checks Read on the placeholders.
            topics.extend(home.observation().read_by(&share.groups));
        }
        let [topics, groups, transactional_ids] = [topics, groups, transactional_ids].map(Vec::from_iter);
        Self { topics, groups, transactional_ids }
    }

    /// Describes the permissions that a user lacks. Copies deny Write on topics, so only the verdicts cover that.
    async fn denied(&self, user: &Cluster) -> Result<BTreeSet<String>, ClusterError> {
        let mut all = denied_topics(user, &self.topics, &[READ, DESCRIBE]).await?;
        all.extend(denied_groups(user, &self.groups).await?);
        let found = find_coordinators(user, KeyType::Transaction, &self.transactional_ids).await?;
        let denied = found
            .iter()
            .filter(|one| one.error_code == ErrorCode::TransactionalIdAuthorizationFailed.number());
        all.extend(denied.map(|one| format!("Write on the transactional id {}", one.key)));
        Ok(all)
    }
}
