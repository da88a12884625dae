//! The configs of a topic as typed values.

use uuid::Uuid;
use verbatim_topics::module_keys::{self, TOTAL_BYTES_MAX, VALUE_BYTES_MAX};

use super::properties::{self, Property};
use super::values::{ConfigChange, Values, text};
use crate::errors::ApiError;

const SEGMENT_BYTES: &str = "segment.bytes";

/// The configs that affect the host. They are parsed once per change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicConfig {
    /// `produce.at.offset`.
    pub(crate) exact: bool,
    /// `produce.at.offset.rewind` = `truncate`.
    pub(crate) rewind_truncate: bool,
    /// `produce.at.offset.validation` = `records`.
    pub(crate) validate_exact_records: bool,
    /// `produce.at.offset.rewrite` = `allow`.
    pub(crate) may_rewrite: bool,
    /// `produce.at.offset.source.topic.id`; nil if unknown.
    pub(crate) source_topic_id: Uuid,
    /// A mirror has marked the topic as its copy.
    pub(crate) has_source: bool,
    /// `produce.at.offset.retention`.
    pub(crate) exact_retention: bool,
    /// `produce.module`.
    pub(crate) module: String,
    /// `produce.rules`.
    pub(crate) rules: Vec<String>,
    /// `cleanup.policy` contains `delete`.
    pub(crate) deletes: bool,
    /// `cleanup.policy` contains `compact`.
    pub(crate) compacted: bool,
    /// `compacted`, and `produce.at.offset.compaction`.
    pub(crate) compacts: bool,
    /// `message.timestamp.type` = `LogAppendTime`.
    pub(crate) log_append_time: bool,
    /// `max.message.bytes`.
    pub(crate) max_message_bytes: u32,
    /// `segment.bytes`.
    pub(crate) segment_bytes: u32,
    /// `segment.ms`.
    pub(crate) segment_ms: i64,
    /// `segment.jitter.ms`.
    pub(crate) segment_jitter_ms: i64,
    /// `segment.index.bytes`.
    pub(crate) segment_index_bytes: u32,
    /// `retention.bytes`; -1 = unlimited.
    pub(crate) retention_bytes: i64,
    /// `retention.ms`; -1 = unlimited.
    pub(crate) retention_ms: i64,
    /// `index.interval.bytes`.
    pub(crate) index_interval_bytes: u32,
    /// `message.timestamp.before.max.ms`.
    pub(crate) before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub(crate) after_max_ms: i64,
    /// `min.insync.replicas`.
    pub(crate) min_insync: u32,
}

impl TopicConfig {
    /// Parses and checks all configs of a topic.
    ///
    /// # Errors
    /// Returns INVALID_CONFIG with key, value and expectation.
    pub(crate) fn read(values: &Values) -> Result<Self, ApiError> {
        for (name, value) in values {
            if let Some(property) = Property::find(name) {
                property.check(value).map_err(ApiError::config)?;
            }
        }
        module_keys::check_form(values).map_err(ApiError::config)?;
        let compacted = properties::items(text(values, "cleanup.policy")).any(|word| word == "compact");
        let config = Self {
            exact: text(values, properties::EXACT) == "true",
            rewind_truncate: text(values, properties::REWIND) == "truncate",
            validate_exact_records: text(values, properties::VALIDATION) == "records",
            may_rewrite: text(values, properties::REWRITE) == "allow",
            source_topic_id: crate::topic_id::parse(text(values, properties::SOURCE_TOPIC_ID))
                .unwrap_or_default(),
            // A mirror sets the id even if its source has none, and a report if the topic was created without the id.
            has_source: values.contains_key(properties::SOURCE_TOPIC_ID)
                || values.contains_key(properties::REPORT),
            exact_retention: text(values, properties::RETENTION) == "true",
            module: text(values, properties::MODULE).to_owned(),
            rules: properties::rules(values).map(str::to_owned).collect(),
            deletes: properties::items(text(values, "cleanup.policy")).any(|word| word == "delete"),
            compacted,
            compacts: compacted && text(values, properties::COMPACTION) == "true",
            log_append_time: text(values, "message.timestamp.type") == "LogAppendTime",
            max_message_bytes: number(values, "max.message.bytes")?,
            segment_bytes: number(values, "segment.bytes")?,
            segment_ms: number(values, "segment.ms")?,
            segment_jitter_ms: number(values, "segment.jitter.ms")?,
            segment_index_bytes: number(values, "segment.index.bytes")?,
            retention_bytes: number(values, "retention.bytes")?,
            retention_ms: number(values, "retention.ms")?,
            index_interval_bytes: number(values, "index.interval.bytes")?,
            before_max_ms: number(values, "message.timestamp.before.max.ms")?,
            after_max_ms: number(values, "message.timestamp.after.max.ms")?,
            min_insync: number(values, "min.insync.replicas")?,
        };
        config.check_together(values)?;
        Ok(config)
    }

