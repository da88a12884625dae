//! Refuses what an application must not do at its cluster during a migration in waves, because it belongs to the other one.

use std::time::Duration;

use verbatim_modules::forwarded::Refusal;
use verbatim_net::server::relay::{Closed, Frame};
use verbatim_protocol::messages::ProduceRequest;
use verbatim_protocol::shape::fields::Fields;
use verbatim_protocol::{ApiKey, ErrorCode, Request};
use verbatim_switch::mutant::Mutant;
use verbatim_switch::{Operation, Split};

use super::Forwarder;
use crate::field;
use crate::produce::{Answer, Refused};
use crate::withheld::POLICY_VIOLATION;
use crate::{misplaced, translation};

/// The time before a connection is closed. Its client connects again at once.
const PAUSE: Duration = Duration::from_secs(1);
const UNDECIDED_REMEDY: &str = "Grant the gateway's own user Describe on the topic in both clusters, and check that it can write to its own topic.";

impl<'a> Forwarder<'a> {
    /// Takes out the batches for the topics that are not known to belong to the application's cluster.
    pub(super) async fn refuse_foreign_writes(
        &mut self,
        split: &Split,
        request: &mut ProduceRequest,
    ) -> Result<Refused, Closed> {
        let names = Vec::from_iter(request.topic_data.iter().map(|topic| topic.name.as_str()));
        self.decide(split, &names).await?;
        let (is_away, mut refused) = (split.is_away(&self.application), Refused::default());
        for topic in request.topic_data.iter_mut().filter(|_| !Mutant::IgnoredOwner.is_active()) {
            let (code, text) = match split.is_topic_away(&topic.name) {
                Some(its) if its == is_away => continue,
                Some(_) => {
                    let access = (Operation::Write, topic.name.as_str());
                    (POLICY_VIOLATION, misplaced::report(self.shared, split, &self.application, access))
                }
                None => (ErrorCode::UnknownTopicOrPartition.number(), String::new()),
            };
            for data in &mut topic.partition_data {
                refused.take(
                    &topic.name,
                    data,
                    Answer::Refusal(Refusal { code, ..Refusal::retriable(&text) }),
                );
            }
        }
        Ok(refused)
    }

    /// Decides where new topics belong. An error for their partitions instead of a closed connection would let later requests overtake.
    async fn decide(&mut self, split: &Split, topics: &[&str]) -> Result<(), Closed> {
        split.decide(&self.application, topics).await.map_err(|error| {
            let problem = format!("it is unknown in which cluster a new topic is writable: {error:#}");
            self.shared.problems.set("new topics", Some(&problem), UNDECIDED_REMEDY);
            Closed::because(problem)
        })
    }

    /// Returns the reason why a request to a coordinator must not be forwarded: a group or a producer would exist twice, or one of the
    /// `marked` topics would get a marker in the wrong cluster.
    pub(super) async fn foreign_request(
        &mut self,
        split: &Split,
        key: i16,
        request: &Fields,
        marked: &[&str],
    ) -> Result<Option<String>, Closed> {
        if !translation::COORDINATED.contains(&key) || key == ApiKey::OffsetFetch.number() {
            return Ok(None);
        }
        self.decide(split, marked).await?;
        let used = [(Operation::Group, field::GROUP_ID), (Operation::Transaction, field::TRANSACTIONAL_ID)];
        let used = used.map(|(operation, field)| (operation, request.text(field)));
        Ok(self.first_foreign(
            split,
            used.into_iter().chain(marked.iter().map(|topic| (Operation::Write, *topic))),
        ))
    }

    /// Returns the reason why a request must not delete a group or its offsets: it would reach only their outdated copy.
    pub(super) async fn foreign_deletion(
        &mut self,
        split: &Split,
        frame: &mut Frame<'a>,
    ) -> Result<Option<String>, Closed> {
        let groups = match self.requests.decode(frame).await?.request {
            Request::DeleteGroups(request) => request.groups_names,
            Request::OffsetDelete(request) => vec![request.group_id],
            _ => Vec::new(),
        };
        for group in groups {
            if let Some(reason) =
                self.first_foreign(split, std::iter::once((Operation::Group, group.as_str())))
            {
                return Ok(Some(reason));
            }
            // Each group costs a lookup for each application, and other connections need this thread.
            tokio::task::coop::consume_budget().await;
        }
        Ok(None)
    }

    fn first_foreign<'b>(
        &self,
        split: &Split,
        mut used: impl Iterator<Item = (Operation, &'b str)>,
    ) -> Option<String> {
        let foreign = used.find(|(operation, name)| match operation {
            Operation::Write => split.is_foreign_topic(&self.application, name),
            _ => !name.is_empty() && split.is_foreign(&self.application, *operation, name),
        })?;
        Some(misplaced::report(self.shared, split, &self.application, foreign))
    }
}

/// Closes the connection. Clients then keep trying, and go on by themselves once they have moved.
pub(super) async fn refuse(reason: String) -> Result<(), Closed> {
    tokio::time::sleep(PAUSE).await;
    Err(Closed::because(reason))
}
