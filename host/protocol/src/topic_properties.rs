//! The names of the topic configs that Apache Kafka does not have.

/// The prefix of all these configs.
pub const PREFIX: &str = "produce.";
/// Makes a topic exact.
pub const EXACT: &str = "produce.at.offset";
/// Allows or forbids truncation of an exact topic.
pub const REWIND: &str = "produce.at.offset.rewind";
/// Contains the [words](crate::promotion) for what a promotion may accept.
pub const PROMOTION: &str = "produce.at.offset.promotion";
/// Enables record validation on an exact topic.
pub const VALIDATION: &str = "produce.at.offset.validation";
/// Allows modules to rewrite records.
pub const REWRITE: &str = "produce.at.offset.rewrite";
/// Contains the id of the source topic.
pub const SOURCE_TOPIC_ID: &str = "produce.at.offset.source.topic.id";
/// Contains the mirror's last report on differences between a copy and its source, as JSON.
pub const REPORT: &str = "produce.at.offset.report";
/// Enables the compaction of a copy.
pub const COMPACTION: &str = "produce.at.offset.compaction";
/// Selects the topic's module.
pub const MODULE: &str = "produce.module";
/// The module of topics without [`MODULE`].
pub const DEFAULT_MODULE: &str = "exact-mirroring";
/// Lists the rules that judge the topic's records.
pub const RULES: &str = "produce.rules";

/// Returns the names in a value of [`RULES`].
pub fn rules(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|name| !name.is_empty())
}