    /// Returns true if the topic's data is determined by a mirror.
    pub(crate) fn is_copy(&self) -> bool {
        self.exact && self.has_source
    }

    /// Returns true if `retention.ms` and `retention.bytes` apply.
    pub(crate) fn has_retention(&self) -> bool {
        !self.exact || self.exact_retention && !self.has_source
    }

    /// Returns the names of the topic's module and rules, in the order in which they judge.
    pub(crate) fn modules(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.module).chain(&self.rules)
    }

    /// Checks the segment size if a change modifies it. An existing value remains valid.
    ///
    /// # Errors
    /// Returns INVALID_CONFIG with key, value and expectation.
    pub(crate) fn check_segment_bytes(
        &self,
        ConfigChange { before, after }: ConfigChange<'_>,
        least: u32,
    ) -> Result<(), ApiError> {
        let changed = text(before, SEGMENT_BYTES) != text(after, SEGMENT_BYTES);
        // An exact topic may keep its source's value; the minimum is then used instead.
        if self.exact || !changed || self.segment_bytes >= least {
            return Ok(());
        }
        let value = self.segment_bytes;
        Err(ApiError::config(format!(
            "topic config {SEGMENT_BYTES} must be at least {least}, because each segment has its own files, \
             value=`{value}`"
        )))
    }

    fn check_together(&self, values: &Values) -> Result<(), ApiError> {
        let codec = text(values, "compression.type");
        if !self.exact && codec != "producer" {
            return Err(ApiError::config(format!(
                "topic config compression.type must be producer on a normal topic, \
                 because batches are stored as received, value=`{codec}`"
            )));
        }
        if self.exact && self.exact_retention && values.contains_key(properties::SOURCE_TOPIC_ID) {
            return Err(retention_of_copy());
        }
        if self.exact && self.may_rewrite && self.compacts {
            return Err(ApiError::config(format!(
                "a copy with {}=allow cannot be compacted, because a module may give different records the same key; \
                 mirror it without compaction, {}=`true`",
                properties::REWRITE,
                properties::COMPACTION
            )));
        }
        Ok(())
    }
}

/// Checks the lengths of configs that a change makes longer. They are limited because every change
/// rewrites the whole catalogue and responses include the values.
///
/// # Errors
/// Returns INVALID_CONFIG with key, length and expectation.
pub(crate) fn check_lengths(ConfigChange { before, after }: ConfigChange<'_>) -> Result<(), ApiError> {
    let own = |values: &Values| {
        let own = values.iter().filter(|(name, _)| Property::find(name).is_some());
        own.map(|(name, value)| name.len().saturating_add(value.len())).fold(0, usize::saturating_add)
    };
    let is_long = |(name, value): &(&String, &String)| {
        value.len() > VALUE_BYTES_MAX && before.get(*name) != Some(*value) && Property::find(name).is_some()
    };
    if let Some((name, value)) = after.iter().find(is_long) {
        module_keys::check_length(name, value).map_err(ApiError::config)?;
    }
    let total = own(after);
    if total > TOTAL_BYTES_MAX && total > own(before) {
        return Err(ApiError::config(format!(
            "the configs of a topic must have at most {TOTAL_BYTES_MAX} bytes in total, length=`{total}`"
        )));
    }
    Ok(())
}

/// Returns the value of a numeric config.
pub(crate) fn number<T: std::str::FromStr>(values: &Values, name: &str) -> Result<T, ApiError> {
    let value = text(values, name);
    value
        .parse()
        .map_err(|_| ApiError::config(format!("topic config {name} must be a number, value=`{value}`")))
}

