//! A partition that records the answers to callbacks, and one that replays them.

use std::collections::HashMap;

use bytes::Bytes;
use verbatim_batch::Codec;
use verbatim_contract::{Comparison, CutPreview, ProducerState, Replica, Unreadable};

use crate::watch::MODE_KEY;
use crate::{Digest, Incoming, Partition};

/// The maximum size of a recording in bytes. Answers that exceed it are not recorded.
pub const MAX_TAPE_LEN: usize = 4 << 20;

/// The approximate size of an answer without its records and texts, in bytes.
const ANSWER_LEN: usize = 128;

/// A broker's partition whose answers can be recorded. Judges notice no difference.
#[derive(Debug)]
pub struct Recorded<P> {
    inner: P,
    mode: Mode,
}

#[derive(Debug)]
enum Mode {
    Plain,
    Recording(Box<CallRecording>),
    /// Discards the lines that the module logs.
    Muted,
}

/// The callbacks of one call and their answers.
#[derive(Clone, Debug, Default)]
pub struct CallRecording {
    len: usize,
    compared: HashMap<i64, Vec<(Bytes, Comparison)>>,
    cuts: HashMap<i64, CutPreview>,
    producers: HashMap<i64, Option<ProducerState>>,
    replicas: Option<Vec<Replica>>,
    config: HashMap<String, Option<String>>,
    keys: HashMap<String, Vec<(String, String)>>,
    topic: Option<String>,
    records: HashMap<u32, Reading>,
    hidden_bytes: HashMap<u32, bool>,
    /// The results of compressing records, by codec and digest of the records.
    compressed: HashMap<(Codec, Digest), Result<Bytes, String>>,
    /// Whether some results did not fit in the recording.
    lost_compressed: bool,
}

/// The records of a batch, as far as they were read.
#[derive(Clone, Debug, Default)]
struct Reading {
    bytes: Vec<u8>,
    end: Option<End>,
}

/// The end of the recorded bytes.
#[derive(Clone, Copy, Debug)]
enum End {
    Complete,
    Unreadable(Unreadable),
    /// Further records did not fit in the recording.
    Lost,
}

/// A partition that answers from a recording.
#[derive(Debug)]
pub struct Replay {
    recording: CallRecording,
    /// The number of bytes read from each batch.
    read: HashMap<u32, usize>,
    inconclusive: bool,
}

impl<P> Recorded<P> {
    /// Wraps a partition without recording.
    pub fn plain(inner: P) -> Self {
        Self { inner, mode: Mode::Plain }
    }

    /// Wraps a partition and records its answers in a new recording.
    pub fn recording(inner: P) -> Self {
        Self { inner, mode: Mode::Recording(Box::default()) }
    }

    /// Wraps a partition and discards the lines that a module logs.
    pub(super) fn muted(inner: P) -> Self {
        Self { inner, mode: Mode::Muted }
    }

    /// Returns the partition, and the recording if there is one.
    pub fn into_parts(self) -> (P, Option<Box<CallRecording>>) {
        let recording = match self.mode {
            Mode::Recording(recording) => Some(recording),
            Mode::Plain | Mode::Muted => None,
        };
        (self.inner, recording)
    }

    fn note(&mut self, note: impl FnOnce(&mut CallRecording)) {
        if let Mode::Recording(recording) = &mut self.mode {
            note(recording);
        }
    }
}

impl<P: Partition> Partition for Recorded<P> {
    fn compare(&mut self, batch: &Incoming, base_offset: i64) -> Comparison {
        let answer = self.inner.compare(batch, base_offset);
        self.note(|recording| {
            if recording.takes(ANSWER_LEN) {
                recording.compared.entry(base_offset).or_default().push((batch.bytes.clone(), answer));
            }
        });
        answer
    }

    fn cut(&mut self, to: i64) -> CutPreview {
        let answer = self.inner.cut(to);
        self.note(|recording| {
            if recording.takes(ANSWER_LEN) {
                recording.cuts.insert(to, answer);
            }
        });
        answer
    }

    fn producer(&mut self, producer_id: i64) -> Option<ProducerState> {
        let answer = self.inner.producer(producer_id);
        self.note(|recording| {
            if recording.takes(4 * ANSWER_LEN) {
                recording.producers.insert(producer_id, answer.clone());
            }
        });
        answer
    }

    fn take_read_error(&mut self) -> Option<String> {
        self.inner.take_read_error()
    }

