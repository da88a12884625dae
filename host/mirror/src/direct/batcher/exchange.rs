//! Sends the jobs of one kind to a broker, and reads its responses.

use verbatim_net::client::{ClientError, Connection};

use super::calls::{Responses, append_all, delete, markers, offsets};
use super::in_sync::Question;
use super::{Job, Kind, Outcome, chains};

/// Returns the results of each job.
pub(super) async fn exchange(
    connection: &Connection,
    kind: Kind,
    jobs: &[Job],
) -> Result<Vec<Vec<Outcome>>, ClientError> {
    let question = Question::new(connection, jobs);
    let sent = match kind {
        Kind::Append | Kind::Bulk | Kind::Fill => append_all(connection, jobs).await?,
        Kind::Markers => vec![markers(connection, jobs).await?],
        Kind::Chain => vec![chains::submit(connection, jobs).await?],
        Kind::Delete => return Ok(outcomes(jobs, vec![delete(connection, jobs).await?])),
        Kind::Offsets => return Ok(outcomes(jobs, vec![offsets(connection, jobs).await?])),
    };
    let written = async {
        let mut rounds = Vec::new();
        for responses in sent {
            rounds.push(responses.await?);
        }
        Ok(outcomes(jobs, rounds))
    };
    question.check(written).await
}

fn outcomes(jobs: &[Job], mut rounds: Vec<Responses>) -> Vec<Vec<Outcome>> {
    let of_job = |job: &Job| {
        let answered = job.requests.iter().zip(&mut rounds);
        answered.map(|(request, round)| round.take(&job.leader.partition, request)).collect()
    };
    jobs.iter().map(of_job).collect()
}
