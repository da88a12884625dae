//! Compares what each client reads at the source and at the copy.

use super::Findings;
use super::readers::{COMMITTED, Query, Reader, Readers, Record, View, replaced, same_records};
use super::side::{Name, Side, both, now};
use super::topics::{HOUR, Topic};
use anyhow::ensure;
use std::collections::BTreeSet;
use verbatim_batch::{Codec, Header};
use verbatim_tests::announce;

/// The offsets of a copy's markers.
type Markers = BTreeSet<i64>;

/// A partition of the source with its committed records, and the times to search for.
pub(super) struct Truth<'a> {
    topic: &'a Topic,
    index: i32,
    view: View,
    times: Vec<i64>,
    /// The offsets of the records that only the target's cleaner has removed.
    cleaned: BTreeSet<i64>,
}

impl<'a> Truth<'a> {
    pub(super) fn read(readers: &Readers, source: &Side, topics: &'a [Topic]) -> anyhow::Result<Vec<Self>> {
        let mut views = readers.committed(source, topics)?.into_iter();
        let mut truths = Vec::new();
        for topic in topics {
            let mut random = topic.random.clone();
            for (index, view) in (0..topic.partitions).zip(&mut views) {
                let known: Vec<i64> = view.records.iter().map(|record| record.timestamp).collect();
                let mut times = vec![0, 1, now()? - HOUR, now()? + HOUR];
                times.extend(
                    known.first().into_iter().chain(known.iter().max()).flat_map(|time| [*time, time + 1]),
                );
                let distinct = Vec::from_iter(BTreeSet::from_iter(known));
                times.extend(
                    (0..8).filter_map(|_| Some(distinct.get(random.index(distinct.len()))? + random.near(1))),
                );
                truths.push(Self { topic, index, view, times, cleaned: BTreeSet::new() });
            }
        }
        Ok(truths)
    }

    pub(super) fn name(&self) -> Name<'a> {
        (&self.topic.name, self.index)
    }

    pub(super) fn search(&self) -> (Name<'a>, &[i64]) {
        (self.name(), &self.times)
    }

    /// Accepts that a copy is compacted further than its source. Returns the number of records that this has removed.
    pub(super) fn accept_compaction(&mut self, copy: &View) -> usize {
        if self.topic.is_compacted() {
            self.cleaned = replaced(&self.view.records, &copy.records);
        }
        self.cleaned.len()
    }

    fn is_kept(&self, record: &Record) -> bool {
        !self.cleaned.contains(&record.offset)
    }

    /// Checks that a copy has no markers without transactions, and only the codecs of its source.
    pub(super) fn check_batches(&self, batches: &[Header]) -> anyhow::Result<()> {
        // The cleaner leaves empty batches without a codec.
        for Header { attributes, base_offset, .. } in batches.iter().filter(|batch| batch.record_count > 0) {
            if attributes.is_control() {
                ensure!(self.topic.has_transactions, "a marker at offset {base_offset}");
            } else {
                let codec = attributes.codec().map_or("unknown", Codec::name);
                ensure!(self.topic.codecs.contains(&codec), "the codec {codec} at offset {base_offset}");
            }
        }
        Ok(())
    }

    /// Checks that each search has found the first record at or after its time, or a marker before it.
    pub(super) fn check_searches(&self, found: &[i64], markers: &Markers) -> anyhow::Result<()> {
        ensure!(found.len() == self.times.len(), "{found:?} for the times {:?}", self.times);
        for (time, found) in self.times.iter().zip(found) {
            let first =
                self.view.records.iter().find(|record| record.timestamp >= *time && self.is_kept(record));
            let expected = first.map_or(self.view.end, |record| record.offset);
            let is_right = *found == expected || (*found == -1 && first.is_none());
            let is_early = self.topic.has_transactions && *found < expected && markers.contains(found);
            ensure!(is_right || is_early, "the search for {time} returns {found} instead of {expected}");
        }
        Ok(())
    }

    fn committed<'v>(&self, view: &'v View) -> impl Iterator<Item = &'v Record> {
        view.records
            .iter()
            .filter(|one| self.view.records.binary_search_by_key(&one.offset, |own| own.offset).is_ok())
    }

    /// Checks that a client has read all committed records of the source.
    fn check_source(&self, source: &View) -> anyhow::Result<()> {
        ensure!(source.error.is_none(), "{:?}", source.error);
        let place = |record: &Record| (record.offset, record.timestamp, record.bytes);
        let is_complete = self.committed(source).map(place).eq(self.view.records.iter().map(place));
        ensure!(is_complete, "the client misreads the source");
        Ok(())
    }

    fn check_copy(
        &self,
        reader: &Reader,
        [source, copy]: [&View; 2],
        markers: &Markers,
    ) -> anyhow::Result<()> {
        ensure!(copy.error.is_none(), "only the copy is unreadable: {:?}", copy.error);
        let ends @ [expected, ..] = [&self.view, source, copy].map(|view| (view.start, view.end));
        ensure!(
            ends == [expected; 3],
            "the source for Java, the source and the copy have the offsets {ends:?}"
        );
        let sees_markers = reader.delivers_markers() && self.topic.has_transactions;
        let found = copy.records.iter().filter(|record| !(sees_markers && markers.contains(&record.offset)));
        same_records(self.committed(source).filter(|record| self.is_kept(record)), found)
    }

    /// Returns true if no deleted or aborted record can mislead Kafka's own search at the source.
    fn is_intact(&self) -> bool {
        usize::try_from(self.view.end) == Ok(self.view.records.len())
    }
}

