//! The metrics of modules. For each name, only the generation in service and the previous one have series, so that
//! the number of series stays limited however often modules are swapped.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use verbatim_engine::watch::Severity;
use verbatim_engine::{Counts, FAILURE_LABELS, Generation, REASON_LABELS, TIME_BOUNDS_NS};
use verbatim_monitor::{Family, Kind, MetricsSource, MetricsWriter, Section};
use verbatim_protocol::clock::now_ms;

use super::section;
use crate::{Modules, Outcome};

const LABELS: &[&str] = &["module", "generation"];

const SERVES: Family = Family {
    name: "verbatim_generation_info",
    kind: Kind::Gauge,
    labels: &["module", "generation", "sha256"],
    help: "1 for the generation of a module that is in service, 0 for the previous one.",
};
const CALLS: Family = Family {
    name: "verbatim_generation_calls_total",
    kind: Kind::Counter,
    labels: LABELS,
    help: "Number of calls judged by a generation; a Produce request results in one call for each partition.",
};
const BATCHES: Family = Family {
    name: "verbatim_generation_batches_total",
    kind: Kind::Counter,
    labels: LABELS,
    help: "Number of batches judged by a generation.",
};
const REFUSALS: Family = Family {
    name: "verbatim_generation_refusals_total",
    kind: Kind::Counter,
    labels: &["module", "generation", "reason"],
    help: "Number of calls refused by a generation, by reason; other stands for reasons that the module defines itself.",
};
const FAILURES: Family = Family {
    name: "verbatim_generation_failures_total",
    kind: Kind::Counter,
    labels: &["module", "generation", "kind"],
    help: "Number of calls on which a generation failed: trap, deadline, memory, invariant, start.",
};
const DURATION: Family = Family {
    name: "verbatim_generation_judging_duration_seconds",
    kind: Kind::Histogram,
    labels: LABELS,
    help: "Duration of judging, measured for one call in eight.",
};
const MEMORY: Family = Family {
    name: "verbatim_generation_memory_max_bytes",
    kind: Kind::Gauge,
    labels: LABELS,
    help: "Maximum linear memory of an instance.",
};
const SWAPS: Family = Family {
    name: "verbatim_module_swaps_total",
    kind: Kind::Counter,
    labels: &["module", "outcome"],
    help: "Number of swaps by outcome: swapped, refused, abandoned, rolled-back, rolled-back-by-itself.",
};

const WATCHED: Family = Family {
    name: "verbatim_watched_records_total",
    kind: Kind::Counter,
    labels: &["module", "topic", "client", "verdict", "reason"],
    help: "Number of records by what a watched module would have done: accept, change, drop, refuse, fail; skip if it has not judged them.",
};

const PROBLEMS: Family = Family {
    name: "verbatim_rule_problems",
    kind: Kind::Gauge,
    labels: &["records"],
    help: "Number of problems that rules or their registries have, by what happens to the records meanwhile: held or stored.",
};

/// All families, which must be documented in docs/reference/metrics.md.
#[cfg(test)]
const FAMILIES: &[&Family] =
    &[&SERVES, &CALLS, &BATCHES, &REFUSALS, &FAILURES, &DURATION, &MEMORY, &SWAPS, &WATCHED, &PROBLEMS];

/// Reads a number of a generation.
type Number = fn(&Counts) -> u64;

/// The number of times that each outcome has occurred since the start.
#[derive(Debug, Default)]
pub(crate) struct Outcomes([AtomicU64; Outcome::ALL.len()]);

impl Outcomes {
    pub(crate) fn count(&self, outcome: Outcome) {
        let all = Outcome::ALL.iter().zip(&self.0);
        all.filter(|(one, _)| **one == outcome).for_each(|(_, count)| {
            count.fetch_add(1, Relaxed);
        });
    }
}

/// The labels and numbers of a generation.
struct Shown {
    module: String,
    number: String,
    sha256: String,
    serves: bool,
    counts: Counts,
}

impl Shown {
    fn new(module: &str, generation: &Arc<Generation>, serves: bool) -> Self {
        Self {
            module: module.to_owned(),
            number: generation.number().to_string(),
            sha256: generation.digest().to_string(),
            serves,
            counts: generation.counts(),
        }
    }

