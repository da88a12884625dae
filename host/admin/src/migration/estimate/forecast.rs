//! Predicts the time until the copies have caught up and are verified, or that they cannot catch up.
//!
//! The partitions share the network, the processors and the brokers. Apart from that, each one waits for its own round
//! trips, which last as long as the broker works on the gaps of all partitions in the request. Whichever of these takes
//! longest determines the time.

use std::time::Duration;

use verbatim_client::cluster::Partition;
use verbatim_mirror::direct::{Effort, PartitionEffort};

use super::speeds::Speeds;

/// The seconds and the round trips for starting, and the seconds for setting up a partition.
const START: f64 = 3.0;
const START_ROUND_TRIPS: f64 = 100.0;
const PARTITION: f64 = 0.01;
/// The bytes of one partition in a round trip.
const ROUND_TRIP_BYTES: f64 = 1e6;
/// The number of threads with which a broker is assumed to store fillers and markers.
const BROKER_THREADS: f64 = 2.0;
/// The load from which on the measurements cannot promise that a copy catches up.
const LOAD_MAX: f64 = 0.9;
/// The round-trip time from which on a nearer machine helps.
const DISTANT: f64 = 0.002;
const DISTANT_WITH_CHAINS: f64 = 0.02;

/// The records of a partition that remain to be copied, and the rate of new ones.
#[derive(Debug)]
pub(super) struct Workload {
    pub(super) partition: Partition,
    pub(super) bytes: f64,
    pub(super) offsets_per_second: f64,
    pub(super) bytes_per_second: f64,
}

#[derive(Debug)]
pub(super) struct Forecast {
    /// With a warning, this is the time for the present records alone.
    pub(super) time: Duration,
    pub(super) warning: Option<String>,
}

/// Something that can limit the speed.
#[derive(Clone, Copy)]
struct Bottleneck<'a> {
    cause: Cause<'a>,
    /// The seconds that it needs for the existing records, and for each second of new records.
    backlog: f64,
    load: f64,
}

#[derive(Clone, Copy)]
enum Cause<'a> {
    Throughput,
    RateLimit,
    RoundTrips(&'a Partition),
}

impl Workload {
    /// Returns the seconds for the gaps that the source gets in a second, and those of them in which a broker is busy.
    fn new_gaps(&self, PartitionEffort { gaps, gaps_work, per_offset, .. }: PartitionEffort) -> (f64, f64) {
        let time = self.offsets_per_second * per_offset.as_secs_f64();
        (time, if gaps.is_zero() { 0.0 } else { time * gaps_work.div_duration_f64(gaps) })
    }
}

impl Forecast {
    pub(super) fn of(workloads: &[Workload], effort: &Effort, speeds: &Speeds) -> Self {
        let all = bottlenecks(workloads, effort, speeds);
        let worst = all
            .iter()
            .filter(|one| one.load >= LOAD_MAX)
            .max_by(|one, other| one.load.total_cmp(&other.load));
        let copying =
            all.iter().map(|one| if worst.is_some() { one.backlog } else { one.backlog / (1.0 - one.load) });
        let starts = effort.partitions.values();
        let filling = (starts.clone().map(|one| one.start_work.as_secs_f64()).sum::<f64>() / threads(speeds))
            .max(starts.map(|one| one.start).max().unwrap_or_default().as_secs_f64());
        let seconds = START
            + START_ROUND_TRIPS * (speeds.source_round_trip + speeds.target_round_trip)
            + PARTITION * workloads.len() as f64
            + copying.fold(filling + effort.storing.as_secs_f64(), f64::max)
            + effort.cleaning.as_secs_f64();
        Self {
            time: Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX),
            warning: worst.map(|worst| worst.warning(effort, speeds)),
        }
    }
}

fn bottlenecks<'a>(workloads: &'a [Workload], effort: &Effort, speeds: &Speeds) -> Vec<Bottleneck<'a>> {
    let [mut shared, mut limit] =
        [Cause::Throughput, Cause::RateLimit].map(|cause| Bottleneck { cause, backlog: 0.0, load: 0.0 });
    // The verification repeats each step. A copy falls behind only if the steps are too slow even when they overlap.
    let byte = 2.0 * (speeds.reading + speeds.writing.unwrap_or(speeds.reading) + speeds.recoding);
    let slowest = (2.0 * speeds.following).max(speeds.writing.unwrap_or(0.0)).max(2.0 * speeds.recoding);
    let waiting = speeds.target_round_trip.max(speeds.source_round_trip) / ROUND_TRIP_BYTES;
    let effort_of = |one: &Workload| effort.partitions.get(&one.partition).copied().unwrap_or_default();
    let all_work: f64 = workloads.iter().map(|one| effort_of(one).gaps_work.as_secs_f64()).sum();
    let all_new_work: f64 = workloads.iter().map(|one| one.new_gaps(effort_of(one)).1).sum();
    let mut all = Vec::new();
    for one in workloads {
        let own @ PartitionEffort { start, gaps, start_work, gaps_work, .. } = effort_of(one);
        let (new_gaps, new_work) = one.new_gaps(own);
        let others = |all: f64, own: f64| if own > 0.0 { (all - own) / threads(speeds) } else { 0.0 };
        shared.backlog +=
            one.bytes * byte + start_work.saturating_add(gaps_work).as_secs_f64() / threads(speeds);
        shared.load += one.bytes_per_second * slowest + new_work / threads(speeds);
        limit.backlog += one.bytes * speeds.limit;
        limit.load += one.bytes_per_second * speeds.limit;
        all.push(Bottleneck {
            cause: Cause::RoundTrips(&one.partition),
            backlog: one.bytes * waiting
                + start.saturating_add(gaps).as_secs_f64()
                + others(all_work, gaps_work.as_secs_f64()),
            load: one.bytes_per_second * waiting + new_gaps + others(all_new_work, new_work),
        });
    }
    all.extend([shared, limit]);
    all
}