/// Returns the error for retention on a copy.
pub(crate) fn retention_of_copy() -> ApiError {
    ApiError::config(format!(
        "a copy loses its old records when its source does, so set the retention there, {}=`true`",
        properties::RETENTION
    ))
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn values(pairs: &[(&str, &str)]) -> Values {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn every_default_is_a_value_that_is_accepted() {
        for property in properties::PROPERTIES.iter().filter(|property| !property.default.is_empty()) {
            property.check(property.default).unwrap();
        }
        let config = TopicConfig::read(&Values::new()).unwrap();
        assert!(!config.exact && !config.compacted && !config.log_append_time);
        assert_eq!((config.max_message_bytes, config.min_insync), (1_048_588, 1));
        assert_eq!(config.module, properties::DEFAULT_MODULE);
    }

    #[test]
    fn a_bad_value_names_key_value_and_expectation() {
        let cases = [
            ("retention.ms", "soon", "at least -1"),
            ("cleanup.policy", "forget", "compact, delete"),
            ("min.insync.replicas", "0", "at least 1"),
            ("produce.at.offset", "yes", "true or false"),
            ("produce.at.offset.source.topic.id", "abc", "22 characters"),
            ("min.cleanable.dirty.ratio", "1.5", "0 to 1"),
        ];
        for (name, value, expectation) in cases {
            let error = TopicConfig::read(&values(&[(name, value)])).unwrap_err();
            assert_eq!(error.code.number(), 40);
            for part in [name, value, expectation] {
                assert!(error.text.contains(part), "{} lacks {part}", error.text);
            }
        }
        for name in ["nosuch", ".such", "no."] {
            let error = TopicConfig::read(&values(&[(name, "1")])).unwrap_err();
            assert_eq!(error.code.number(), 40);
            assert!(error.text.contains(&format!("`{name}`")), "{}", error.text);
        }
    }

    #[test]
    fn only_changed_properties_are_checked_for_length_and_segment_size() {
        const THROTTLED: &str = "leader.replication.throttled.replicas";
        let none = Values::new();
        let longest = "1".repeat(VALUE_BYTES_MAX);
        let long = values(&[(THROTTLED, &format!("{longest}1"))]);
        let error = check_lengths(ConfigChange { before: &none, after: &long }).unwrap_err();
        assert!(error.text.contains("at most 32767 bytes, length=`32768`"), "{}", error.text);
        assert_eq!(check_lengths(ConfigChange { before: &long, after: &long }), Ok(()));
        // Leading zeros count too.
        let numbers = properties::PROPERTIES.iter().filter(|property| property.type_name() == "long").take(4);
        let many: Values = numbers.map(|property| (property.name.to_owned(), longest.clone())).collect();
        assert!(
            check_lengths(ConfigChange { before: &none, after: &many })
                .unwrap_err()
                .text
                .contains("in total")
        );
        assert_eq!(check_lengths(ConfigChange { before: &many, after: &many }), Ok(()));

        let small = values(&[(SEGMENT_BYTES, "999")]);
        let config = TopicConfig::read(&small).unwrap();
        let error =
            config.check_segment_bytes(ConfigChange { before: &none, after: &small }, 1_000).unwrap_err();
        assert!(error.text.contains("at least 1000") && error.text.contains("`999`"), "{}", error.text);
        assert_eq!(config.check_segment_bytes(ConfigChange { before: &small, after: &small }, 1_000), Ok(()));
        assert_eq!(config.check_segment_bytes(ConfigChange { before: &none, after: &small }, 999), Ok(()));
        let copy = TopicConfig { exact: true, ..config };
        assert_eq!(copy.check_segment_bytes(ConfigChange { before: &none, after: &small }, 1_000), Ok(()));
    }

    #[test]
    fn recompression_is_refused_on_normal_topics_only() {
        let error = TopicConfig::read(&values(&[("compression.type", "zstd")])).unwrap_err();
        assert!(error.text.contains("compression.type"), "{}", error.text);
        let exact = values(&[("compression.type", "zstd"), (properties::EXACT, "true")]);
        assert!(TopicConfig::read(&exact).unwrap().exact);
    }

    #[test]
    fn policies_are_lists() {
        assert!(TopicConfig::read(&values(&[("cleanup.policy", "compact, delete")])).unwrap().compacted);
        let read = |policy| TopicConfig::read(&values(&[("cleanup.policy", policy)])).unwrap();
        assert_eq!((read("delete").compacted, read("delete").deletes), (false, true));
        assert_eq!((read("compact").compacted, read("compact").deletes), (true, false));
        assert!(read("compact, delete").deletes);
    }
}
