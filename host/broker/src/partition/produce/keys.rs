//! Ensures that an accepted request is stored only if the module supports all module keys of the topic.
//!
//! A key may contain a masking rule. After a forced swap, an automatic rollback, or a start with other
//! modules, another module or version may be active. Its verdicts are then not applied, because data that
//! must be masked could be stored in plain text. The check follows the verdict, because only then is it
//! certain which module judged.

use verbatim_engine::{Judge, Stamp};

use crate::catalogue::{Topic, module_keys};
use crate::errors::ApiError;
use crate::partition::{Judges, LocalPartition};

/// Returns an error if the judge does not support the topic's module keys. The result is cached until the
/// topic or the module changes.
pub(super) fn unread(
    partition: &mut LocalPartition,
    judges: &dyn Judges,
    judge: &dyn Judge<LocalPartition>,
    stamp: Option<Stamp>,
) -> Option<ApiError> {
    if partition.are_keys_read_by(stamp) {
        return None;
    }
    let Some(reason) = objection(partition.topic(), judges, judge) else {
        partition.set_keys_read_by(stamp);
        return None;
    };
    let topic = &partition.topic().name;
    let described = judge.describe();
    Some(ApiError::storage(format!(
        "writes are refused although the module {} {} accepts them: {reason}; delete the key, or replace the module by one that supports it, \
         topic=`{topic}`, partition=`{}`",
        described.name,
        described.version,
        partition.policy().partition
    )))
}

/// Returns the reason why the module does not support the topic's keys.
fn objection(topic: &Topic, judges: &dyn Judges, judge: &dyn Judge<LocalPartition>) -> Option<String> {
    let names = judges.names();
    let described = &judge.describe().name;
    if let Some(key) = topic.unsupported_keys(&names, described).next() {
        return Some(format!("the module does not support the topic's key {key}"));
    }
    let taken = judge.check_configuration(&module_keys::read(&topic.values, &names, described));
    taken.err().map(|error| format!("the module refuses the topic's keys: {error}"))
}
