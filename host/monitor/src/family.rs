//! The description of a metric.

use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Unit;

/// A metric with one series for each combination of label values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Family {
    /// Its name, including unit and `_total`.
    pub name: &'static str,
    /// Its type.
    pub kind: Kind,
    /// The names of its labels.
    pub labels: &'static [&'static str],
    /// Its description, in one sentence.
    pub help: &'static str,
}

/// The type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// It only increases, and starts at 0 with the process.
    Counter,
    /// It can increase and decrease.
    Gauge,
    /// The number of values in each bucket, with sum and count.
    Histogram,
}

impl Kind {
    /// Returns the name of the type in the output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }

    pub(super) const fn metric_type(self) -> MetricType {
        match self {
            Self::Counter => MetricType::Counter,
            Self::Gauge => MetricType::Gauge,
            Self::Histogram => MetricType::Histogram,
        }
    }
}

impl Family {
    /// Returns the unit in the name, or an empty string.
    #[must_use]
    pub fn unit(&self) -> &'static str {
        let stem = self.name.strip_suffix("_total").unwrap_or(self.name);
        ["seconds", "bytes"].into_iter().find(|unit| stem.ends_with(unit)).unwrap_or_default()
    }

    /// Returns the name without suffixes and the unit, as required by the encoder.
    pub(super) fn parts(&self) -> (&'static str, Option<Unit>) {
        let stem = match self.kind {
            Kind::Counter => self.name.strip_suffix("_total").unwrap_or(self.name),
            Kind::Gauge | Kind::Histogram => self.name,
        };
        match (stem.strip_suffix("_seconds"), stem.strip_suffix("_bytes")) {
            (Some(stem), _) => (stem, Some(Unit::Seconds)),
            (_, Some(stem)) => (stem, Some(Unit::Bytes)),
            _ => (stem, None),
        }
    }
}

/// The metric that every program has.
pub const PROBLEMS: Family = Family {
    name: "verbatim_problems",
    kind: Kind::Gauge,
    labels: &[],
    help: "Number of problems that the status page reports, also for a mirror in a program of its own.",
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_unit_and_the_suffix_of_counters_are_not_part_of_the_stem() {
        let parts = |name, kind| {
            let (stem, unit) = Family { name, kind, ..PROBLEMS }.parts();
            (stem, unit.map(|unit| unit.as_str().to_owned()).unwrap_or_default())
        };
        assert_eq!(parts("a_bytes_total", Kind::Counter), ("a", "bytes".to_owned()));
        assert_eq!(parts("a_seconds", Kind::Histogram), ("a", "seconds".to_owned()));
        assert_eq!(parts("a_total", Kind::Gauge), ("a_total", String::new()));
    }
}
