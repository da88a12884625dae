//! Translates configs between the versions and implementations of Kafka.

use std::collections::BTreeMap;

use verbatim_client::cluster::{Setting, TopicSettings};

pub(crate) const AFTER_MAX: &str = "message.timestamp.after.max.ms";
pub(crate) const BEFORE_MAX: &str = "message.timestamp.before.max.ms";
/// The config that stands for both limits of timestamps before Kafka 4. Before 3.6, it is the only one.
pub(crate) const DIFFERENCE_MAX: &str = "message.timestamp.difference.max.ms";
pub(crate) const TOMBSTONES: &str = "delete.retention.ms";
pub(crate) const UNLIMITED: &str = "9223372036854775807";
/// Redpanda's longest duration, 292 years. Kafka can add it to the present time without an overflow.
const ENDLESS: &str = "9223372036854";

type Settings = BTreeMap<String, Setting>;

pub(super) fn is_unlimited(value: &str) -> bool {
    [UNLIMITED, ENDLESS].contains(&value)
}

/// Gives configs the names and values of today's Kafka.
pub(super) fn to_current(all: &mut Settings) {
    if let Some(both) = all.remove(DIFFERENCE_MAX) {
        for name in [AFTER_MAX, BEFORE_MAX] {
            let own = all.entry(name.to_owned()).or_insert_with(|| both.clone());
            if own.value.as_deref() == Some(UNLIMITED) && both.value != own.value {
                own.clone_from(&both);
            }
        }
    }
    replace(all, TOMBSTONES, "-1", ENDLESS);
}

/// Gives those of today's Kafka the names and values of a target. Returns a limit that becomes wider, with both its values.
pub(super) fn to_target(all: &mut Settings, target: &TopicSettings) -> Option<(&'static str, i64, i64)> {
    let has_negative =
        |one: &Setting| [&one.value, &one.default].iter().any(|one| one.as_deref() == Some("-1"));
    if target.all.get(TOMBSTONES).is_some_and(has_negative) {
        replace(all, TOMBSTONES, ENDLESS, "-1");
    }
    let lacks = |name: &str| !target.all.is_empty() && !target.all.contains_key(name);
    let widened = if lacks(AFTER_MAX) && !lacks(DIFFERENCE_MAX) { merge_limits(all) } else { None };
    for name in [AFTER_MAX, BEFORE_MAX, "max.compaction.lag.ms"] {
        // A target without the config has no such limit either.
        if lacks(name) && all.get(name).and_then(|one| one.value.as_deref()).is_some_and(is_unlimited) {
            all.remove(name);
        }
    }
    widened
}

/// Replaces both limits of timestamps by the wider one, so that the target refuses no record which the source accepts.
fn merge_limits(all: &mut Settings) -> Option<(&'static str, i64, i64)> {
    let limit = |name: &'static str| Some((all.get(name)?.value.as_ref()?.parse::<i64>().ok()?, name));
    let after = limit(AFTER_MAX)?;
    let before = limit(BEFORE_MAX)?;
    let (narrow, name) = after.min(before);
    let (wide, _) = after.max(before);
    all.retain(|name, _| name != AFTER_MAX && name != BEFORE_MAX);
    all.insert(DIFFERENCE_MAX.to_owned(), Setting::new(None, Some(&wide.to_string())));
    (narrow < wide).then_some((name, narrow, wide))
}

fn replace(all: &mut Settings, name: &str, old: &str, new: &str) {
    if let Some(one) = all.get_mut(name).filter(|one| one.value.as_deref() == Some(old)) {
        one.value = Some(new.to_owned());
    }
}
