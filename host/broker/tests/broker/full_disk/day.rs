//! The steps of a run, and the expected state after each of them.

use std::sync::LazyLock;

use verbatim_batch::{BatchBuilder, Header, NewRecord, place};
use verbatim_protocol::messages::InitProducerIdRequest;
use verbatim_protocol::tag::RequestTag;

use crate::power_loss::peer::Peer;
use crate::support::{EXACT, Host, SET, batch, order};

/// The time of the batches. It must be recent, because a start removes expired producers.
static NOW_MS: LazyLock<i64> = LazyLock::new(|| {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    i64::try_from(now.as_millis()).unwrap()
});

/// The steps in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    CreateCopy,
    CreatePlain,
    WriteCopy,
    /// Writes several epochs and segments.
    WriteEpochs,
    /// Advances the end without batches, and the start to that of the source.
    Declare,
    WritePlain(i32),
    DeleteRecords,
    Rewind,
    Alter,
    Grow,
    TakeProducerId,
    Promote,
    WritePromoted,
    DeletePlain,
    CreatePlainAgain,
}

/// The expected content of the topics, or `None` if they do not exist.
#[derive(Clone, Debug, Default)]
pub(super) struct Day {
    copy: Option<Held>,
    plain: Option<Held>,
    /// A second possible state after a step that failed partially.
    half: Option<(Option<Held>, Option<Held>)>,
}

#[derive(Clone, Default, PartialEq, Eq)]
struct Held {
    partitions: usize,
    start: i64,
    end: i64,
    batches: Vec<Vec<u8>>,
}

impl Step {
    pub(super) const ALL: [Self; 18] = [
        Self::CreateCopy,
        Self::CreatePlain,
        Self::WriteCopy,
        Self::WritePlain(0),
        Self::WritePlain(1),
        Self::WriteEpochs,
        Self::WritePlain(2),
        Self::Declare,
        Self::WritePlain(3),
        Self::DeleteRecords,
        Self::Rewind,
        Self::Alter,
        Self::Grow,
        Self::TakeProducerId,
        Self::Promote,
        Self::WritePromoted,
        Self::DeletePlain,
        Self::CreatePlainAgain,
    ];
}

impl Day {
    /// Performs a step. Returns the host's error code and message.
    pub(super) async fn take(&mut self, host: &Host, step: Step) -> (i16, String) {
        let again = self.half.is_some();
        self.half = Some(self.after_partial_step(step));
        let peer = Peer::connect(host.address()).await;
        let properties = [("segment.bytes", "400"), ("retention.ms", "-1")];
        match step {
            Step::CreateCopy => {
                let rewinds = ("produce.at.offset.rewind", "truncate");
                host.create("copy", 1, &[&properties[..], &[EXACT, rewinds]].concat()).await
            }
            Step::CreatePlain | Step::CreatePlainAgain => host.create("plain", 2, &properties).await,
            Step::WriteCopy => write(host, &[copied(10, 3)], &order((0, -1), (12, 3))).await,
            Step::WriteEpochs => write(host, &epochs(), &order((12, 3), (32, 6))).await,
            Step::Declare => {
                let tag = RequestTag { end_to: Some(40), source_start: 20, ..order((32, 6), (40, 6)) };
                write(host, &[], &tag).await
            }
            Step::WritePlain(number) => write_plain(host, "plain", number).await,
            Step::DeleteRecords => match peer.delete_records("plain", 3).await {
                Ok(start) => (i16::from(start != 3), format!("start {start}")),
                Err(code) => (code, "the disk fails, and no text tells it".to_owned()),
            },
            Step::Rewind => {
                // A truncation remains in effect even if the following step failed.
                let is_cut = again && host.list("copy", -1, false).await.1 < 40;
                let (to, end) = if is_cut { (None, 22) } else { (Some(22), 40) };
                let tag = RequestTag { truncate_to: to, source_start: 20, ..order((end, 5), (24, 9)) };
                write(host, &[copied(22, 9)], &tag).await
            }
            Step::Alter => host.alter("plain", &[("max.message.bytes", SET, Some("5000"))], false).await,
            Step::Grow => peer.grow("plain", 3).await.unwrap(),
            Step::TakeProducerId => {
                let request = InitProducerIdRequest::default().with_transactional_id(None);
                (host.client.call(&request).await.unwrap().error_code, String::new())
            }
            Step::Promote => {
                // Mirrors declare the source's end regularly, because a failing disk can lose it.
                let _ = write(host, &[], &order((24, 9), (24, 9))).await;
                host.alter("copy", &[("produce.at.offset", SET, Some("false"))], false).await
            }
            Step::WritePromoted => write_plain(host, "copy", 0).await,
            Step::DeletePlain => match peer.delete("plain").await.unwrap() {
                // A partly deleted topic no longer exists for clients.
                (3, _) if again => (0, String::new()),
                other => other,
            },
        }
    }

    /// Records that a step succeeded.
    pub(super) fn taken(&mut self, step: Step) {
        (self.copy, self.plain) = self.after(step);
        self.half = None;
    }

