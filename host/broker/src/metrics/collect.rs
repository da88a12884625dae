//! Collects the metrics of a host.

use std::fmt;
use std::sync::Arc;

use verbatim_engine::{FAILURE_LABELS, REASON_LABELS};
use verbatim_log::View;
use verbatim_monitor::{Family, MetricsWriter, Series};
use verbatim_protocol::APIS;

use super::{Monitor, families, process, status};
use crate::counters::cells::{Cell as _, Sums};
use crate::counters::thread::{self, Appended, POISONED, UNREAD};
use crate::counters::{Counters, ThreadCounters, codes, wide};
use crate::host::Host;
use crate::partition::PartitionView;

/// Writes all metrics of a host. Does not wait for append threads, but reads some files in `/proc`.
pub(super) fn write(monitor: &Monitor, out: &mut MetricsWriter<'_>) -> fmt::Result {
    let running = &*monitor.host;
    let counters = &*monitor.host.counters;
    requests(out, counters)?;
    connections(out, running)?;
    appends(out, &counters.threads)?;
    calls(out, &counters.threads)?;
    out.one(&families::RETENTION_SEGMENTS, Some(counters.retention_segments.get()))?;
    out.one(&families::RETENTION, Some(counters.retention_bytes.get()))?;
    out.one(&families::PROBLEMS, status::problems(monitor).ok().map(wide))?;
    partitions(out, running)?;
    process::write(out, Some(counters.started_at()))?;
    monitor.more().iter().try_for_each(|more| more.write(out))
}

fn requests(out: &mut MetricsWriter<'_>, counters: &Counters) -> fmt::Result {
    let apis = || APIS.iter().map(|api| api.key.name()).zip(&counters.apis);
    out.family(&families::REQUESTS, |series| {
        for (name, api) in apis() {
            for (place, count) in api.codes.iter().enumerate() {
                let error = codes::place_name(place);
                let count = count.get();
                // Show successful requests even at 0. Error codes are too many for that.
                if count > 0 || error == "NONE" {
                    series.number(&[name, error], count)?;
                }
            }
        }
        Ok(())
    })?;
    out.family(&families::REQUEST_DURATION, |series| {
        apis().try_for_each(|(name, api)| histogram(series, &[name], &api.durations.sums(), NANOSECONDS))
    })?;
    out.family(&families::RECEIVED, |series| {
        apis().try_for_each(|(name, api)| series.number(&[name], api.received.get()))
    })?;
    out.family(&families::SENT, |series| {
        apis().try_for_each(|(name, api)| series.number(&[name], api.sent.get()))
    })
}

fn connections(out: &mut MetricsWriter<'_>, host: &Host) -> fmt::Result {
    let counters = &host.counters;
    // Read in this order, so that there are never more closed connections than accepted ones.
    let closed = counters.connections_closed.get();
    let taken = counters.connections.get();
    out.one(&families::CONNECTIONS, Some(taken.saturating_sub(closed)))?;
    out.one(&families::CONNECTIONS_TAKEN, Some(taken))?;
    out.family(&families::CONNECTIONS_REFUSED, |series| {
        series.number(&["connections-max"], counters.refused_all.get())?;
        series.number(&["connections-per-ip-max"], counters.refused_from_address.get())?;
        series.number(&["gave-way"], counters.gave_way.get())
    })?;
    out.one(&families::IN_FLIGHT, Some(wide(host.connections.in_flight.bytes())))
}

fn appends(out: &mut MetricsWriter<'_>, threads: &[Arc<ThreadCounters>]) -> fmt::Result {
    let sum = |number: &dyn Fn(&ThreadCounters) -> u64| threads.iter().map(|one| number(one)).sum::<u64>();
    let by_mode = |series: &mut Series<'_, '_>, number: fn(&Appended) -> u64| {
        (0..).zip(thread::MODES).try_for_each(|(place, mode): (usize, _)| {
            series.number(&[mode], sum(&|thread| thread.appended.get(place).map_or(0, number)))
        })
    };
    out.family(&families::APPENDED_RECORDS, |series| by_mode(series, |mode| mode.records.get()))?;
    out.family(&families::APPENDED_BATCHES, |series| by_mode(series, |mode| mode.batches.get()))?;
    out.family(&families::APPENDED, |series| by_mode(series, |mode| mode.bytes.get()))?;
    out.family(&families::REFUSALS, |series| {
        REASON_LABELS.iter().enumerate().try_for_each(|(place, reason)| {
            let count = sum(&|thread| thread.refusals.get(place).map_or(0, |count| count.get()));
            series.number(&[reason], count)
        })
    })?;
    out.family(&families::MODULE_FAILURES, |series| {
        FAILURE_LABELS.iter().chain([&POISONED, &UNREAD]).enumerate().try_for_each(|(place, kind)| {
            let count = sum(&|thread| thread.failures.get(place).map_or(0, |count| count.get()));
            series.number(&[kind], count)
        })
    })
}

