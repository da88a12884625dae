//! Delays or refuses a truncation that the other replicas of a copy could not follow at once.

use verbatim_metadata::rules;
use verbatim_protocol::error::ErrorCode;

use crate::errors::ApiError;
use crate::partition::leadership::Leadership;
use crate::partition::local::LocalPartition;
use crate::partition::role::Role;

/// Checks whether the log can be truncated to `to` now. If only a new leader epoch is missing, requests it.
pub(super) fn check(partition: &mut LocalPartition, to: i64) -> Result<(), ApiError> {
    let Role::Leader(leadership) = partition.role() else { return Ok(()) };
    if to >= partition.log().end() {
        return Ok(());
    }
    let delays = check_starts(leadership, to).map(|()| leadership.delays_truncation(to));
    if delays != Ok(false) {
        partition.forget_source_start();
    }
    if delays? { Err(pending(to)) } else { Ok(()) }
}

/// Creates the error for a write while a truncation waits for the next leader epoch.
pub(super) fn pending(to: i64) -> ApiError {
    let text = format!("the leader epoch is being raised before the truncation, cut=`{to}`");
    ApiError::new(ErrorCode::NotLeaderOrFollower, text)
}

fn check_starts(leadership: &Leadership, to: i64) -> Result<(), ApiError> {
    let starts = leadership.starts();
    let brokers = |is_named: &dyn Fn(Option<i64>) -> bool| {
        let named = starts.iter().filter(|(_, start)| is_named(*start));
        named.map(|(node, _)| node.to_string()).collect::<Vec<_>>().join(",")
    };
    match rules::may_truncate(&to, starts.iter().map(|(_, start)| *start)) {
        Some(true) => Ok(()),
        Some(false) => {
            let text = format!(
                "the copy cannot be truncated below the log start of a replica; the source has replaced records that it had deleted, \
                 so delete the copy and mirror it again, brokers=`{}`, truncate to=`{to}`",
                brokers(&|start| start > Some(to))
            );
            Err(ApiError::new(ErrorCode::InvalidRecord, text))
        }
        None => {
            let text = format!(
                "the truncation waits until all replicas have reported their log starts; start these brokers or move their replicas, \
                 brokers=`{}`, truncate to=`{to}`",
                brokers(&|start| start.is_none())
            );
            Err(ApiError::new(ErrorCode::NotLeaderOrFollower, text))
        }
    }
}