    pub(super) async fn check(&self, host: &Host, hint: &str) {
        let half = self.half.clone().unwrap_or_else(|| (self.copy.clone(), self.plain.clone()));
        for (name, whole, half) in [("copy", &self.copy, half.0), ("plain", &self.plain, half.1)] {
            let Some(found) = find(host, name).await else { continue };
            let fits = found == *whole || found == half;
            assert!(fits, "{hint}: {name} holds {found:?}, expected {whole:?} or {half:?}");
        }
    }

    fn after(&self, step: Step) -> (Option<Held>, Option<Held>) {
        let mut copy = self.copy.clone();
        let mut plain = self.plain.clone();
        match step {
            Step::CreateCopy => copy = Some(Held { partitions: 1, ..Held::default() }),
            Step::CreatePlain | Step::CreatePlainAgain => {
                plain = Some(Held { partitions: 2, ..Held::default() });
            }
            Step::WriteCopy => copy.as_mut().unwrap().append(copied(10, 3), 12),
            Step::WriteEpochs => {
                for (batch, end) in epochs().into_iter().zip([14, 22, 24, 32]) {
                    copy.as_mut().unwrap().append(batch, end);
                }
            }
            Step::Declare => {
                let copy = copy.as_mut().unwrap();
                copy.start = 20;
                copy.end = 40;
                copy.batches.drain(..2);
            }
            Step::WritePlain(number) => {
                plain
                    .as_mut()
                    .unwrap()
                    .append(idempotent(i64::from(number) * 2, number), i64::from(number) * 2 + 2);
            }
            Step::DeleteRecords => {
                let plain = plain.as_mut().unwrap();
                plain.start = 3;
                plain.batches.drain(..1);
            }
            Step::Rewind => {
                let copy = copy.as_mut().unwrap();
                copy.batches.truncate(1);
                copy.append(copied(22, 9), 24);
            }
            Step::Grow => plain.as_mut().unwrap().partitions = 3,
            Step::WritePromoted => copy.as_mut().unwrap().append(idempotent(24, 0), 26),
            Step::DeletePlain => plain = None,
            Step::Alter | Step::TakeProducerId | Step::Promote => {}
        }
        (copy, plain)
    }

    /// Returns the state that a partly failed step can leave, as an alternative to the previous state.
    fn after_partial_step(&self, step: Step) -> (Option<Held>, Option<Held>) {
        let mut copy = self.copy.clone();
        let plain = self.plain.clone();
        match step {
            Step::Rewind => {
                let copy = copy.as_mut().unwrap();
                copy.batches.truncate(1);
                copy.end = 22;
            }
            Step::DeletePlain => return (copy, None),
            _ => {}
        }
        (copy, plain)
    }
}

impl std::fmt::Debug for Held {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { partitions, start, end, batches } = self;
        let headers: Vec<_> = batches.iter().filter_map(|batch| Header::read(batch)).collect();
        write!(formatter, "{partitions} partitions, {start}..{end}, {headers:?}")
    }
}

impl Held {
    fn append(&mut self, batch: Vec<u8>, end: i64) {
        self.batches.push(batch);
        self.end = end;
    }
}

/// Returns the content of a topic, without the leader epochs that the host assigned, or `None` if it is
/// offline.
async fn find(host: &Host, name: &str) -> Option<Option<Held>> {
    let metadata = host.metadata(name).await;
    if metadata.error_code == 3 {
        return Some(None);
    }
    if metadata.partitions.iter().any(|partition| partition.error_code != 0) {
        return None;
    }
    let peer = Peer::connect(host.address()).await;
    let (end, _) = peer.list(name, -1).await.unwrap();
    let (start, _) = peer.list(name, -2).await.unwrap();
    let stored = peer.fetch_all(name, start, end).await;
    let by_host = |bytes: &[u8]| bytes.windows(5).any(|word| word == b"plain");
    let batches = stored.into_iter().map(|mut batch| {
        if by_host(&batch.bytes) {
            place(&mut batch.bytes, batch.base, 0).unwrap();
        }
        batch.bytes
    });
    Some(Some(Held { partitions: metadata.partitions.len(), start, end, batches: batches.collect() }))
}

async fn write(host: &Host, batches: &[Vec<u8>], tag: &RequestTag) -> (i16, String) {
    let response = host.produce("copy", &batches.concat(), Some(tag)).await;
    (response.error_code, response.error_message.unwrap_or_default().to_string())
}

async fn write_plain(host: &Host, name: &str, number: i32) -> (i16, String) {
    let response = host.produce(name, &idempotent(0, number), None).await;
    (response.error_code, response.error_message.unwrap_or_default().to_string())
}

/// Creates a source batch with two records.
fn copied(base: i64, epoch: i32) -> Vec<u8> {
    batch(base, epoch, &["copied", &"x".repeat(120)])
}

fn epochs() -> [Vec<u8>; 4] {
    [copied(12, 5), copied(20, 5), copied(22, 6), copied(30, 6)]
}

/// Creates a batch of an idempotent producer with two records.
fn idempotent(base: i64, number: i32) -> Vec<u8> {
    let filler = "y".repeat(200);
    let record = |delta, value| NewRecord::new(delta, *NOW_MS).value(value);
    let records = BatchBuilder::new(base).record(record(0, b"plain")).record(record(1, filler.as_bytes()));
    records.producer(77, 0, number * 2).build().unwrap()
}
