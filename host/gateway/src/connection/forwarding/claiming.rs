//! Asks the clusters about the topics, groups and transactional ids that are first used between two waves, and stores their owners.
//! `waves::owners` has the rules. Names that exist in the cluster with the route stay there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verbatim_net::server::relay::Closed;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::FindCoordinatorRequest;
use verbatim_switch::{Effect, Era, Eras, KeyType, Location, Resource, Subject, only_while};

use super::at_gate::{Ticket, enter};
use super::{Forwarder, upstream};
use crate::reports::Problems;
use crate::translation::FIND_COORDINATOR_VERSION;
use crate::upstream::NO_LEASE;
use crate::waves::owners::{self, Companion, Owner, TopicUse, Verdict};

const REMEDY: &str = "Check that the gateway can read and write its own topic. Clients keep trying.";

type Claims<'t> = Vec<(Resource, &'t str, u16)>;

impl Forwarder<'_> {
    /// Claims the new names of a request, unless a switch comes first.
    pub(super) async fn claim(&mut self, eras: &Eras, ticket: &Ticket) -> Result<(), Closed> {
        let shared = self.shared;
        let home = &eras.rest.link;
        reported(&shared.problems, home.read_claims().await)?;
        let new = ticket
            .subject
            .names
            .iter()
            .filter(|(resource, name)| !name.is_empty() && !eras.is_known(*resource, name));
        let (topics, others): (BTreeSet<_>, BTreeSet<_>) =
            new.partition(|(resource, _)| *resource == Resource::Topic);
        let mut claims =
            self.of_topics(eras, ticket, topics.into_iter().map(|(_, name)| name.as_str()).collect()).await?;
        if owners::claims_coordinated(ticket.api.key, ticket.api.only_reads()) {
            for (resource, name) in others {
                claims.extend(
                    self.of_coordinated(eras, *resource, name)
                        .await?
                        .map(|era| (*resource, name.as_str(), era)),
                );
            }
        }
        if claims.is_empty() {
            return Ok(());
        }
        let names = claims.iter().map(|(resource, name, _)| (*resource, (*name).to_owned())).collect();
        let subject =
            Arc::new(Subject { application: Arc::clone(&self.application), effect: Effect::Changes, names });
        let pass =
            enter(&shared.clusters, &Ticket { subject, may_begin_transaction: false, ..*ticket }).await?;
        if pass.eras.latest() != eras.latest() {
            return Ok(());
        }
        let claimed = only_while(|| shared.clusters.switch.gate.honors(&pass), home.claim(&claims)).await;
        reported(&shared.problems, claimed.ok_or_else(|| Closed::because(NO_LEASE))?)
    }

    async fn of_topics<'t>(
        &mut self,
        eras: &Eras,
        ticket: &Ticket,
        mut topics: Vec<&'t str>,
    ) -> Result<Claims<'t>, Closed> {
        let application = Arc::clone(&self.application);
        let request = TopicUse {
            key: ticket.api.key,
            changes: !ticket.api.only_reads(),
            may_create: ticket.may_create_topics,
            is_transactional: eras.is_transactional(&application),
        };
        let wanted = |topic: &str| wanted_era(eras, &application, Resource::Topic, topic);
        topics.retain(|topic| request.concerns(topic, eras.is_away(wanted(topic))));
        let at_home = self.errors(&eras.rest, &topics).await?;
        let mut claims = Claims::new();
        for topic in topics {
            let owner = match request.judge(at_home.get(topic).copied().flatten()) {
                Verdict::Claim(owner) => Some(owner),
                Verdict::Leave => None,
                Verdict::UnlessOnlyAway(_) if self.is_only_away(eras, wanted(topic), topic).await? => {
                    Some(Owner::OfApplication)
                }
                Verdict::UnlessOnlyAway(otherwise) => otherwise,
            };
            let era =
                owner.map(|owner| if owner == Owner::Home { eras.rest.number } else { wanted(topic).number });
            claims.extend(era.map(|era| (Resource::Topic, topic, era)));
        }
        Ok(claims)
    }

    /// Returns true if someone has created a topic directly at the cluster of a moved application.
    async fn is_only_away(&mut self, eras: &Eras, era: &Era, topic: &str) -> Result<bool, Closed> {
        if !eras.is_away(era) || self.shared.clusters.switch.directory.is_silent(Location::Away) {
            return Ok(false);
        }
        let exists = self.errors(era, &[topic]).await?.into_values().eq([Some(ErrorCode::None)]);
        Ok(exists
            && reported(&self.shared.problems, era.link.copies_among(&eras.rest.link, &[topic]).await)?
                .is_empty())
    }

    async fn errors(
        &mut self,
        era: &Era,
        topics: &[&str],
    ) -> Result<BTreeMap<String, Option<ErrorCode>>, Closed> {
        if topics.is_empty() {
            return Ok(BTreeMap::new());
        }
        let described =
            self.describe(era, topics.iter().map(|name| (*name).to_owned()).collect()).await?.topics;
        Ok(described
            .into_iter()
            .map(|one| (one.name.unwrap_or_default().to_string(), ErrorCode::from_number(one.error_code)))
            .collect())
    }

    /// Chooses the era of a new group or transactional id. Returns `None` if the client is not authorized for it.
    async fn of_coordinated(
        &mut self,
        eras: &Eras,
        resource: Resource,
        name: &str,
    ) -> Result<Option<u16>, Closed> {
        let kind = if resource == Resource::Group { KeyType::Group } else { KeyType::Transaction };
        let request =
            FindCoordinatorRequest::default().with_key_type(kind as i8).with_key(name.to_owned().into());
        let found =
            self.session.look_up(&eras.rest, FIND_COORDINATOR_VERSION, request).await.map_err(upstream)?;
        if owners::is_denied(found.error_code) {
            return Ok(None);
        }
        let wanted = wanted_era(eras, &self.application, resource, name);
        let stays = eras.is_away(wanted)
            && reported(&self.shared.problems, eras.rest.link.has_state_of(resource, name).await)?;
        Ok(Some(if stays { eras.rest.number } else { wanted.number }))
    }
}

/// Returns the era of a new name's companion.
fn wanted_era<'e>(eras: &'e Eras, application: &str, resource: Resource, name: &str) -> &'e Era {
    let is_group = |id: &str| eras.is_known(Resource::Group, id);
    match Companion::of(resource, name, eras.has_moved(application), is_group) {
        Companion::Application => eras.of_application(application),
        Companion::Group(id) => eras.of(Resource::Group, id),
        Companion::SimilarIds => eras.of_similar_ids(name),
    }
}

/// Closes the connection on a failure, because an error for single partitions would let later requests overtake.
fn reported<T>(problems: &Problems, result: anyhow::Result<T>) -> Result<T, Closed> {
    let result = result.map_err(|error| format!("it is unknown which cluster owns a new name: {error:#}"));
    problems.set("new names", result.as_ref().err(), REMEDY);
    result.map_err(Closed::because)
}