    fn replicas(&mut self) -> Vec<Replica> {
        let answer = self.inner.replicas();
        self.note(|recording| {
            if recording.replicas.is_none()
                && recording.takes(size_of::<Replica>().saturating_mul(answer.len()))
            {
                recording.replicas = Some(answer.clone());
            }
        });
        answer
    }

    fn records(&mut self, index: u32, batch: &Incoming, max: u32) -> Result<Vec<u8>, Unreadable> {
        let answer = self.inner.records(index, batch, max);
        self.note(|recording| recording.read(index, max, &answer));
        answer
    }

    fn inflated(&mut self, index: u32, batch: &Incoming) -> Result<Bytes, Unreadable> {
        // A module that rewrites records has read them, so they are already in the recording.
        self.inner.inflated(index, batch)
    }

    fn has_hidden_bytes(&mut self, index: u32, batch: &Incoming) -> bool {
        let answer = self.inner.has_hidden_bytes(index, batch);
        self.note(|recording| {
            if recording.takes(ANSWER_LEN) {
                recording.hidden_bytes.insert(index, answer);
            }
        });
        answer
    }

    fn compress(&mut self, codec: Codec, plain: &[u8]) -> Result<Vec<u8>, String> {
        let answer = self.inner.compress(codec, plain);
        self.note(|recording| {
            let len = answer.as_ref().map_or_else(String::len, Vec::len);
            if recording.takes(len.saturating_add(ANSWER_LEN)) {
                let answer = answer.clone().map(Bytes::from);
                recording.compressed.insert((codec, Digest::of(plain)), answer);
            } else {
                recording.lost_compressed = true;
            }
        });
        answer
    }

    fn start_over(&mut self) {
        self.inner.start_over();
        self.note(|recording| *recording = CallRecording::default());
    }

    fn config(&mut self, key: &str) -> Option<String> {
        let answer = self.inner.config(key);
        self.note(|recording| {
            let text = key.len().saturating_add(answer.as_ref().map_or(0, String::len));
            if recording.takes(text.saturating_add(ANSWER_LEN)) {
                recording.config.insert(key.to_owned(), answer.clone());
            }
        });
        answer
    }

    fn keys(&mut self, module: &str) -> Vec<(String, String)> {
        let answer = self.inner.keys(module);
        self.note(|recording| {
            let lens = answer.iter().map(|(key, value)| key.len().saturating_add(value.len()));
            if recording.takes(lens.fold(ANSWER_LEN, usize::saturating_add)) {
                recording.keys.insert(module.to_owned(), answer.clone());
            }
        });
        answer
    }

    fn topic(&mut self) -> Option<String> {
        let answer = self.inner.topic();
        self.note(|recording| recording.topic.clone_from(&answer));
        answer
    }

    fn may_wait(&mut self) -> bool {
        self.inner.may_wait()
    }

    fn has_real_records(&mut self) -> bool {
        self.inner.has_real_records()
    }

    fn is_direct_copy(&mut self) -> bool {
        self.inner.is_direct_copy()
    }

    fn trace(&mut self, line: &str) {
        if !matches!(self.mode, Mode::Muted) {
            self.inner.trace(line);
        }
    }
}

impl CallRecording {
    /// Returns the approximate size of the recording in bytes, at most [`MAX_TAPE_LEN`].
    #[must_use]
    pub fn len_bytes(&self) -> usize {
        self.len
    }

    /// Reserves this many bytes. Returns false if they do not fit.
    fn takes(&mut self, len: usize) -> bool {
        let len = self.len.saturating_add(len);
        let fits = len <= MAX_TAPE_LEN;
        if fits {
            self.len = len;
        }
        fits
    }

    fn read(&mut self, index: u32, max: u32, answer: &Result<Vec<u8>, Unreadable>) {
        if !self.records.contains_key(&index) && !self.takes(ANSWER_LEN) {
            return;
        }
        let piece = answer.as_deref().unwrap_or_default();
        let fits = self.takes(piece.len());
        let reading = self.records.entry(index).or_default();
        if reading.end.is_some() {
            return;
        }
        reading.end = match answer {
            Err(unreadable) => Some(End::Unreadable(*unreadable)),
            Ok(_) if !fits => Some(End::Lost),
            Ok(piece) if piece.is_empty() && max > 0 => Some(End::Complete),
            Ok(_) => None,
        };
        if fits {
            reading.bytes.extend_from_slice(piece);
        }
    }
}

