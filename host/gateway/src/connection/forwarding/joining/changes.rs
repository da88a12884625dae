//! The changes that concern both clusters: those of users, permissions and quotas, and those of topics with their placeholders.
//!
//! A change of the whole cluster's configs reaches only the cluster with the route, and is shown as a problem.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::timeout;
use verbatim_net::server::relay::Closed;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::error::describe;
use verbatim_protocol::names::all_of;
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::Ignored as _;
use verbatim_switch::Location::{self, Away, Home};

use super::Joining;
use crate::messages::items::{Items, Named};
use crate::messages::{errors, field};

const TOPICS: Items = Items::Topics;
const RESOURCE_NOT_FOUND: i16 = 91;
/// The error codes that leave nothing to do: the change is made, or does not apply to that cluster.
const HARMLESS: [i16; 5] = [
    0,
    RESOURCE_NOT_FOUND,
    ErrorCode::SecurityDisabled.number(),
    ErrorCode::UnknownTopicOrPartition.number(),
    ErrorCode::UnknownTopicId.number(),
];
/// The time for which a client waits for placeholders. The gateways complete them anyway.
const PLACEHOLDERS_MAX: Duration = Duration::from_secs(2);

impl Joining<'_, '_> {
    /// Returns the response of the first cluster, unless only the second one refuses.
    pub(super) async fn change_both(&mut self, request: &Fields) -> Result<Fields, Closed> {
        let ours = self.ask(Home, request.clone()).await?;
        if errors(&ours).all(|code| code != 0 && code != RESOURCE_NOT_FOUND) {
            return Ok(ours);
        }
        let theirs = self.ask(Away, request.clone()).await;
        let Some(why) = failure(&theirs, &ours) else { return Ok(ours) };
        let from = self.era(Home).link.address();
        let to = self.era(Away).link.address();
        let problem = format!("a change of ACLs, quotas or users has reached {from}, but not {to}: {why}");
        self.shared.problems.set("partial change", Some(problem), "Remove the cause, and repeat the change.");
        theirs
    }

    /// Sends config changes to their owners. Cluster-wide defaults change only in the cluster with the route, because
    /// the other one may have unrelated topics.
    pub(super) async fn configure(&mut self, request: &Fields) -> Result<Fields, Closed> {
        let response = self.by_owner(Items::Configs, request).await?;
        let has_changed_defaults = Items::Configs
            .of(&response)
            .into_iter()
            .zip(errors(&response))
            .any(|result| result == (Named::Cluster, 0));
        if has_changed_defaults && request.number(field::VALIDATE_ONLY) == Some(0) {
            let from = self.era(Home).link.address();
            let to = self.era(Away).link.address();
            let problem = format!("a change of the whole cluster's configs has reached {from}, but not {to}");
            let remedy =
                "Repeat it directly at that cluster. Also change the moved topics that have their own value.";
            self.shared.problems.set("broker defaults", Some(problem), remedy);
        }

        Ok(response)
    }

    pub(super) async fn create(&mut self, request: &Fields) -> Result<Fields, Closed> {
        let response = self.by_owner(TOPICS, request).await?;
        if errors(&response).any(|code| code == 0) && !self.shared.clusters.switch.directory.is_silent(Away) {
            let completed = self.shared.clusters.switch.complete_placeholders(self.eras, &[]);
            let completed = self.shared.unless_overdue(self.eras, self.era(Away), completed);
            timeout(PLACEHOLDERS_MAX, completed).await.ignored("a new topic has no placeholder yet");
        }
        Ok(response)
    }

    /// Deletes topics with their placeholders, and so the commits of the other cluster's groups.
    pub(super) async fn delete_topics(&mut self, request: &Fields) -> Result<Fields, Closed> {
        // Find the copies first: after the deletion, the origin of a returned topic is unknown.
        let copies = self.copies_among(request).await?;
        let response = self.by_owner(TOPICS, request).await?;
        let results = TOPICS.of(&response).into_iter().zip(errors(&response));
        let deleted = results
            .filter_map(|result| if let (Named::Name(_, name), 0) = result { Some(name) } else { None });
        let (moved, others): (Vec<_>, Vec<_>) =
            deleted.partition(|name| self.eras.is_away(self.eras.of_topic(name)));
        self.delete_placeholders(Home, request, moved.into_iter().map(str::to_owned).collect()).await;
        let own = others.into_iter().filter_map(|name| copies.get(name).cloned()).collect();
        self.delete_placeholders(Away, request, own).await;
        Ok(response)
    }

    /// Returns the request's topics that have a copy in the cluster without the route. Fails unless both clusters
    /// answer, because commits that outlive their topic would make groups skip records of a new one with its name.
    async fn copies_among(&mut self, request: &Fields) -> Result<BTreeSet<String>, Closed> {
        let names = Vec::from_iter(TOPICS.of(request).into_iter().filter_map(|item| self.topic_name(item)));
        let names = Vec::from_iter(names.iter().map(String::as_str));
        let away = &self.era(Away).link;
        let found = match self.shared.clusters.switch.directory.refresh(self.eras).await {
            Ok(()) => away.copies_among(&self.eras.rest.link, &names).await,
            Err(error) => Err(error),
        };
        let found = found.map_err(|error| format!("{} was not deleted: {error:#}", all_of(&names)));
        let remedy = "Between waves, deleting a topic needs both clusters. Remove the cause, and repeat it.";
        self.shared.problems.set("topic deletion", found.as_ref().err(), remedy);
        found.map_err(Closed::because)
    }

    async fn delete_placeholders(&mut self, location: Location, request: &Fields, topics: BTreeSet<String>) {
        if topics.is_empty() {
            return;
        }
        let own =
            TOPICS.filtered(request, |item| self.topic_name(item).is_some_and(|name| topics.contains(&name)));
        if let Some(why) = failure(&self.ask(location, own).await, request) {
            self.report_remaining(location, &all_of(topics), &why);
        }
    }

    fn topic_name(&self, item: Named<'_>) -> Option<String> {
        match item {
            Named::TopicId(id) => self.shared.clusters.switch.directory.name_of(self.eras, id),
            Named::Name(_, name) => Some(name.to_owned()),
            Named::Broker(_) | Named::Cluster => None,
        }
    }

    fn report_remaining(&self, location: Location, topics: &str, why: &str) {
        let problem = format!(
            "it was deleted, but {} may still have its placeholder, with commits: {why}",
            self.era(location).link.address()
        );
        self.shared.problems.set(
            &format!("topic {topics}"),
            Some(problem),
            "Delete it directly at that cluster, before the name is used again.",
        );
    }
}

/// Describes an error that the first message does not have.
fn failure(second: &Result<Fields, Closed>, first: &Fields) -> Option<String> {
    let known = BTreeSet::from_iter(errors(first).chain(HARMLESS));
    match second {
        Ok(response) => errors(response).find(|code| !known.contains(code)).map(describe),
        Err(_) => Some("it has not answered, or has refused the login".to_owned()),
    }
}
