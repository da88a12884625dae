//! The health checks: whether the host is alive (otherwise it must be restarted), and whether it is ready
//! (otherwise clients must not be sent to it).

use std::fmt::Write as _;
use std::time::Duration;

use verbatim_monitor::Health;

use crate::catalogue::PartitionId;
use crate::counters::Work;
use crate::counters::thread::Activity;
use crate::host::Host;

/// The maximum number of lines about partitions.
const LINES_MAX: usize = 100;

/// Checks that every append thread is working: none has ended, and none has spent too much time on a single
/// job. While partitions are being opened, which may take long, and while the host shuts down, only ended
/// threads count.
pub(super) fn alive(host: &Host) -> Health {
    if host.stopping.is_cancelled() {
        return Health::good("shutting down");
    }
    let longest = Duration::from_millis(host.config.limits.append_stall_ms_max);
    let mut text = String::new();
    for (index, thread) in host.counters.threads.iter().enumerate() {
        let problem = match thread.duty.found() {
            Activity::Ended => {
                "has ended; its partitions refuse writes until the host is restarted".to_owned()
            }
            Activity::Busy(work, time) if time > longest && host.counters.is_opened() => {
                let time = time.as_secs_f64();
                let longest = longest.as_secs_f64();
                format!("has been {} for {time:.1} s, more than {longest:.1} s", doing(host, work))
            }
            Activity::Busy(..) | Activity::Idle => continue,
        };
        // Writing to a string does not fail.
        let _ = writeln!(text, "append thread {index} {problem}");
    }
    if text.is_empty() { Health::good("ok") } else { Health::bad(text) }
}

/// Checks that all partitions are open and online and that the host is not shutting down.
pub(super) fn ready(host: &Host) -> Health {
    if host.stopping.is_cancelled() {
        return Health::bad("shutting down\n".to_owned());
    }
    if !host.counters.is_opened() {
        return Health::bad("starting: partitions are being opened\n".to_owned());
    }
    let mut text = String::new();
    let mut count = 0_usize;
    for partition in host.each_partition() {
        let Some(reason) = partition.offline() else { continue };
        count = count.saturating_add(1);
        if count <= LINES_MAX {
            let topic = &partition.topic.name;
            let index = partition.index;
            let _ = writeln!(text, "offline, topic=`{topic}`, partition=`{index}`: {reason}");
        }
    }
    if count > LINES_MAX {
        let _ = writeln!(text, "and {} more", count.saturating_sub(LINES_MAX));
    }
    if count == 0 { Health::good("ok") } else { Health::bad(text) }
}

fn doing(host: &Host, work: Work) -> String {
    let place = |id: PartitionId| {
        let snapshot = host.catalogue.snapshot();
        let topic = snapshot.topic_by_id(id.topic);
        let name = topic.map_or_else(|| crate::topic_id::format(id.topic), |topic| topic.name.clone());
        format!("topic=`{name}`, partition=`{}`", id.index)
    };
    match work {
        Work::Produce(id) => format!("judging and writing a request, {},", place(id)),
        Work::Flush(id) => format!("flushing, {},", place(id)),
        Work::Other => "changing topics or performing maintenance".to_owned(),
    }
}
