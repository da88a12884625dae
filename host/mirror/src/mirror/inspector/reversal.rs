//! Asks the source of a mirror whether its topics could become direct copies. A dry run cannot, until their copies exist.

use verbatim_client::BoxFuture;
use verbatim_client::cluster::ClusterError;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::{GroupId, HeartbeatRequest};

use crate::combiner::CALLERS_MAX;
use crate::direct::batcher::Batcher;
use crate::direct::claims::Claims;
use crate::direct::permissions::{self, Operation};
use crate::direct::transactions::Coordinators;
use crate::direct::{STATE_TOPIC, gap_method, held};
use crate::inventory::{Item, State};
use crate::mirror::config::MirrorConfig;
use crate::requests::{Denied, text};
use crate::{concurrently, configs};

/// The state that a topic would get, and the reason with its remedy.
type Finding = (State, String);

pub(super) async fn check(
    config: &MirrorConfig,
    topics: &[&str],
    groups: &[String],
) -> Result<Vec<Item>, ClusterError> {
    let claims = Claims::new(&config.source);
    let shared = of_cluster(&claims, groups).await?;
    let mut items = Vec::new();
    let mut asked: Vec<BoxFuture<'_, _>> = Vec::new();
    for topic in topics {
        asked.push(Box::pin(of_topic(config, &claims, topic)));
    }
    let found = concurrently(CALLERS_MAX, asked).await;
    for (topic, own) in topics.iter().zip(found) {
        items.extend(
            shared.iter().chain(&own?).map(|(state, reason)| Item::topic(topic, *state).because(reason)),
        );
    }
    Ok(items)
}

async fn of_cluster(claims: &Claims, groups: &[String]) -> Result<Vec<Finding>, ClusterError> {
    let denied = permissions::denied(claims, STATE_TOPIC, !claims.has_state_topic().await?).await?;
    let mut found = Vec::from_iter(required(&denied, &format!("the topic {STATE_TOPIC}")));
    if found.is_empty()
        && let Err(denied) = claims.prepare_state_topic(true).await
    {
        found.push((State::Failed, format!("{denied}; allow this")));
    }
    let mut asked: Vec<BoxFuture<'_, _>> = vec![Box::pin(of_group(claims, STATE_TOPIC))];
    for group in groups {
        asked.push(Box::pin(of_group(claims, group)));
    }
    for finding in concurrently(CALLERS_MAX, asked).await {
        found.extend(finding?);
    }
    let batcher = Batcher::new(claims.cluster.clone(), 1);
    let coordinators = Coordinators::new(claims.cluster.clone());
    let clients =
        gap_method::Clients { cluster: &claims.cluster, batcher: &batcher, coordinators: &coordinators };
    if let Err(reasons) = gap_method::probe(clients, true).await? {
        found.push((
            State::Different,
            format!("it stops at the first transaction, because the cluster cannot fill gaps: {reasons}"),
        ));
    }
    Ok(found)
}

/// Sends the heartbeat of no member, which needs the same permission as a commit.
async fn of_group(claims: &Claims, group: &str) -> Result<Option<Finding>, ClusterError> {
    let request = HeartbeatRequest::default().with_group_id(GroupId(text(group)));
    let code = claims.cluster.call_any("Heartbeat", 0, &request, |_| 0).await?.error_code;
    let is_denied = code == ErrorCode::GroupAuthorizationFailed.number();
    Ok(required(&[Operation::Read], &format!("the group {group}")).filter(|_| is_denied))
}

async fn of_topic(config: &MirrorConfig, claims: &Claims, topic: &str) -> Result<Vec<Finding>, ClusterError> {
    let denied = permissions::denied(claims, topic, false).await?;
    let mut found = Vec::from_iter(required(&denied, "these topics"));
    found.extend(
        denied
            .iter()
            .filter_map(|one| Some((State::Different, format!("without {one:?}, {}", one.consequence()?)))),
    );
    if denied.contains(&Operation::DescribeConfigs) {
        return Ok(found);
    }
    let real = claims.real_configs(topic).await?;
    // The chosen configs come back, and a copy must keep the timestamps of its records.
    let mut changes = vec![(held::TIMESTAMP_TYPE, "CreateTime")];
    changes.extend(config.target_config.iter());
    changes.retain(|(name, value)| real.value(name).is_some_and(|own| !configs::is_same(own, value)));
    for (name, value) in changes {
        let change = (name.to_owned(), Some(value.to_owned()));
        match claims.validate(topic, std::slice::from_ref(&change)).await {
            Ok(()) | Err(Denied::Passing(_)) => {}
            Err(denied) => {
                found.push((
                    configs::refused(&change, "").state,
                    format!("it refuses {name}={value} ({denied}); allow this"),
                ));
            }
        }
    }
    Ok(found)
}

fn required(denied: &[Operation], resource: &str) -> Option<Finding> {
    let names =
        Vec::from_iter(denied.iter().filter(|one| one.consequence().is_none()).map(|one| format!("{one:?}")));
    (!names.is_empty()).then(|| (State::Denied, format!("grant its user {} on {resource}", names.join(", "))))
}