pub(super) fn markers(batches: &[Header]) -> Markers {
    batches.iter().filter(|batch| batch.attributes.is_control()).map(|batch| batch.base_offset).collect()
}

pub(super) fn compare(
    readers: &Readers,
    sides: [&Side; 2],
    (truths, markers): (&[Truth<'_>], &[Markers]),
    findings: &mut Findings,
) -> anyhow::Result<()> {
    for reader in &readers.all {
        for isolation in reader.isolation_levels() {
            // Without open transactions, the isolation level has no effect on a search.
            let who = format!("{} with {isolation}", reader.name);
            let searches = *isolation != COMMITTED;
            let queries = Vec::from_iter(truths.iter().map(|truth| {
                Query::new(truth.name(), truth.view.records.last(), if searches { &truth.times } else { &[] })
            }));
            let [sources, copies] = both(sides, |side| reader.read(side, isolation, &queries))?;
            let mut partitions = 0;
            let mut records = 0;
            let mut excuses = BTreeSet::new();
            for ((truth, markers), (source, copy)) in
                truths.iter().zip(markers).zip(sources.iter().zip(&copies))
            {
                match truth.check_source(source) {
                    Err(excuse) if reader.is_limited() => {
                        excuses.insert(excuse.to_string());
                        continue;
                    }
                    result => findings.add(&format!("{who} at the source"), truth.name(), result),
                }
                findings.add(&who, truth.name(), truth.check_copy(reader, [source, copy], markers));
                if searches {
                    let views = [copy].into_iter().chain(truth.is_intact().then_some(source));
                    views.for_each(|view| {
                        findings.add(&who, truth.name(), truth.check_searches(&view.found, markers))
                    });
                }
                partitions += usize::from(!copy.records.is_empty());
                records += copy.records.len();
            }
            let filled = truths.iter().filter(|truth| !truth.view.records.is_empty()).count();
            let summary =
                format!("{who} has compared {records} records in {partitions} of {filled} partitions");
            ensure!(partitions * 3 >= filled && records > 0, "{summary}: {excuses:?}");
            announce(&format!("direct_readers: {summary}; excused: {excuses:?}"));
        }
    }
    Ok(())
}
