//! The metrics of mirrors and their section of the status page.
//!
//! Update [`MirrorMetrics`] at intervals, and pass it to [`Endpoint::bind`](verbatim_monitor::Endpoint::bind) or to a host.

mod section;
mod totals;
mod trend;

use std::collections::BTreeMap;
use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use verbatim_monitor::{Family, Kind, MetricsSource, MetricsWriter, Section};

pub use self::totals::{Meter, ShownState, Totals, is_healthy};
#[doc(hidden)]
pub use self::trend::FALLING_BEHIND_REMEDY;
use crate::inventory::Inventory;
use crate::mirror as library;
use crate::mirror::state::{BrokerStatus, PartitionStatus, Snapshot, State};

/// The maximum number of partitions with series of their own, over all mirrors.
const PARTITIONS_MAX: usize = 20_000;

const PARTITIONS: Family = Family {
    name: "verbatim_mirror_partitions",
    kind: Kind::Gauge,
    labels: &["mirror", "state"],
    help: "Number of partitions in each state.",
};
const ITEMS: Family = Family {
    name: "verbatim_mirror_items",
    kind: Kind::Gauge,
    labels: &["mirror", "type", "state"],
    help: "Number of requested topics, partitions, settings, groups, ACLs, quotas and users in each state that occurs.",
};
const MISSING: Family = Family {
    name: "verbatim_mirror_items_missing",
    kind: Kind::Gauge,
    labels: &["mirror"],
    help: "Number of requested items that are not copied or cannot be confirmed.",
};
const LEFT_OUT: Family = Family {
    name: "verbatim_mirror_partitions_left_out",
    kind: Kind::Gauge,
    labels: &["mirror"],
    help: "Number of partitions without series of their own because there are too many partitions.",
};
const RECORDS: Family = Family {
    name: "verbatim_mirror_records_total",
    kind: Kind::Counter,
    labels: &["mirror"],
    help: "Number of records copied.",
};
const BATCHES: Family = Family {
    name: "verbatim_mirror_batches_total",
    kind: Kind::Counter,
    labels: &["mirror"],
    help: "Number of batches copied.",
};
const BYTES: Family = Family {
    name: "verbatim_mirror_bytes_total",
    kind: Kind::Counter,
    labels: &["mirror"],
    help: "Size of the batches copied.",
};
const SKIPPED: Family = Family {
    name: "verbatim_mirror_skipped_offsets_total",
    kind: Kind::Counter,
    labels: &["mirror"],
    help: "Number of offsets skipped because the source had deleted them before they were copied.",
};
const STATE: Family = Family {
    name: "verbatim_mirror_state",
    kind: Kind::Gauge,
    labels: &["mirror", "topic", "partition", "state"],
    help: "1 for the current state of the partition; other states have no series.",
};
const FORMER_STATE: Family = Family {
    name: "verbatim_mirror_former_state",
    help: "1 for the state that release 0.2.0 reports for the partition, if it is another one.",
    ..STATE
};
const LAG_RECORDS: Family = Family {
    name: "verbatim_mirror_lag_records",
    kind: Kind::Gauge,
    labels: &["mirror", "topic", "partition"],
    help: "Number of offsets by which the copy is behind the source; -1 if unknown.",
};
const LAG_TIME: Family = Family {
    name: "verbatim_mirror_lag_seconds",
    kind: Kind::Gauge,
    labels: &["mirror", "topic", "partition"],
    help: "Time for which the copy may have been behind; it increases while the source does not respond.",
};

const REACHABLE: Family = Family {
    name: "verbatim_mirror_broker_reachable",
    kind: Kind::Gauge,
    labels: &["mirror", "cluster", "broker"],
    help: "1 if the broker responds, otherwise 0; cluster is source or destination.",
};
const SILENCE: Family = Family {
    name: "verbatim_mirror_broker_silence_seconds",
    kind: Kind::Gauge,
    labels: &["mirror", "cluster", "broker"],
    help: "Time since the broker's last response.",
};

/// The latest state of each mirror.
#[derive(Debug, Default)]
pub struct MirrorMetrics {
    mirrors: Mutex<BTreeMap<String, Entry>>,
    place: Program,
}

/// The program that runs a mirror.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Program {
    /// `verbatim mirror`.
    #[default]
    OwnProgram,
    /// A host, which is the target.
    Host,
}

#[derive(Debug, Default)]
struct Entry {
    latest: Arc<Mirrored>,
    meter: Option<Meter>,
}

/// The state of a mirror at one time.
#[derive(Clone, Debug, Default)]
struct Mirrored {
    snapshot: Snapshot,
    totals: Totals,
    inventory: Inventory,
    /// The reason for which the mirror ended, until it works again.
    failure: Option<String>,
}

impl Mirrored {
    fn new(snapshot: Snapshot) -> Self {
        Self { totals: Totals::of(&snapshot.partitions), snapshot, ..Self::default() }
    }
}

