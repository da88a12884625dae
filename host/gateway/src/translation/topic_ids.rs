//! Translates topic ids. Clients know one for each topic, although it has another in each cluster.

use std::collections::BTreeSet;

use verbatim_client::cluster::Topics;
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::{Directory, Eras, Location};

use crate::clusters::Clusters;
use crate::messages::{field, items};
use crate::waves::Probes;

/// Finds the topics of the ids in a message, if both clusters are in use.
pub(crate) async fn learn(clusters: &Clusters, probes: &Probes, eras: &Eras, message: &Fields) {
    let directory = &clusters.switch.directory;
    let Some(away) = eras.any_away().filter(|_| !directory.is_silent(Location::Away)) else { return };
    let is_new = |id: &u128| *id != 0 && directory.name_of(eras, *id).is_none();
    let new = BTreeSet::from_iter(message.all(&[field::TOPIC_ID]).map(items::uuid).filter(is_new));
    if new.is_empty() {
        return;
    }
    let is_unneeded = async {
        probes.of(clusters.side(away).role).until_overdue().await;
        are_at_home(eras, &new).await
    };
    tokio::select! {
        biased;
        // The status page reports a cluster that does not answer.
        _ = Box::pin(directory.refresh(eras)) => {}
        true = Box::pin(is_unneeded) => {}
    }
}

/// Returns true if the cluster with the route owns the topics with these ids, which then need no translation.
async fn are_at_home(eras: &Eras, ids: &BTreeSet<u128>) -> bool {
    let listed = eras.rest.link.cluster.topics(Topics::All).await.unwrap_or_default();
    let named = listed.iter().filter(|topic| ids.contains(&topic.id.as_u128()));
    named.filter(|topic| !eras.is_away(eras.of_topic(&topic.name))).count() == ids.len()
}

pub(crate) fn for_cluster(directory: &Directory, eras: &Eras, location: Location, request: &mut Fields) {
    if eras.latest() == 0 {
        return;
    }
    let directory = eras.away.as_ref().map(|_| directory);
    request.change_uuids(field::TOPIC_ID, |id| {
        let listed = directory.and_then(|directory| directory.id_of(&directory.name_of(eras, id)?, location));
        let mut local = eras.all().rev().filter(|era| eras.location(era) == location);
        listed.or_else(|| local.find_map(|era| era.topic_ids.get(&id).copied())).unwrap_or(id)
    });
}

/// Replaces the ids of placeholders in a coordinator's response by those of their topics.
pub(crate) async fn of_owners(clusters: &Clusters, probes: &Probes, eras: &Eras, response: &mut Fields) {
    if eras.away.is_some() {
        learn(clusters, probes, eras, response).await;
        response
            .change_uuids(field::TOPIC_ID, |id| at_owner(&clusters.switch.directory, eras, id).unwrap_or(id));
    }
}

pub(crate) fn at_owner(directory: &Directory, eras: &Eras, id: u128) -> Option<u128> {
    let name = directory.name_of(eras, id)?;
    directory.id_of(&name, eras.location(eras.of_topic(&name)))
}