fn threads(speeds: &Speeds) -> f64 {
    BROKER_THREADS * speeds.brokers.max(1) as f64
}

impl Bottleneck<'_> {
    fn warning(&self, effort: &Effort, speeds: &Speeds) -> String {
        let (what, why, remedies) = match self.cause {
            Cause::Throughput => (
                "the source".to_owned(),
                "at the measured throughput".to_owned(),
                vec!["move fewer topics at a time", "use a faster line or machine"],
            ),
            Cause::RateLimit => {
                ("the source".to_owned(), "under the rate limit".to_owned(), vec!["raise --bytes-per-second"])
            }
            Cause::RoundTrips(partition) => {
                let has_chains = effort.partitions.get(partition).is_some_and(|one| one.has_chains);
                let distant = if has_chains { DISTANT_WITH_CHAINS } else { DISTANT };
                let remedies = [
                    (speeds.target_round_trip >= distant, "run the command near the target"),
                    (effort.lacks_markers, "grant Alter on the target cluster for markers"),
                    (
                        effort.partitions.get(partition).is_some_and(|one| !one.per_offset.is_zero()),
                        "commit transactions less often",
                    ),
                ];
                (
                    partition.to_string(),
                    format!(
                        "with round trips of {:.0} ms to the source and {:.0} ms to the target",
                        (speeds.source_round_trip * 1e3).ceil(),
                        (speeds.target_round_trip * 1e3).ceil()
                    ),
                    remedies.into_iter().filter_map(|(helps, remedy)| helps.then_some(remedy)).collect(),
                )
            }
        };
        let factor = if self.load < 1.1 { "about".to_owned() } else { format!("{:.1} times", self.load) };
        format!(
            "warning: the copy may never catch up: {what} grows {factor} as fast as it is copied {why}; {}",
            [remedies, vec!["stop the producers first"]].concat().join(", or ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the forecast for partitions with 1,000 transactions each, which take 60 ms and 10 offsets.
    fn transactional(partitions: i32, per_second: f64) -> Forecast {
        with_work(partitions, per_second, Duration::ZERO)
    }

    /// Does the same if the broker is busy for this part of each partition's time.
    fn with_work(partitions: i32, per_second: f64, work: Duration) -> Forecast {
        let mut effort = Effort::default();
        let mut one = PartitionEffort::default();
        one.gaps = Duration::from_secs(60);
        one.per_offset = Duration::from_millis(6);
        one.gaps_work = work;
        let workloads = Vec::from_iter(
            (0..partitions).map(|index| Workload { offsets_per_second: per_second * 10.0, ..idle(index) }),
        );
        effort.partitions.extend(workloads.iter().map(|of| (of.partition.clone(), one)));
        Forecast::of(&workloads, &effort, &Speeds { target_round_trip: 0.03, ..Speeds::default() })
    }

    fn idle(index: i32) -> Workload {
        Workload {
            partition: Partition { topic: "t".to_owned(), index },
            bytes: 0.0,
            offsets_per_second: 0.0,
            bytes_per_second: 0.0,
        }
    }

    #[test]
    fn partitions_share_round_trips_and_growth_prolongs_them() {
        assert!((60..70).contains(&transactional(100, 0.0).time.as_secs()));
        let growing = transactional(100, 10.0);
        assert!((150..160).contains(&growing.time.as_secs()) && growing.warning.is_none());
    }

    #[test]
    fn the_work_for_other_partitions_prolongs_each_round_trip() {
        let work = Duration::from_secs(1);
        assert!((110..120).contains(&with_work(100, 0.0, work).time.as_secs()));
        assert_eq!([1, 100].map(|count| with_work(count, 10.0, work).warning.is_some()), [false, true]);
    }

    #[test]
    fn a_copy_that_falls_behind_gets_the_remedy_for_its_cause() {
        let Forecast { time, warning } = transactional(1, 50.0);
        assert_eq!(time, transactional(1, 0.0).time);
        assert!(
            warning
                .is_some_and(|text| text.contains("t-0 grows 3.0 times") && text.contains("near the target"))
        );
        let busy = [Workload { bytes_per_second: 2e6, ..idle(0) }];
        let warning = |speeds| Forecast::of(&busy, &Effort::default(), &speeds).warning.unwrap_or_default();
        assert!(warning(Speeds { limit: 1e-6, ..Speeds::default() }).contains("raise --bytes-per-second"));
        assert!(warning(Speeds { writing: Some(1e-6), ..Speeds::default() }).contains("fewer topics"));
        assert_eq!(warning(Speeds { reading: 1e-6, ..Speeds::default() }), "", "only old records are slow");
    }
}
