//! Translates topic ids. Clients know one for each topic, although it has another in each cluster.

use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::Eras;

use crate::shared::Shared;
use crate::{field, items};

/// Finds the topics of the ids in a message, if both clusters are in use.
pub(crate) async fn learn(shared: &Shared, eras: &Eras, message: &Fields) {
    let directory = &shared.switch.directory;
    let is_new = |id| id != 0 && directory.name_of(eras, id).is_none();
    if eras.away.is_some()
        && !directory.is_silent(true)
        && message.all(&[field::TOPIC_ID]).map(items::uuid).any(is_new)
    {
        // The status page reports a cluster that does not answer.
        _ = Box::pin(directory.refresh(eras)).await;
    }
}

pub(crate) fn for_cluster(shared: &Shared, eras: &Eras, is_away: bool, request: &mut Fields) {
    if eras.latest() == 0 {
        return;
    }
    let directory = eras.away.as_ref().map(|_| &shared.switch.directory);
    request.change_uuids(field::TOPIC_ID, |id| {
        let listed = directory.and_then(|directory| directory.id_of(&directory.name_of(eras, id)?, is_away));
        let mut local = eras.all().rev().filter(|era| eras.is_away(era) == is_away);
        listed.or_else(|| local.find_map(|era| era.topic_ids.get(&id).copied())).unwrap_or(id)
    });
}

/// Replaces the ids of placeholders in a coordinator's response by those of their topics.
pub(crate) async fn of_owners(shared: &Shared, eras: &Eras, response: &mut Fields) {
    if eras.away.is_some() {
        learn(shared, eras, response).await;
        response.change_uuids(field::TOPIC_ID, |id| at_owner(shared, eras, id).unwrap_or(id));
    }
}

pub(crate) fn at_owner(shared: &Shared, eras: &Eras, id: u128) -> Option<u128> {
    let name = shared.switch.directory.name_of(eras, id)?;
    shared.switch.directory.id_of(&name, eras.is_away(eras.of_topic(&name)))
}