impl MirrorMetrics {
    /// Creates empty figures for the mirrors of a program.
    #[must_use]
    pub fn new(place: Program) -> Self {
        Self { place, ..Self::default() }
    }

    /// Replaces the state of a mirror.
    pub fn set(&self, mirror: &str, running: &library::Mirror) {
        self.set_state(mirror, running.snapshot(), running.inventory());
    }

    /// Does the same as [`Self::set`] with a state that was taken from a mirror.
    pub fn set_state(&self, mirror: &str, snapshot: Snapshot, inventory: Inventory) {
        let now = Instant::now();
        let mut latest = Mirrored { inventory, ..Mirrored::new(snapshot) };
        let mut all = self.mirrors.lock();
        let entry = all.entry(mirror.to_owned()).or_default();
        entry.meter.get_or_insert_with(|| Meter::new(now)).measure(&mut latest.totals, now);
        latest.failure.clone_from(&entry.latest.failure);
        entry.latest = Arc::new(latest);
    }

    /// Sets the reason for which a mirror ended, or removes it when the mirror works again.
    pub fn set_failure(&self, mirror: &str, failure: Option<String>) {
        let mut all = self.mirrors.lock();
        let entry = all.entry(mirror.to_owned()).or_default();
        Arc::make_mut(&mut entry.latest).failure = failure;
    }

    /// Returns the state of all mirrors, so that the lock is not held while it is written.
    fn all(&self) -> BTreeMap<String, Arc<Mirrored>> {
        self.mirrors.lock().iter().map(|(name, entry)| (name.clone(), Arc::clone(&entry.latest))).collect()
    }
}

impl MetricsSource for MirrorMetrics {
    fn write(&self, out: &mut MetricsWriter<'_>) -> fmt::Result {
        let all = self.all();
        let mut room = PARTITIONS_MAX;
        let mirrors: Vec<Mirror<'_>> =
            all.iter().map(|(name, latest)| Mirror::new(name, latest, &mut room)).collect();
        by_mirror(out, &mirrors)?;
        by_broker(out, &mirrors)?;
        by_partition(out, &mirrors)
    }

    fn section(&self) -> Option<Section> {
        Some(section::section(self.all().iter().map(|(name, latest)| (name, &**latest)), self.place))
    }
}

/// The metrics of one mirror.
struct Mirror<'a> {
    name: &'a str,
    totals: &'a Totals,
    inventory: &'a Inventory,
    skipped: u64,
    brokers: &'a [BrokerStatus],
    shown: &'a [PartitionStatus],
    left_out: u64,
}

impl<'a> Mirror<'a> {
    /// Reduces `room` by the number of partitions that get series of their own.
    fn new(
        name: &'a str,
        Mirrored { snapshot, totals, inventory, .. }: &'a Mirrored,
        room: &mut usize,
    ) -> Self {
        let all = &snapshot.partitions;
        let shown = all.get(..*room).unwrap_or(all);
        *room = room.saturating_sub(shown.len());
        let gaps = all.iter().flat_map(|status| &status.skipped);
        let offsets = gaps.map(|gap| u64::try_from(gap.to.saturating_sub(gap.from)).unwrap_or_default());
        Self {
            name,
            totals,
            inventory,
            skipped: offsets.fold(0, u64::saturating_add),
            brokers: &snapshot.brokers,
            shown,
            left_out: u64::try_from(all.len().saturating_sub(shown.len())).unwrap_or(u64::MAX),
        }
    }
}

/// Reads a metric of a mirror.
type Figure = fn(&Mirror<'_>) -> u64;

fn by_mirror(out: &mut MetricsWriter<'_>, mirrors: &[Mirror<'_>]) -> fmt::Result {
    out.family(&PARTITIONS, |series| {
        for mirror in mirrors {
            for state in State::ALL.map(ShownState::Of).into_iter().chain([ShownState::Promoted]) {
                let count = mirror.totals.states.get(&state).copied().unwrap_or_default();
                series.number(&[mirror.name, state.name()], count)?;
            }
        }
        Ok(())
    })?;
    out.family(&ITEMS, |series| {
        for mirror in mirrors {
            for (kind, states) in mirror.inventory.counts() {
                states.into_iter().try_for_each(|(state, count)| {
                    series.number(&[mirror.name, kind.name(), state.name()], count)
                })?;
            }
        }
        Ok(())
    })?;
    let numbers: [(&Family, Figure); 6] = [
        (&MISSING, |mirror| u64::try_from(mirror.inventory.missing().count()).unwrap_or(u64::MAX)),
        (&LEFT_OUT, |mirror| mirror.left_out),
        (&RECORDS, |mirror| mirror.totals.records),
        (&BATCHES, |mirror| mirror.totals.batches),
        (&BYTES, |mirror| mirror.totals.bytes),
        (&SKIPPED, |mirror| mirror.skipped),
    ];
    numbers.into_iter().try_for_each(|(family, number)| {
        out.family(family, |series| {
            mirrors.iter().try_for_each(|mirror| series.number(&[mirror.name], number(mirror)))
        })
    })
}