    fn labels(&self) -> [&str; 2] {
        [&self.module, &self.number]
    }
}

impl MetricsSource for Modules {
    fn write(&self, out: &mut MetricsWriter<'_>) -> fmt::Result {
        let mut shown = Vec::new();
        let all = self.all();
        for (name, named) in &all {
            shown.extend(named.slot.previous().map(|previous| Shown::new(name, &previous, false)));
            shown.push(Shown::new(name, &named.slot.current(), true));
        }
        totals(out, &shown)?;
        by_kind(out, &shown)?;
        let severities = Vec::from_iter(all.values().flat_map(|named| {
            Vec::from_iter(named.slot.current().ledger().problems(now_ms()).map(|reported| reported.severity))
        }));
        let held = severities.iter().filter(|severity| **severity == Severity::Blocking).count();
        out.family(&PROBLEMS, |series| {
            series.number(&["held"], (held + self.registries.holding()) as u64)?;
            series.number(&["stored"], (severities.len() - held) as u64)
        })?;
        out.family(&WATCHED, |series| {
            all.iter().try_for_each(|(name, named)| {
                let rows = named.slot.current().ledger().rows.clone();
                rows.iter().try_for_each(|(row, (_, records))| {
                    series.number(&[name, &row.topic, &row.client, row.outcome.name(), &row.reason], *records)
                })
            })
        })?;
        out.family(&SWAPS, |series| {
            all.iter().try_for_each(|(name, named)| {
                let mut outcomes = Outcome::ALL.iter().zip(&named.outcomes.0);
                outcomes.try_for_each(|(outcome, count)| {
                    series.number(&[name, outcome.name()], count.load(Relaxed))
                })
            })
        })
    }

    fn section(&self) -> Option<Section> {
        let mut section = section::section(self);
        section.problems.extend(self.registries.problems());
        Some(section)
    }
}

fn totals(out: &mut MetricsWriter<'_>, shown: &[Shown]) -> fmt::Result {
    out.family(&SERVES, |series| {
        shown
            .iter()
            .try_for_each(|one| series.gauge(&[&one.module, &one.number, &one.sha256], i64::from(one.serves)))
    })?;
    let of: [(&Family, Number); 3] = [
        (&CALLS, |counts| counts.calls),
        (&BATCHES, |counts| counts.batches),
        (&MEMORY, |counts| counts.memory_bytes),
    ];
    of.iter().try_for_each(|(family, number)| {
        out.family(family, |series| {
            shown.iter().try_for_each(|one| series.number(&one.labels(), number(&one.counts)))
        })
    })
}

fn by_kind(out: &mut MetricsWriter<'_>, shown: &[Shown]) -> fmt::Result {
    out.family(&REFUSALS, |series| {
        shown.iter().try_for_each(|one| {
            let mut refused = REASON_LABELS.iter().zip(&one.counts.refusals).filter(|(_, count)| **count > 0);
            refused.try_for_each(|(reason, count)| series.number(&[&one.module, &one.number, reason], *count))
        })
    })?;
    out.family(&FAILURES, |series| {
        shown.iter().try_for_each(|one| {
            let mut failed = FAILURE_LABELS.iter().zip(&one.counts.failures);
            failed.try_for_each(|(kind, count)| series.number(&[&one.module, &one.number, kind], *count))
        })
    })?;
    out.family(&DURATION, |series| {
        shown.iter().try_for_each(|one| {
            let times = &one.counts.times;
            let within = TIME_BOUNDS_NS.iter().zip(&times.classes).map(|(bound, count)| (*bound, *count));
            let beyond = times.classes.last().copied().unwrap_or_default();
            series.times(&one.labels(), within, beyond, times.sum_ns)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_metric_is_documented() {
        let page = include_str!("../../../../docs/reference/metrics.md");
        for family in FAMILIES {
            let labels = if family.labels.is_empty() { "-".to_owned() } else { family.labels.join(", ") };
            let unit = if family.unit().is_empty() { "-" } else { family.unit() };
            let row = format!(
                "| `{}` | {} | {unit} | {labels} | {} |",
                family.name,
                family.kind.name(),
                family.help
            );
            assert!(page.contains(&row), "{row}");
        }
    }
}
