//! Creates and deletes partitions as fast as the controller's quota allows (KIP-599).
//!
//! The controller accepts the topics of a request until the quota is used up, and refuses the others. It also charges for
//! validations, so a repetition of the whole request might never succeed.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use verbatim_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use verbatim_protocol::messages::create_topics_response::CreatableTopicResult;
use verbatim_protocol::messages::delete_topics_response::DeletableTopicResult;
use verbatim_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest};
use verbatim_protocol::{ErrorCode, RequestBody};

use super::{Cluster, ClusterError};

/// The time without any accepted topic after which the refusals are returned.
const STARVED_AFTER: Duration = Duration::from_secs(600);

/// A request that counts against the controller's quota.
pub trait Mutation: RequestBody + Clone {
    /// The result for one topic.
    type Result;

    /// Returns the results in a response.
    fn results(response: &mut Self::Response) -> &mut Vec<Self::Result>;

    /// Returns the error code of a result.
    fn code(result: &Self::Result) -> i16;

    /// Removes all topics but those with these results.
    fn keep(&mut self, results: &[Self::Result]);
}

impl Cluster {
    /// Sends a request to the controller. After each throttle time, it repeats the topics that have exceeded the quota.
    ///
    /// # Errors
    /// As [`Cluster::call_controller`].
    #[doc(hidden)]
    pub async fn mutate<R: Mutation>(&self, request: &R) -> Result<R::Response, ClusterError> {
        let mut rest = request.clone();
        let mut settled = Vec::new();
        let mut since = Instant::now();
        loop {
            let request = &rest;
            let asked = self.repeat(R::KEY.name().to_owned(), |refresh| async move {
                self.ask(self.controller(refresh).await?.for_mutations(), 0, request).await
            });
            let mut response = asked.await?;
            let results = R::results(&mut response);
            let known = settled.len();
            settled.extend(
                results.extract_if(.., |one| R::code(one) != ErrorCode::ThrottlingQuotaExceeded.number()),
            );
            if settled.len() > known {
                since = Instant::now();
            }
            if results.is_empty() || since.elapsed() > STARVED_AFTER {
                results.append(&mut settled);
                return Ok(response);
            }
            rest.keep(results);
            // The connection waits for the throttle time, if the response has one.
            sleep(self.config().pause_min).await;
        }
    }
}

impl Mutation for CreateTopicsRequest {
    type Result = CreatableTopicResult;

    fn results(response: &mut Self::Response) -> &mut Vec<Self::Result> {
        &mut response.topics
    }

    fn code(result: &Self::Result) -> i16 {
        result.error_code
    }

    fn keep(&mut self, results: &[Self::Result]) {
        self.topics.retain(|topic| results.iter().any(|one| one.name == topic.name));
    }
}

impl Mutation for CreatePartitionsRequest {
    type Result = CreatePartitionsTopicResult;

    fn results(response: &mut Self::Response) -> &mut Vec<Self::Result> {
        &mut response.results
    }

    fn code(result: &Self::Result) -> i16 {
        result.error_code
    }

    fn keep(&mut self, results: &[Self::Result]) {
        self.topics.retain(|topic| results.iter().any(|one| one.name == topic.name));
    }
}

impl Mutation for DeleteTopicsRequest {
    type Result = DeletableTopicResult;

    fn results(response: &mut Self::Response) -> &mut Vec<Self::Result> {
        &mut response.responses
    }

    fn code(result: &Self::Result) -> i16 {
        result.error_code
    }

    fn keep(&mut self, results: &[Self::Result]) {
        self.topic_names.retain(|name| results.iter().any(|one| one.name.as_ref() == Some(name)));
        self.topics.retain(|topic| match topic.name {
            Some(_) => results.iter().any(|one| one.name == topic.name),
            None => results.iter().any(|one| one.topic_id == topic.topic_id),
        });
    }
}
