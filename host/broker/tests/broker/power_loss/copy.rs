//! An exact topic. Its writer copies a source that grows, skips offsets, changes its leader epoch and deletes
//! records. Sometimes the source is truncated and continues with other records.

use tokio::task::JoinHandle;
use verbatim_fakes::Random;
use verbatim_protocol::tag::RequestTag;

use super::Life;
use super::peer::{Peer, Stored};
use crate::support::{batch, order};

pub(super) const PROPERTIES: [(&str, &str); 3] =
    [("produce.at.offset", "true"), ("produce.at.offset.rewind", "truncate"), ("segment.bytes", "2000")];

pub(super) struct Copy {
    pub(super) name: &'static str,
    /// The possible states of the copy, the latest one last. After an unacknowledged truncation, there are
    /// two.
    pub(super) candidates: Vec<Source>,
    shown: i32,
}

/// The source's log with the copied part.
#[derive(Clone, Debug, Default)]
pub(super) struct Source {
    elements: Vec<Element>,
    /// The number of acknowledged elements.
    acked: usize,
    /// The acknowledged start, and the highest declared one.
    start: i64,
    declared: i64,
    /// The highest leader epoch sent to the host.
    sent_epoch: i32,
}

/// A batch with its offset. Without bytes, it only advances the end.
#[derive(Clone, Debug)]
struct Element {
    base: i64,
    end: i64,
    epoch: i32,
    bytes: Vec<u8>,
}

impl Copy {
    pub(super) fn new(name: &'static str) -> Self {
        Self { name, candidates: vec![Source { sent_epoch: -1, ..Source::default() }], shown: -1 }
    }

    pub(super) fn begin(&self, life: &Life, random: &mut Random) -> JoinHandle<Vec<Source>> {
        let source = self.candidates.last().unwrap().clone();
        tokio::spawn(write(life.clone(), self.name, source, Random::new(random.number())))
    }

    pub(super) async fn check(&mut self, peer: &Peer, lost: &mut Vec<String>) {
        let name = self.name;
        let (end, shown) = peer.list(name, -1).await.unwrap();
        let (start, _) = peer.list(name, -2).await.unwrap();
        let stored = peer.fetch_all(name, start, end).await;
        let fitting: Vec<(&Source, usize)> = self
            .candidates
            .iter()
            .rev()
            .filter_map(|source| Some((source, source.position(end)?)))
            .filter(|(source, count)| source.holds(*count, start, &stored))
            .collect();
        let whole = fitting.iter().find(|(source, count)| *count >= source.acked);
        let Some((source, count)) = whole.or(fitting.first()).copied() else {
            panic!("{name}: {start}..{end} is not in {:?}, {stored:?}", self.candidates)
        };
        if count < source.acked {
            lost.push(format!(
                "{name}: acknowledged up to {}, and gone from {end} on",
                source.end(source.acked)
            ));
        }
        assert!((source.start..=source.declared).contains(&start), "{name}: start {start}, {source:?}");
        let acked = source.elements.iter().take(source.acked).map(|element| element.epoch).max();
        let shows = self.shown.max(acked.unwrap_or(-1))..=source.sent_epoch;
        assert!(shows.contains(&shown), "{name}: epoch {shown} is shown, expected {shows:?}");
        source.check_epochs(peer, name, count, start).await;
        let source = Source { acked: count, start, declared: start, ..source.clone() };
        self.candidates = vec![source];
        self.shown = shown;
    }
}

impl Source {
    fn end(&self, count: usize) -> i64 {
        count.checked_sub(1).map_or(0, |last| self.elements[last].end)
    }

    fn epoch(&self, count: usize) -> i32 {
        count.checked_sub(1).map_or(-1, |last| self.elements[last].epoch)
    }

    /// Returns the number of elements up to this end.
    fn position(&self, end: i64) -> Option<usize> {
        (0..=self.elements.len()).find(|count| self.end(*count) == end)
    }

    fn holds(&self, count: usize, start: i64, stored: &[Stored]) -> bool {
        let batches = self.elements.iter().take(count).filter(|one| one.end > start && !one.bytes.is_empty());
        batches.map(|one| &one.bytes).eq(stored.iter().map(|one| &one.bytes))
    }

