//! Sends the [chains](crate::direct::chains) of several partitions over one connection.

use std::time::Duration;

use tokio::time::timeout;
use verbatim_net::client::{ClientError, Connection};

use super::calls::{self, Pending, Responses, after_write};
use super::{Job, PartitionLeader, Request};
use crate::mutant::Mutant;
use crate::requests::REPLICATION_MS;

/// The time after which a broker that reads nothing counts as lost. A quota can keep it from reading for long.
const WRITE_MAX: Duration = Duration::from_secs(120);

/// Writes all requests. The result of a partition is its first error, or else the base offset of its last append.
pub(super) async fn submit(connection: &Connection, jobs: &[Job]) -> Result<Pending, ClientError> {
    let links = jobs.iter().map(|job| job.requests.len()).max().unwrap_or(0).saturating_sub(1);
    let mut sent = Vec::new();
    for position in 0..links {
        sent.extend(in_time(submit_link(connection, jobs, position)).await?);
    }
    let last = jobs.iter().filter_map(|job| Some((&job.leader, job.requests.last()?)));
    sent.push(in_time(calls::append(connection, last.collect(), REPLICATION_MS)).await?);
    Ok(Box::pin(async move {
        let mut all = Responses::default();
        for responses in sent {
            all.extend(responses.await?);
        }
        Ok(all)
    }))
}

/// Writes the appends that have this position in their chains, and then the markers after them.
async fn submit_link(
    connection: &Connection,
    jobs: &[Job],
    position: usize,
) -> Result<Option<Pending>, ClientError> {
    let links: Vec<(&PartitionLeader, &Request)> =
        calls::round(jobs, position).filter(|(_, one)| matches!(one, Request::Link(..))).collect();
    // A probe, which has no permit, would notice this mutant and prevent chains.
    if Mutant::AnsweredChain.is_active() && jobs.iter().any(|job| job.permit.is_some()) {
        drop(calls::append(connection, links.clone(), REPLICATION_MS).await?);
    } else {
        let (version, request) = calls::produce(connection, &links)?;
        connection.send_unanswered(version, &request.with_acks(0)).await?;
    }
    if links.iter().all(|(_, link)| link.markers().is_none()) {
        return Ok(None);
    }
    calls::write_markers(connection, links).await.map(Some)
}

async fn in_time<T>(write: impl Future<Output = Result<T, ClientError>>) -> Result<T, ClientError> {
    let late = ClientError::Timeout { what: "room for a request", waited: WRITE_MAX };
    timeout(WRITE_MAX, write).await.unwrap_or(Err(late)).map_err(|error| after_write(&error))
}
