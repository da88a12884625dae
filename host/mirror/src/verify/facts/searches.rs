//! Compares the searches by time of a direct copy. Its markers can stop a search early, but nothing may make one skip a record.
//!
//! Kafka searches only the first segment whose largest timestamp is late enough, even if that record is deleted.

use verbatim_client::cluster::{At, ClusterError};

use super::super::logs::{Logs, ReadError};
use super::super::report::{Both, Difference};
use super::{Compared, Scope, times};
use crate::identity::Side;

const CAUSE: &str = "a deleted filler, marker or record in its first segment has a later timestamp, as do the fillers of release 0.3.0. \
    The records are right: seek by offset until that segment is deleted, or copy the topic again if it is not promoted";

pub(in crate::verify) async fn compare<L: Logs>(logs: &L, scope: &Scope, times: &[i64]) -> Compared {
    let mut compared = Compared::default();
    if let Err(failed) = search(logs, scope, times, &mut compared).await {
        compared.failed("offsets by time", failed);
    }
    compared
}

async fn search<L: Logs>(
    logs: &L,
    scope: &Scope,
    times: &[i64],
    found: &mut Compared,
) -> Result<(), (Side, ClusterError)> {
    let range = scope.range.from..scope.range.to;
    for (time, Both { source, target }) in times::ask(logs, times).await? {
        let Some(theirs) = source.map(|one| one.offset).filter(|offset| range.contains(offset)) else {
            continue;
        };
        if let Some(ours) = target.map(|one| one.offset).filter(|ours| *ours <= theirs) {
            if (range.start..theirs).contains(&ours) && found.notes.is_empty() {
                found.notes.push(format!(
                    "a search for time {time} returns offset {ours} at the target instead of {theirs}, so consumers read more; \
                     the usual cause is a marker, which has the time of the copy"
                ));
            }
            continue;
        }
        // A segment below the log start blocks every search until the broker removes it. The start may move meanwhile.
        let before = ask(logs, 0).await?;
        let again = ask(logs, time).await?;
        let after = ask(logs, 0).await?;
        let what = format!("a search for time {time} skips the record at offset {theirs} at the target");
        match times::has_record(logs, Side::Target, theirs, time, false, scope).await {
            _ if again.is_some_and(|ours| ours <= theirs) => continue,
            Ok(false) | Err((_, ReadError::Moved(_))) => continue,
            Ok(true) if before.is_none() || before != after => {
                found.undecided = Some(format!(
                    "{what}; compare again once its broker has removed the deleted segments (log.retention.check.interval.ms)"
                ))
            }
            Ok(true) => found.differences.push(Difference::new(theirs, format!("{what}: {CAUSE}"))),
            Err((_, error)) => found.undecided = Some(format!("{what}, which cannot be read: {error:?}")),
        }
        break;
    }
    Ok(())
}

async fn ask<L: Logs>(logs: &L, time: i64) -> Result<Option<i64>, (Side, ClusterError)> {
    let listed = logs.offset(Side::Target, At::Time(time), false).await;
    Ok(listed.map_err(|error| (Side::Target, error))?.map(|one| one.offset))
}