fn by_broker(out: &mut MetricsWriter<'_>, mirrors: &[Mirror<'_>]) -> fmt::Result {
    let each = || mirrors.iter().flat_map(|mirror| mirror.brokers.iter().map(move |one| (mirror.name, one)));
    out.family(&REACHABLE, |series| {
        each().try_for_each(|(mirror, broker)| {
            series.number(&[mirror, broker.cluster, &broker.address], u64::from(broker.reachable))
        })
    })?;
    out.family(&SILENCE, |series| {
        each().try_for_each(|(mirror, broker)| {
            let silence = Duration::from_millis(u64::try_from(broker.silent_ms).unwrap_or_default());
            series.time(&[mirror, broker.cluster, &broker.address], silence)
        })
    })
}

fn by_partition(out: &mut MetricsWriter<'_>, mirrors: &[Mirror<'_>]) -> fmt::Result {
    let each =
        || mirrors.iter().flat_map(|mirror| mirror.shown.iter().map(move |status| (mirror.name, status)));
    out.family(&STATE, |series| {
        each().try_for_each(|(mirror, status)| {
            let partition = status.partition.to_string();
            series.gauge(&[mirror, &status.topic, &partition, status.state_name()], 1)
        })
    })?;
    out.family(&FORMER_STATE, |series| {
        each().try_for_each(|(mirror, status)| {
            let Some(former) = status.former_state() else { return Ok(()) };
            series.gauge(&[mirror, &status.topic, &status.partition.to_string(), former.name()], 1)
        })
    })?;
    out.family(&LAG_RECORDS, |series| {
        each().try_for_each(|(mirror, status)| {
            series.gauge(&[mirror, &status.topic, &status.partition.to_string()], status.lag_records)
        })
    })?;
    out.family(&LAG_TIME, |series| {
        each().try_for_each(|(mirror, status)| {
            let behind = Duration::from_millis(u64::try_from(status.lag_ms).unwrap_or_default());
            series.time(&[mirror, &status.topic, &status.partition.to_string()], behind)
        })
    })
}

// Earlier releases have these marker traits, which the compiler does not derive through the locks of parking_lot.
impl RefUnwindSafe for MirrorMetrics {}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn status(topic: &str, partition: i32, state: State) -> PartitionStatus {
        PartitionStatus {
            topic: topic.to_owned(),
            target_topic: topic.to_owned(),
            partition,
            state,
            reason: None,
            remedy: None,
            end: 90,
            source_start: 10,
            source_end: 100,
            source_epoch: 3,
            lag_records: 10,
            lag_ms: 40,
            batches: 8,
            records: 80,
            bytes: 1_500_000,
            copied_bytes: 3_000_000,
            remaining_bytes: 1_000_000,
            skipped: Vec::new(),
        }
    }

    #[test]
    fn the_number_of_shown_partitions_is_limited() {
        let snapshot = |count| {
            let partitions = (0..count).map(|index| status("a", index, State::CaughtUp)).collect();
            Mirrored::new(Snapshot { partitions, ..Snapshot::default() })
        };
        let first = snapshot(3);
        let second = snapshot(4);
        let mut room = 5;
        let first = Mirror::new("first", &first, &mut room);
        let second = Mirror::new("second", &second, &mut room);
        assert_eq!((first.shown.len(), first.left_out), (3, 0));
        assert_eq!((second.shown.len(), second.left_out, room), (2, 2, 0));
        assert_eq!(second.totals.partitions, 4);
    }

    #[test]
    fn every_metric_is_documented() {
        let page = include_str!("../../../docs/reference/metrics.md");
        let families = [
            &PARTITIONS,
            &ITEMS,
            &MISSING,
            &LEFT_OUT,
            &RECORDS,
            &BATCHES,
            &BYTES,
            &SKIPPED,
            &STATE,
            &FORMER_STATE,
            &LAG_RECORDS,
            &LAG_TIME,
            &REACHABLE,
            &SILENCE,
        ];
        for family in families {
            let unit = if family.unit().is_empty() { "-" } else { family.unit() };
            let name = family.name;
            let kind = family.kind.name();
            let labels = family.labels.join(", ");
            let row = format!("| `{name}` | {kind} | {unit} | {labels} | {} |", family.help);
            assert!(page.contains(&row), "{row}");
        }
    }

    #[test]
    fn families_have_base_units() {
        assert_eq!((LAG_TIME.unit(), BYTES.unit(), RECORDS.unit()), ("seconds", "bytes", ""));
    }
}
