//! Copies a partition into any Kafka cluster, as its only writer.
//!
//! The mirror that [owns](standby) the partition [aligns](aligning) both sides. Its [session](session) then [rebatches](rebatch) the
//! source's batches into appends and gaps, and the [writer](writer) sends them in order and checks each offset. Any doubt
//! ends the session, and the next alignment finds out what the copy has.

mod aligning;
mod appending;
mod chaining;
mod fetch_limit;
mod fillers;
mod pipeline;
mod probes;
mod rebatch;
mod replicas;
mod rolling;
mod session;
mod standby;
mod start;
mod writer;

use std::time::Duration;

use tokio::time::{Instant, sleep};
use uuid::Uuid;
use verbatim_client::fetch::PartitionStream;
use verbatim_client::membership::Interest;

use super::partition_error::{FatalError, PartitionError};
use super::retries::RetryState;
use super::state::State;
use super::target::DirectTarget;
use super::task::Task;
use crate::direct::chains::Length;
use crate::direct::records::Checkpoint;
use session::Session;

/// The pause before an alignment that no failure has caused.
const AGAIN_PAUSE: Duration = Duration::from_millis(20);

/// The task of a partition with the target of its direct copy.
#[derive(Clone, Copy)]
struct DirectTask<'a> {
    task: &'a Task,
    direct: &'a DirectTarget,
}

/// The state that a task keeps between attempts.
#[derive(Debug, Default)]
pub(super) struct SessionCarryOver {
    interest: Option<Interest>,
    /// The reading of a source that is compared again. Without a topic id, only its last batch can confirm the next response.
    stream: Option<PartitionStream>,
    /// The id of the copy and its last checkpoint, which may be ahead of the stored one.
    checkpoint: Option<(Uuid, Checkpoint)>,
    /// A size below that of the batches that the target has refused as too large.
    bytes_max: Option<usize>,
    chain_length: Length,
    /// The last time at which the leader has refused an append for a reason of this partition.
    append_refused_at: Option<Instant>,
    /// True if the target has refused the epoch or the sequence number that the last alignment found.
    doubts_sequence: bool,
    /// True if the topic may lack the configs for the stage of the fillers.
    doubts_configs: bool,
    /// The time since which the fillers before the start are known to be deleted.
    deleted_at: Option<Instant>,
    /// The time since which the leader refuses DeleteRecords although it reports a `cleanup.policy` that permits it.
    refused_at: Option<Instant>,
    cleaning: CleanerProgress,
}

/// The progress of the fillers in gaps.
#[derive(Debug, Default)]
struct CleanerProgress {
    /// The time since which the partition waits for the target's cleaner.
    since: Option<Instant>,
    /// The number of segments that it has begun for them.
    rolls: u32,
    /// A filler that the cleaner has kept, and true until another segment has begun because of it.
    kept: Option<i64>,
    is_kept_new: bool,
    /// True while fillers or the next segment wait for a replica that is not in sync.
    lacks_replica: bool,
    /// True once all replicas have had a batch of the segment that gets the fillers.
    is_segment_replicated: bool,
}

/// The reason why a session ends.
#[derive(Debug)]
enum SessionEnd {
    /// The mirror stops or, with `once`, the partition has caught up.
    Done,
    /// Something has changed that needs a new alignment, and that is no failure.
    Again,
    Error(PartitionError),
}

impl From<PartitionError> for SessionEnd {
    fn from(partition_error: PartitionError) -> Self {
        Self::Error(partition_error)
    }
}

/// Copies until the mirror stops, there is a problem or, with `once`, the partition has caught up.
pub(super) async fn attempt(
    task: &Task,
    direct: &DirectTarget,
    retries: &mut RetryState,
    carry_over: &mut SessionCarryOver,
) -> Result<(), PartitionError> {
    loop {
        task.handle.enter(State::Aligning, None);
        let aligned = Box::pin(async {
            let interest =
                carry_over.interest.get_or_insert_with(|| direct.membership.want(task.copy.clone()));
            let Some(lease) = standby::until_owned(task, direct, interest).await? else { return Ok(None) };
            let aligned =
                aligning::align(DirectTask { task, direct }, &lease, carry_over, retries.again).await?;
            if retries.tombstones.is_due() {
                Box::pin(retries.tombstones.check(task)).await?;
            }
            Ok::<_, PartitionError>(Some((lease, aligned)))
        });
        let Some((lease, aligned)) = task.stop.run_until_cancelled(aligned).await.transpose()?.flatten()
        else {
            return Ok(());
        };
        match Box::pin(Session::run(DirectTask { task, direct }, lease, aligned, retries, carry_over)).await {
            SessionEnd::Done => return Ok(()),
            SessionEnd::Again => sleep(AGAIN_PAUSE).await,
            SessionEnd::Error(partition_error) => return Err(partition_error),
        }
        retries.again = true;
    }
}

/// Describes a source whose records from the end of the copy to its high watermark cannot be copied yet.
fn open_transaction(end: i64, high_watermark: i64) -> Option<String> {
    (high_watermark > end).then(|| {
        format!("the source has an open transaction at offset {end}, so the records up to offset {high_watermark} are not copied yet")
    })
}

/// Shows a difference that does not stop the copy, or that there is none.
fn show_difference(task: &Task, difference: Option<String>) {
    if task.topic.leave_out(&task.partition, difference.clone()) {
        task.note_difference(difference.as_deref());
    }
    task.handle.differs(difference);
}

/// Describes a copy in which a record cannot get its offset.
fn spoiled(reason: &str, end: i64) -> PartitionError {
    let remedy = "A client cannot truncate a log. Stop other producers at the target, and save their records, which exist only there. Then delete the copy, and start the mirror again.";
    let reason =
        format!("{reason}; the copy is right below offset {end}, and must not be used from there on");
    PartitionError::Fatal(FatalError { state: State::Diverged, remedy, ..FatalError::failed(reason) })
}
