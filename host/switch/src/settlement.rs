//! Ends an attempt, so that the clients continue at one of the clusters. The command and all gateways may do this at the same time.
//!
//! The promotion is the only decision. Unsealing the copies excludes it, and the route follows whichever has happened first.

use anyhow::{Context as _, ensure};
use verbatim_client::cluster::Topics;
use verbatim_mirror::direct::{Role, STATE_TOPIC};
use verbatim_protocol::clock::now_ms;

use crate::mutant::Mutant;
use crate::route::{Attempt, Route, Stage};
use crate::site::Site;

/// Leads from this route of the source to `Serving` or `Left`. It changes no later route.
pub(crate) async fn settle(source: &Site, target: Option<&Site>, route: &Route) -> anyhow::Result<()> {
    let stage = match route.stage {
        Stage::Serving | Stage::Left => return Ok(()),
        Stage::Preparing | Stage::Draining | Stage::Holding => Stage::Serving,
        Stage::Promoting => {
            let needed = || {
                format!("the clients are being moved to {}, which --target must name", route.attempt.address)
            };
            let target = target.with_context(needed)?;
            ensure!(*target.id().await? == route.attempt.target, needed());
            follow_promotion(source, target, route).await?
        }
    };
    source.propose(&route.then(stage)).await.map(drop)
}

async fn follow_promotion(source: &Site, target: &Site, route: &Route) -> anyhow::Result<Stage> {
    let (attempt, promoter) = (&route.attempt, target.copies.promoter());
    let topics = Vec::from_iter(attempt.topics.iter().map(String::as_str));
    if target.read_route().await?.era >= attempt.era {
        return Ok(Stage::Left);
    }
    let rest = unpromoted(target, &topics).await?;
    if rest.len() == topics.len() {
        return Ok(Stage::Serving);
    }
    let mandate = target.with_address(target.copies.mandate(&rest).await)?;
    // The promotion may be that of a later attempt.
    ensure!(source.read_route().await? == *route, "another process has ended the attempt");
    if !rest.is_empty() {
        let sealed = target.with_address(promoter.seal(&rest, &mandate).await)??;
        ensure!(
            target.with_address(promoter.commit(sealed).await)? == rest.len(),
            "another process has changed the copies"
        );
    }
    arrive(target, attempt).await.map(|()| Stage::Left)
}

/// Lets clients write to the promoted copies, and begins the next era at the target.
pub(crate) async fn arrive(target: &Site, attempt: &Attempt) -> anyhow::Result<()> {
    let (promoter, topics) =
        (target.copies.promoter(), Vec::from_iter(attempt.topics.iter().map(String::as_str)));
    let completed = target
        .with_address(promoter.complete(&topics).await)?
        .into_values()
        .try_for_each(|result| result.map(drop));
    // Clients need not wait for a config.
    if completed.is_err() && target.with_address(promoter.protects(&topics).await)? {
        completed?;
    }
    loop {
        let last = target.route()?;
        if last.era >= attempt.era {
            return Ok(());
        }
        target
            .propose(&Route {
                era: attempt.era,
                arrival: attempt.arrival.clone(),
                switched: attempt.timeline.after(Stage::Promoting, now_ms()),
                attempt: Default::default(),
                ..last.then(Stage::Serving)
            })
            .await?;
    }
}

/// Returns the topics that the attempt has not promoted, and no longer can.
async fn unpromoted<'a>(target: &Site, topics: &[&'a str]) -> anyhow::Result<Vec<&'a str>> {
    let mut described = target.with_address(target.copies.describe(topics).await)?;
    if described.values().any(|copy| copy.is_sealed) && !Mutant::SealedFallBack.is_active() {
        target.with_address(target.copies.withdraw_promotions(topics).await)?;
        described = target.with_address(target.copies.describe(topics).await)?;
        ensure!(!described.values().any(|copy| copy.is_sealed), "another command has sealed the copies");
    }
    let lacking = Vec::from_iter(topics.iter().copied().filter(|topic| !described.contains_key(*topic)));
    if !lacking.is_empty() {
        // They are aborted, unless their state is only hidden.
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
