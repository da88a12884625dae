//! A task that reads one partition: finds its position, follows it, and handles stops.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tracing::warn;
use verbatim_batch::frames;
use verbatim_protocol::ErrorCode;

use super::reset::{Bounds, Fault, Nearest, Remedy, nearest, out_of_range};
use super::trail::{Search, SearchResult, Trail};
use super::{Isolation, Position, ReadErrorKind, ReaderConfig, Seek};
use crate::BoxFuture;
use crate::cluster::{At, Cluster, ClusterError, ListedOffset, Partition};
use crate::exact_producer::EpochEnd;
use crate::fetch::{FetchPosition, FetchedBatches, Fetcher, Stop};

/// Maximum number of consecutive stops without data that are attributed to leader changes.
const STOPS_MAX: u32 = 10;
/// Number of requests for an epoch that the leader does not know. It may learn of the epoch soon.
const UNKNOWN_EPOCH_TRIES: u32 = 5;
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The task of one partition.
#[derive(Debug)]
pub(super) struct Task {
    pub(super) cluster: Cluster,
    pub(super) fetcher: Fetcher,
    pub(super) config: Arc<ReaderConfig>,
    pub(super) partition: Arc<Partition>,
    pub(super) generation: u64,
    pub(super) news: mpsc::Sender<TaskEvent>,
}

/// A message from a task to its reader.
#[derive(Debug)]
pub(super) struct TaskEvent {
    pub(super) partition: Arc<Partition>,
    /// Identifies the task, because a seek starts a new one.
    pub(super) generation: u64,
    pub(super) what: TaskEventKind,
}

#[derive(Debug)]
pub(super) enum TaskEventKind {
    /// The new position after a seek or a reset.
    At(Position),
    /// Fetched batches.
    Piece(FetchedBatches),
    /// The task has ended with an error.
    Failed(ReadErrorKind),
}

/// The reason why a task ends.
enum End {
    /// The reader was dropped.
    Unheard,
    Failed(ReadErrorKind),
}

impl Task {
    /// Reads until there is an error that only the caller can handle.
    pub(super) async fn run(self, seek: Seek) {
        let Err(end) = self.read(seek).await;
        if let End::Failed(kind) = end {
            // If the reader was dropped, the error is not needed.
            let _ = self.tell(TaskEventKind::Failed(kind)).await;
        }
    }

    async fn read(&self, seek: Seek) -> Result<!, End> {
        let mut trail = self.sought(seek).await?;
        let mut leader_epoch =
            self.cluster.partition(&self.partition, false).await.map_err(ReadErrorKind::from)?.leader_epoch;
        self.agree(&mut trail, None).await?;
        self.tell(TaskEventKind::At(trail.position())).await?;
        let partition = Partition::clone(&self.partition);
        let mut followed = self.fetcher.follow(partition, place(&trail), leader_epoch);
        let mut stops = 0_u32;
        loop {
            match followed.next().await {
                Ok(piece) if piece.batches.is_empty() => {}
                Ok(piece) => {
                    stops = 0;
                    advance(&mut trail, &piece.batches);
                    self.tell(TaskEventKind::Piece(piece)).await?;
                }
                Err(stop) => {
                    if stops > 0 {
                        tokio::time::sleep(verbatim_net::backoff::pause(stops, PAUSE_MIN, PAUSE_MAX)).await;
                    }
                    stops = stops.saturating_add(1);
                    if let Stop::NewEpoch { epoch } = stop {
                        leader_epoch = epoch;
                    }
                    let before = trail.position();
                    self.after(stop, &mut trail, stops).await?;
                    if trail.position() != before {
                        self.tell(TaskEventKind::At(trail.position())).await?;
                    }
                    followed.resume(place(&trail), leader_epoch);
                }
            }
        }
    }

    /// Determines the next position after a stop.
    async fn after(&self, stop: Stop, trail: &mut Trail, stops: u32) -> Result<(), ReadErrorKind> {
        match stop {
            Stop::Diverging { epoch, end } => self.agree(trail, Some(EpochEnd { epoch, end })).await,
            Stop::NewEpoch { .. } | Stop::Interrupted => self.agree(trail, None).await,
            Stop::OutOfRange => self.back_into_range(trail, stops).await,
            Stop::Gone(why) => Err(ReadErrorKind::Gone(why)),
            Stop::Corrupt(offset) => Err(ReadErrorKind::Corrupt {
                offset,
                reason: "a batch has an incorrect checksum, magic byte or length".to_owned(),
            }),
            Stop::Failed(error) => Err(error.into()),
        }
    }

    /// Verifies that the leader's log contains the data that was read, with as many requests as necessary.
    /// Otherwise resets the position.
    async fn agree(&self, trail: &mut Trail, mut first: Option<EpochEnd>) -> Result<(), ReadErrorKind> {
        let Some(mut search) = Search::new(trail) else { return Ok(()) };
        let found = loop {
            let response = match first.take() {
                Some(response) => response,
                None => self.epoch_end(search.question()).await?,
            };
            if let Some(found) = search.response(response) {
                break found;
            }
        };
        match found {
            SearchResult::Agreed => Ok(()),
            SearchResult::AgreedAs(at) => {
                trail.cut(at);
                Ok(())
            }
            SearchResult::Truncated(truncation) => self.reset(trail, Fault::Truncated(truncation)).await,
        }
    }

    async fn back_into_range(&self, trail: &mut Trail, stops: u32) -> Result<(), ReadErrorKind> {
        let position = trail.position();
        let start = self.listed(At::Earliest, false).await?.offset;
        if position.offset >= start {
            self.agree(trail, None).await?;
            if trail.position() != position {
                return Ok(());
            }
        }
        let log = Bounds { start, end: self.listed(At::Latest, false).await?.offset };
        match out_of_range(position.offset, log) {
            Some(fault) => self.reset(trail, fault).await,
            None if stops < STOPS_MAX => Ok(()),
            None => Err(outside(position, log)),
        }
    }

