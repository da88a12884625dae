//! Ends an attempt, so that the clients continue at one of the clusters. The command and all gateways may do this at the same time.
//!
//! The promotion alone decides the outcome. Unsealing the copies makes it impossible, and the route follows whichever
//! has happened first.

use anyhow::{Context as _, ensure};
use verbatim_client::cluster::Topics;
use verbatim_mirror::direct::{Copies, Role, STATE_TOPIC};
use verbatim_protocol::clock::now_ms;

use super::link::ClusterLink;
use crate::ignored::Ignored as _;
use crate::mutant::Mutant;
use crate::records::route::{Attempt, Route, Stage};

/// Leads from this route of `home` to `Serving` or `Left`. It changes no later route.
pub(crate) async fn settle(
    home: &ClusterLink,
    other: Option<&ClusterLink>,
    route: &Route,
) -> anyhow::Result<()> {
    if matches!(route.stage, Stage::Serving | Stage::Left) {
        return Ok(());
    } else if route.stage == Stage::Promoting {
        let target = target(home, other, &route.attempt).await?;
        if route.attempt.moving_set.moves_route() && target.read_route().await?.era >= route.attempt.era {
            return home.propose(&route.then(Stage::Left)).await.map(drop);
        } else if follow_promotion(home, target, route).await? {
            return conclude(home, (target, &target.copies), route).await;
        }
    }
    home.propose(&route.then(Stage::Serving)).await.map(drop)
}

/// Returns the cluster with the copies. A wave returns to the one with the route.
async fn target<'a>(
    home: &'a ClusterLink,
    other: Option<&'a ClusterLink>,
    attempt: &Attempt,
) -> anyhow::Result<&'a ClusterLink> {
    if !attempt.moving_set.moves_route() && *home.id().await? == attempt.target {
        return Ok(home);
    }
    let needed = || format!("the clients are being moved to {}, which --target must name", attempt.address);
    let other = other.with_context(needed)?;
    ensure!(*other.id().await? == attempt.target, needed());
    Ok(other)
}

/// Completes a promotion that has begun and returns true, or else makes it impossible.
async fn follow_promotion(home: &ClusterLink, target: &ClusterLink, route: &Route) -> anyhow::Result<bool> {
    let topics = names(&route.attempt);
    let promoter = target.copies.promoter();
    // Without copies, the stage itself is the decision.
    let rest = if topics.is_empty() { Vec::new() } else { unpromoted(target, &topics).await? };
    if !rest.is_empty() && rest.len() == topics.len() {
        tracing::info!(
            attempt = route.attempt.id,
            "no copy is promoted, and this attempt can no longer promote one"
        );
        return Ok(false);
    }
    let mandate = target.with_address(target.copies.mandate(&rest).await)?;
    // The promotion may be that of a later attempt.
    ensure!(home.read_route().await? == *route, "another process has ended the attempt");
    if !rest.is_empty() {
        tracing::info!(topics = rest.len(), "completing a promotion that has begun");
        let sealed = target.with_address(promoter.seal(&rest, &mandate).await)??;
        ensure!(
            target.with_address(promoter.commit(sealed).await)? == rest.len(),
            "another process has changed the copies"
        );
    }
    Ok(true)
}

/// Lets clients write to the promoted copies of a route in `Promoting`, and begins their next era.
pub(crate) async fn conclude(
    home: &ClusterLink,
    (target, copies): (&ClusterLink, &Copies),
    route: &Route,
) -> anyhow::Result<()> {
    let attempt = &route.attempt;
    let switched = route.attempt.timeline.after(Stage::Promoting, now_ms());
    complete(target, copies, &names(attempt)).await?;
    let next = |last: &Route| Route {
        placed: attempt.placed.clone(),
        switched: switched.clone(),
        attempt: Attempt::default(),
        ..last.then(Stage::Serving)
    };
    if !attempt.moving_set.moves_route() {
        return home.propose(&next(route)).await.map(drop);
    }
    while let Some(last) = Some(target.route()?).filter(|last| last.era < attempt.era) {
        target.propose(&Route { era: attempt.era, arrival: attempt.arrival.clone(), ..next(&last) }).await?;
    }
    home.propose(&route.then(Stage::Left)).await.map(drop)
}

async fn complete(target: &ClusterLink, copies: &Copies, topics: &[&str]) -> anyhow::Result<()> {
    if topics.is_empty() {
        return Ok(());
    }
    let promoter = copies.promoter();
    let completed = target.with_address(promoter.complete(topics).await)?;
    let completed = completed.into_values().try_for_each(|result| result.map(drop));
    // Only remaining ACLs would block the clients. A failed change of configs must not prolong the hold.
    if completed.is_err() && target.with_address(promoter.protects(topics).await)? {
        return Ok(completed?);
    }
    completed.ignored("the promoted copies do not have their final configs yet");
    Ok(())
}

fn names(attempt: &Attempt) -> Vec<&str> {
    attempt.topics.iter().map(String::as_str).collect()
}

/// Returns the topics that the attempt has not promoted, and no longer can.
async fn unpromoted<'a>(target: &ClusterLink, topics: &[&'a str]) -> anyhow::Result<Vec<&'a str>> {
    let mut described = target.with_address(target.copies.describe(topics).await)?;
    if described.values().any(|copy| copy.is_sealed) && !Mutant::SealedFallBack.is_active() {
        target.with_address(target.copies.withdraw_promotions(topics).await)?;

        described = target.with_address(target.copies.describe(topics).await)?;
        ensure!(!described.values().any(|copy| copy.is_sealed), "another command has sealed the copies");
    }
    let lacking = Vec::from_iter(topics.iter().copied().filter(|topic| !described.contains_key(*topic)));
    if !lacking.is_empty() {
        // Copies without a state were aborted, unless this user only cannot see the state.
        let is_listed = !target
            .with_address(target.cluster.topics(Topics::Named(&[STATE_TOPIC.to_owned()])).await)?
            .is_empty();
        let roles = target.with_address(target.copies.promoter().roles(&lacking).await)?;
        ensure!(
            is_listed && roles.values().all(|role| matches!(role, Role::Normal | Role::Other)),
            "the state of the copies is unknown"
        );
    }
    Ok(topics
        .iter()
        .copied()
        .filter(|topic| described.get(*topic).is_none_or(|copy| copy.promoted_at.is_none()))
        .collect())
}