impl Replay {
    /// Creates a partition that answers from this recording.
    #[must_use]
    pub fn new(recording: CallRecording) -> Self {
        Self { recording, read: HashMap::new(), inconclusive: false }
    }

    /// Returns true if the module made a callback whose answer is not in the recording. The verdict is then
    /// inconclusive.
    #[must_use]
    pub fn is_inconclusive(&self) -> bool {
        self.inconclusive
    }

    fn known<T>(&mut self, answer: Option<T>, instead: T) -> T {
        answer.unwrap_or_else(|| {
            self.inconclusive = true;
            instead
        })
    }
}

impl Partition for Replay {
    fn compare(&mut self, batch: &Incoming, base_offset: i64) -> Comparison {
        let there = self.recording.compared.get(&base_offset);
        let found = there.and_then(|there| there.iter().find(|(bytes, _)| *bytes == batch.bytes));
        self.known(found.map(|&(_, answer)| answer), Comparison::Absent)
    }

    fn cut(&mut self, to: i64) -> CutPreview {
        let found = self.recording.cuts.get(&to).copied();
        self.known(found, CutPreview { at_boundary: false, last_entry: None, highest_epoch_cut: None })
    }

    fn producer(&mut self, producer_id: i64) -> Option<ProducerState> {
        let found = self.recording.producers.get(&producer_id).cloned();
        self.known(found, None)
    }

    fn replicas(&mut self) -> Vec<Replica> {
        let found = self.recording.replicas.clone();
        self.known(found, Vec::new())
    }

    fn records(&mut self, index: u32, _batch: &Incoming, max: u32) -> Result<Vec<u8>, Unreadable> {
        let at = self.read.entry(index).or_insert(0);
        let reading = self.recording.records.get(&index);
        let rest = reading.and_then(|reading| reading.bytes.get(*at..)).unwrap_or_default();
        let piece = rest.get(..usize::try_from(max).unwrap_or(usize::MAX)).unwrap_or(rest);
        if !piece.is_empty() || max == 0 {
            *at = at.saturating_add(piece.len());
            return Ok(piece.to_vec());
        }
        let end = match reading.and_then(|reading| reading.end) {
            Some(End::Complete) => Some(Ok(Vec::new())),
            Some(End::Unreadable(unreadable)) => Some(Err(unreadable)),
            Some(End::Lost) | None => None,
        };
        self.known(end, Ok(Vec::new()))
    }

    fn inflated(&mut self, index: u32, _batch: &Incoming) -> Result<Bytes, Unreadable> {
        let reading = self.recording.records.get(&index);
        let found = match reading.and_then(|reading| Some((reading, reading.end?))) {
            Some((reading, End::Complete)) => Some(Ok(Bytes::copy_from_slice(&reading.bytes))),
            Some((_, End::Unreadable(unreadable))) => Some(Err(unreadable)),
            Some((_, End::Lost)) | None => None,
        };
        self.known(found, Err(Unreadable::Corrupt))
    }

    fn has_hidden_bytes(&mut self, index: u32, _batch: &Incoming) -> bool {
        let found = self.recording.hidden_bytes.get(&index).copied();
        self.known(found, false)
    }

    /// Records that were not compressed in the live call are returned unchanged. The candidate has returned
    /// other records than the live module, so the plans differ anyway.
    fn compress(&mut self, codec: Codec, plain: &[u8]) -> Result<Vec<u8>, String> {
        match self.recording.compressed.get(&(codec, Digest::of(plain))) {
            Some(answer) => answer.clone().map(Vec::from),
            None => {
                self.inconclusive |= self.recording.lost_compressed;
                Ok(plain.to_vec())
            }
        }
    }

    fn start_over(&mut self) {
        self.read.clear();
    }

    fn config(&mut self, key: &str) -> Option<String> {
        let found = self.recording.config.get(key).cloned();
        // The engine asks for it, also under the name of a candidate that the topic has no keys for.
        let found = found.or_else(|| key.ends_with(MODE_KEY).then_some(None));
        self.known(found, None)
    }

    fn keys(&mut self, module: &str) -> Vec<(String, String)> {
        let found = self.recording.keys.get(module).cloned();
        self.known(found, Vec::new())
    }

    fn topic(&mut self) -> Option<String> {
        let found = self.recording.topic.clone();
        self.known(found.map(Some), None)
    }

    fn has_real_records(&mut self) -> bool {
        true
    }

    fn trace(&mut self, _line: &str) {}
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests;