    async fn reset(&self, trail: &mut Trail, fault: Fault) -> Result<(), ReadErrorKind> {
        let position = trail.position();
        match self.config.reset.remedy(fault) {
            Remedy::Fail => {
                return Err(match fault {
                    Fault::BelowStart(log) | Fault::AboveEnd(log) => outside(position, log),
                    Fault::Truncated(truncation) => ReadErrorKind::TruncatedPartition {
                        position,
                        first_truncated: truncation.first.map(position_at),
                    },
                });
            }
            Remedy::Start => *trail = self.start().await?,
            Remedy::End => *trail = self.end().await?,
            Remedy::GoBack(at) => trail.cut(at),
            Remedy::GoOn(at) => *trail = behind(at),
        }
        warn!(partition = %self.partition, from = %position, to = %trail.position(), ?fault, "position reset");
        Ok(())
    }

    async fn sought(&self, seek: Seek) -> Result<Trail, ReadErrorKind> {
        match seek {
            Seek::Beginning => self.start().await,
            Seek::End => self.end().await,
            Seek::Time(time) => match self.list_offset(At::Time(time), self.read_committed()).await? {
                Some(listed) => Ok(begins_at(listed)),
                None => self.end().await,
            },
            Seek::To(position) => Ok(Trail::read_before(position)),
            Seek::Nearest(position) => {
                let start = self.listed(At::Earliest, false).await?;
                let response = match position.leader_epoch {
                    Some(epoch) => Some(self.epoch_end(epoch).await?),
                    None => None,
                };
                match nearest(position, start.offset, response) {
                    Nearest::Same => Ok(Trail::read_before(position)),
                    Nearest::Start => Ok(begins_at(start)),
                    Nearest::End => self.end().await,
                    Nearest::GoOn(at) => Ok(behind(at)),
                }
            }
        }
    }

    async fn start(&self) -> Result<Trail, ReadErrorKind> {
        Ok(begins_at(self.listed(At::Earliest, false).await?))
    }

    async fn end(&self) -> Result<Trail, ReadErrorKind> {
        Ok(begins_at(self.listed(At::Latest, self.read_committed()).await?))
    }

    async fn listed(&self, at: At, read_committed: bool) -> Result<ListedOffset, ReadErrorKind> {
        let listed = self.list_offset(at, read_committed).await?;
        listed.ok_or_else(|| {
            let what = format!("ListOffsets of {} at {at:?}", self.partition);
            ClusterError::Unavailable { what, attempts: 1, last: "no offset in the response".to_owned() }
                .into()
        })
    }

    async fn list_offset(&self, at: At, read_committed: bool) -> Result<Option<ListedOffset>, ClusterError> {
        when_available(|| self.cluster.list_offset(&self.partition, at, read_committed)).await
    }

    /// Requests the end of an epoch. Retries if the leader does not know such a large epoch: the reader may
    /// have learned of an election, from another broker or from the source of a copy, before the leader.
    async fn epoch_end(&self, epoch: i32) -> Result<EpochEnd, ReadErrorKind> {
        let mut tries = 0;
        loop {
            let response = when_available(|| self.cluster.epoch_end(&self.partition, epoch)).await?;
            if response.epoch >= 0 || tries == UNKNOWN_EPOCH_TRIES {
                return Ok(response);
            }
            tries = tries.saturating_add(1);
            tokio::time::sleep(verbatim_net::backoff::pause(tries, PAUSE_MIN, PAUSE_MAX)).await;
        }
    }

    fn read_committed(&self) -> bool {
        self.config.isolation == Isolation::ReadCommitted
    }

    async fn tell(&self, what: TaskEventKind) -> Result<(), End> {
        let news = TaskEvent { partition: Arc::clone(&self.partition), generation: self.generation, what };
        self.news.send(news).await.map_err(|_| End::Unheard)
    }
}

impl From<ReadErrorKind> for End {
    fn from(kind: ReadErrorKind) -> Self {
        Self::Failed(kind)
    }
}

/// Repeats a request for as long as a copy waits for its mirror.
async fn when_available<'a, T>(
    request: impl Fn() -> BoxFuture<'a, Result<T, ClusterError>>,
) -> Result<T, ClusterError> {
    loop {
        match request().await {
            Err(error) if error.code() == Some(ErrorCode::OffsetNotAvailable.number()) => {
                tokio::time::sleep(PAUSE_MIN).await;
            }
            result => return result,
        }
    }
}

fn outside(position: Position, log: Bounds) -> ReadErrorKind {
    ReadErrorKind::OffsetOutOfRange { position, log_start: log.start, log_end: log.end }
}

fn begins_at(listed: ListedOffset) -> Trail {
    Trail::begins_at(Position::from_committed(listed.offset, listed.leader_epoch))
}

fn behind(at: EpochEnd) -> Trail {
    Trail::begins_at(position_at(at))
}

fn position_at(at: EpochEnd) -> Position {
    Position::from_committed(at.end, at.epoch)
}

fn place(trail: &Trail) -> FetchPosition {
    let position = trail.position();
    FetchPosition { offset: position.offset, last_epoch: position.committed_leader_epoch() }
}

/// Adds fetched batches to the trail.
fn advance(trail: &mut Trail, batches: &[u8]) {
    for header in frames(batches).filter_map(|frame| frame.header()) {
        if let Some(next) = header.next_offset() {
            trail.read(header.base_offset, next, header.leader_epoch);
        }
    }
}