fn calls(out: &mut MetricsWriter<'_>, threads: &[Arc<ThreadCounters>]) -> fmt::Result {
    fn all<const N: usize>(
        threads: &[Arc<ThreadCounters>],
        bounds: &'static [u64; N],
        one: impl Fn(&ThreadCounters) -> Sums<N>,
    ) -> Sums<N> {
        threads.iter().fold(Sums::empty(bounds), |sums, thread| sums.and(&one(thread)))
    }
    let sums = all(threads, &thread::JUDGING, |one| one.judging.sums());
    out.family(&families::JUDGING_DURATION, |series| histogram(series, &[], &sums, NANOSECONDS))?;
    let sums = all(threads, &thread::BATCHES, |one| one.batches_per_call.sums());
    out.family(&families::BATCHES_PER_CALL, |series| histogram(series, &[], &sums, 1.0))?;
    let sums = all(threads, &thread::TIMES, |one| one.queue_wait.sums());
    out.family(&families::QUEUE_WAIT, |series| histogram(series, &[], &sums, NANOSECONDS))?;
    let sums = all(threads, &thread::TIMES, |one| one.flushes.sums());
    out.family(&families::FLUSH_DURATION, |series| histogram(series, &[], &sums, NANOSECONDS))?;
    let sums = all(threads, &thread::GROUPS, |one| one.groups.sums());
    out.family(&families::GROUP_SIZE, |series| histogram(series, &[], &sums, 1.0))
}

/// A partition in the metrics.
struct Row {
    partition: PartitionView,
    label: String,
    view: Option<Arc<View>>,
}

fn partitions(out: &mut MetricsWriter<'_>, host: &Host) -> fmt::Result {
    let all = host.each_partition();
    let shown = all.len().min(host.config.limits.metrics_partitions_max);
    let offline = all.iter().filter(|partition| partition.offline().is_some()).count();
    out.one(&families::PARTITIONS, Some(wide(all.len())))?;
    out.one(&families::PARTITIONS_OFFLINE, Some(wide(offline)))?;
    let is_under_replicated = |partition: &&PartitionView| {
        let led =
            partition.slot.as_ref().ok().and_then(|reader| reader.assignment()).zip(host.cluster.as_ref());
        led.is_some_and(|(led, cluster)| {
            cluster.is_under_replicated(partition.topic.id, &led.replicas, &led.isr)
        })
    };
    let under_replicated = all.iter().filter(is_under_replicated).count();
    out.one(&families::PARTITIONS_UNDER_REPLICATED, Some(wide(under_replicated)))?;
    out.one(&families::PARTITIONS_LEFT_OUT, Some(wide(all.len().saturating_sub(shown))))?;
    let row = |partition: PartitionView| Row {
        label: partition.index.to_string(),
        view: partition.slot.as_ref().ok().map(|reader| reader.view()),
        partition,
    };
    let rows: Vec<Row> = all.into_iter().take(shown).map(row).collect();
    let mut gauge = |family: &Family, value: &dyn Fn(&Row) -> Option<i64>| {
        out.family(family, |series| {
            for row in &rows {
                if let Some(value) = value(row) {
                    series.gauge(&[&row.partition.topic.name, &row.label], value)?;
                }
            }
            Ok(())
        })
    };
    let online = |row: &Row| row.view.as_ref().is_some_and(|view| view.offline.is_none());
    gauge(&families::PARTITION_ONLINE, &|row| Some(i64::from(online(row))))?;
    gauge(&families::LOG_START_OFFSET, &|row| Some(row.view.as_ref()?.start))?;
    gauge(&families::LOG_END_OFFSET, &|row| Some(row.view.as_ref()?.end))?;
    gauge(&families::HIGH_WATERMARK, &|row| Some(row.view.as_ref()?.high_watermark))?;
    gauge(&families::LAST_STABLE_OFFSET, &|row| Some(row.view.as_ref()?.stable_offset))?;
    gauge(&families::SHOWN_LEADER_EPOCH, &|row| Some(row.view.as_ref()?.shown_epoch.into()))?;
    gauge(&families::SOURCE_END_OFFSET, &|row| {
        let view = row.view.as_ref().filter(|view| view.exact)?;
        view.source.map(|source| source.end).filter(|end| *end >= 0)
    })?;
    let log = |row: &Row| row.partition.slot.as_ref().ok().map(|reader| reader.log.clone());
    gauge(&families::LOG_SEGMENTS, &|row| i64::try_from(log(row)?.segments()).ok())?;
    gauge(&families::LOG_SIZE, &|row| i64::try_from(log(row)?.size()).ok())
}

/// The number of nanoseconds in a second. Histograms of durations count nanoseconds and show seconds.
const NANOSECONDS: f64 = 1e9;

fn histogram<const N: usize>(
    series: &mut Series<'_, '_>,
    labels: &[&str],
    sums: &Sums<N>,
    parts: f64,
) -> fmt::Result {
    series.histogram(labels, sums.buckets.iter().copied(), (sums.beyond, sums.sum), parts)
}
