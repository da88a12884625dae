//! Writes metrics as text.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeLabel as _, EncodeLabelSet, LabelSetEncoder, MetricEncoder, NoLabelSet,
    prometheus_text, text,
};
use prometheus_client::registry::Registry;

use crate::family::{Family, Kind};

/// The format of the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// OpenMetrics 1.0.
    OpenMetrics,
    /// Prometheus' text format 0.0.4.
    Prometheus,
}

impl Format {
    /// Returns the content type.
    pub(super) const fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Prometheus => prometheus_text::CONTENT_TYPE,
        }
    }
}

type Write = Arc<dyn Fn(&mut MetricsWriter<'_>) -> fmt::Result + Send + Sync>;

/// Returns the text that `write` produces.
pub(super) fn encode(write: Write, format: Format) -> Result<String, fmt::Error> {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Scrape(write)));
    let mut text = String::new();
    match format {
        Format::OpenMetrics => text::encode(&mut text, &registry)?,
        Format::Prometheus => prometheus_text::encode(&mut text, &registry)?,
    }
    Ok(text)
}

struct Scrape(Write);

impl fmt::Debug for Scrape {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Scrape")
    }
}

impl Collector for Scrape {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0(&mut MetricsWriter(encoder))
    }
}

/// The output, which consists of one family after the other.
pub struct MetricsWriter<'a>(DescriptorEncoder<'a>);

impl fmt::Debug for MetricsWriter<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Out")
    }
}

impl MetricsWriter<'_> {
    /// Writes a family with the series that `write` adds. Each family must be written once.
    ///
    /// # Errors
    /// Fails if the output cannot be written.
    pub fn family(
        &mut self,
        family: &Family,
        write: impl FnOnce(&mut Series<'_, '_>) -> fmt::Result,
    ) -> fmt::Result {
        let (stem, unit) = family.parts();
        let encoder =
            self.0.encode_descriptor(stem, family.help, unit.as_ref(), family.kind.metric_type())?;
        write(&mut Series { encoder, family })
    }

    /// Writes a family with a single series, or without any if there is no value.
    ///
    /// # Errors
    /// See [`Self::family`].
    pub fn one(&mut self, family: &Family, value: Option<u64>) -> fmt::Result {
        self.family(family, |series| value.map_or(Ok(()), |value| series.number(&[], value)))
    }
}

/// The series of a family.
#[derive(Debug)]
pub struct Series<'a, 'b> {
    encoder: MetricEncoder<'a>,
    family: &'b Family,
}

/// The number of nanoseconds in a second. Histograms of durations count nanoseconds and show seconds.
const NANOSECONDS: f64 = 1e9;

impl Series<'_, '_> {
    /// Writes a counter or a non-negative gauge. There must be a value for each label of the family.
    ///
    /// # Errors
    /// Fails if the output cannot be written.
    pub fn number(&mut self, labels: &[&str], value: u64) -> fmt::Result {
        let is_counter = self.family.kind == Kind::Counter;
        self.encode(labels, |encoder| match is_counter {
            true => encoder.encode_counter::<NoLabelSet, _, f64>(&value, None),
            false => encoder.encode_gauge(&value),
        })
    }

    /// Writes a gauge that may be negative.
    ///
    /// # Errors
    /// See [`Self::number`].
    pub fn gauge(&mut self, labels: &[&str], value: i64) -> fmt::Result {
        self.encode(labels, |encoder| encoder.encode_gauge(&value))
    }

    /// Writes a gauge for a duration, which is shown in seconds.
    ///
    /// # Errors
    /// See [`Self::number`].
    pub fn time(&mut self, labels: &[&str], value: Duration) -> fmt::Result {
        self.encode(labels, |encoder| encoder.encode_gauge(&value.as_secs_f64()))
    }

    /// Writes a histogram of durations, which are shown in seconds. `within` contains the upper bound of each
    /// bucket in nanoseconds and the number of its values, `beyond` is the number of values above the last
    /// bound, and `sum_ns` is the sum of all values.
    ///
    /// # Errors
    /// See [`Self::number`].
    pub fn times(
        &mut self,
        labels: &[&str],
        within: impl Iterator<Item = (u64, u64)>,
        beyond: u64,
        sum_ns: u64,
    ) -> fmt::Result {
        self.histogram(labels, within, (beyond, sum_ns), NANOSECONDS)
    }

    /// Does the same as [`Self::times`] for any values, of which `parts` make up the unit that is shown.
    ///
    /// # Errors
    /// See [`Self::number`].
    pub fn histogram(
        &mut self,
        labels: &[&str],
        within: impl Iterator<Item = (u64, u64)>,
        (beyond, sum): (u64, u64),
        parts: f64,
    ) -> fmt::Result {
        let bounded = within.map(|(bound, count)| (scaled(bound, parts), count));
        let buckets: Vec<(f64, u64)> = bounded.chain([(f64::INFINITY, beyond)]).collect();
        let count = buckets.iter().fold(0_u64, |sum, (_, count)| sum.saturating_add(*count));
        self.encode(labels, |encoder| {
            encoder.encode_histogram::<NoLabelSet>(scaled(sum, parts), count, &buckets, None)
        })
    }

    fn encode(
        &mut self,
        labels: &[&str],
        write: impl FnOnce(&mut MetricEncoder<'_>) -> fmt::Result,
    ) -> fmt::Result {
        if labels.is_empty() {
            return write(&mut self.encoder);
        }
        let labels = Labels { names: self.family.labels, values: labels };
        write(&mut self.encoder.encode_family(&labels)?)
    }
}

/// Converts an integer to the base unit, which consists of `parts`. Dividing yields exactly 0.000001 for 1
/// us, while multiplying would not.
#[expect(clippy::cast_precision_loss, reason = "a sum above 2^53 may be rounded")]
fn scaled(value: u64, parts: f64) -> f64 {
    value as f64 / parts
}

struct Labels<'a> {
    names: &'a [&'static str],
    values: &'a [&'a str],
}

impl EncodeLabelSet for Labels<'_> {
    fn encode(&self, encoder: &mut LabelSetEncoder<'_>) -> fmt::Result {
        let mut pairs = self.names.iter().zip(self.values);
        pairs.try_for_each(|(name, value)| (*name, *value).encode(encoder.encode_label()))
    }
}
