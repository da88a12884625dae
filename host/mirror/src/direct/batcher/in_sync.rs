//! Applies the final `min.insync.replicas` to the writes of a copy whose leaders do not, because it is lowered for chains.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::ApiKey;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::MetadataResponse;

use super::calls::after_write;
use super::{Failure, Job, Outcome};
use crate::direct::lowering::shortage;
use crate::requests::metadata;

/// A write that takes this long may have waited until its leader dropped a follower, which the metadata shows a moment later.
const SLOW: Duration = Duration::from_secs(1);
const SPREAD: Duration = Duration::from_millis(500);

/// A question for the in-sync replicas, which follows the writes of some jobs.
pub(super) struct Question<'a> {
    connection: &'a Connection,
    /// Each job with the number of replicas that it needs.
    jobs: Vec<(&'a Job, usize)>,
    begun: Instant,
}

impl<'a> Question<'a> {
    pub(super) fn new(connection: &'a Connection, jobs: &'a [Job]) -> Self {
        let needed = |job: &Job| job.permit.as_ref().map_or(1, |permit| permit.min_insync());
        Self { connection, jobs: jobs.iter().map(|job| (job, needed(job))).collect(), begun: Instant::now() }
    }

    /// Asks behind the writes, awaits their results, and refuses those that too few replicas have.
    pub(super) async fn check(
        self,
        written: impl Future<Output = Result<Vec<Vec<Outcome>>, ClientError>>,
    ) -> Result<Vec<Vec<Outcome>>, ClientError> {
        if self.jobs.iter().all(|(_, needed)| *needed <= 1) {
            return written.await;
        }
        let asked = self.ask().await?;
        let mut outcomes = written.await?;
        let mut answer = asked.await?;
        if self.begun.elapsed() >= SLOW {
            sleep(SPREAD).await;
            answer = self.ask().await?.await?;
        }
        for ((job, needed), outcomes) in self.jobs.iter().zip(&mut outcomes) {
            let Some(message) = shortage(&answer, &job.leader.partition, *needed) else { continue };
            let refusal = Failure::Refused { code: ErrorCode::NotEnoughReplicas.number(), message };
            outcomes.iter_mut().filter(|one| one.is_ok()).for_each(|one| *one = Err(refusal.clone()));
        }
        Ok(outcomes)
    }

    async fn ask(
        &self,
    ) -> Result<impl Future<Output = Result<MetadataResponse, ClientError>> + use<>, ClientError> {
        let lowered = self.jobs.iter().filter(|(_, needed)| *needed > 1);
        let topics: BTreeSet<&str> = lowered.map(|(job, _)| job.leader.partition.topic.as_str()).collect();
        let asked = async {
            self.connection.submit(self.connection.version_of(ApiKey::Metadata)?, &metadata(topics)).await
        };
        asked.await.map_err(|error| after_write(&error))
    }
}