    /// Checks that each epoch ends where the next one begins at the source.
    async fn check_epochs(&self, peer: &Peer, name: &str, count: usize, start: i64) {
        let batches: Vec<_> =
            self.elements.iter().take(count).filter(|one| one.end > start && !one.bytes.is_empty()).collect();
        for pair in batches.windows(2).filter(|pair| pair[0].epoch != pair[1].epoch) {
            assert_eq!(peer.epoch_end(name, pair[0].epoch).await, (pair[0].epoch, pair[1].base), "{name}");
        }
    }

    /// Adds an element unless it already exists from before the last power loss.
    fn grow(&mut self, at: usize, random: &mut Random) {
        if at < self.elements.len() {
            return;
        }
        let end = self.end(at);
        let epoch = self.epoch(at);
        let gap = if random.one_in(5) { 1 + random.below(9) } else { 0 };
        let base = end + i64::try_from(gap).unwrap();
        if at > 0 && random.one_in(9) {
            self.elements.push(Element { base, end: base + 4, epoch, bytes: Vec::new() });
            return;
        }
        let epoch = epoch.max(1) + i32::from(random.one_in(8));
        let filler = "y".repeat(random.below(500) as usize);
        let bytes = batch(base, epoch, &[&format!("{at}-{epoch}-{}", random.number()), &filler]);
        self.elements.push(Element { base, end: base + 2, epoch, bytes });
    }

    /// Combines several elements into one request. Returns the resulting number of elements, the records and
    /// the tag.
    fn request(&mut self, from: usize, random: &mut Random) -> (usize, Vec<u8>, RequestTag) {
        let mut to = from;
        let mut records = Vec::new();
        let mut end_to = None;
        for _ in 0..=random.below(3) {
            self.grow(to, random);
            records.extend_from_slice(&self.elements[to].bytes);
            to += 1;
            if self.elements[to - 1].bytes.is_empty() {
                end_to = Some(self.end(to));
                break;
            }
        }
        if from > 1 && random.one_in(6) {
            let start = self.elements[random.below(from as u64 - 1) as usize].base;
            self.declared = self.declared.max(start);
        }
        let tag = RequestTag {
            source_start: self.declared,
            end_to,
            // The declared epoch of the source never decreases, regardless of the result of the last request.
            ..order((self.end(from), self.epoch(from)), (self.end(to), self.epoch(to).max(self.sent_epoch)))
        };
        self.sent_epoch = tag.source_epoch;
        (to, records, tag)
    }

    /// Truncates the source above its start and continues it under the next epoch. Returns the new source and
    /// the corresponding request.
    fn rewound(&self, random: &mut Random) -> Option<(Self, usize, Vec<u8>, RequestTag)> {
        let first = (1..self.acked).find(|count| self.end(*count) > self.declared)?;
        let to = first + random.below((self.acked - first) as u64) as usize;
        let mut source = Self { elements: self.elements[..to].to_vec(), acked: to, ..self.clone() };
        let epoch = self.elements.iter().map(|element| element.epoch).max()?.max(self.sent_epoch) + 1;
        let base = source.end(to);
        let bytes = batch(base, epoch, &[&format!("rewound-{}", random.number())]);
        source.elements.push(Element { base, end: base + 1, epoch, bytes });
        let (count, records, tag) = source.request(to, random);
        let tag = RequestTag { expected_end: self.end(self.acked), truncate_to: Some(base), ..tag };
        Some((source, count, records, tag))
    }
}

async fn write(life: Life, name: &'static str, mut source: Source, mut random: Random) -> Vec<Source> {
    let peer = life.peer().await;
    loop {
        let rewound = if random.one_in(10) { source.rewound(&mut random) } else { None };
        let (mut next, count, records, tag) = rewound.unwrap_or_else(|| {
            let mut next = source.clone();
            let (count, records, tag) = next.request(source.acked, &mut random);
            (next, count, records, tag)
        });
        match peer.produce(name, &records, Some(&tag)).await {
            Ok(response) if response.error_code == 0 => {
                next.acked = count;
                next.start = next.declared;
                source = next;
            }
            refused => {
                life.refused(&format!("{name}, {tag:?}"), &refused);
                source.sent_epoch = next.sent_epoch;
                return if tag.truncate_to.is_some() { vec![source, next] } else { vec![next] };
            }
        }
    }
}
