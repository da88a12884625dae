//! Tests of the comparison of configs.

use super::*;

/// Returns configs, each with its override and its default.
fn settings(rows: &[(&str, Option<&str>, Option<&str>)]) -> TopicSettings {
    let mut configs = TopicSettings::default();
    configs
        .all
        .extend(rows.iter().map(|(name, own, default)| ((*name).to_owned(), Setting::new(*own, *default))));
    configs
}

/// Returns the changes and the names of the differences.
fn compared(
    source: (&TopicSettings, i16),
    copy: (&TopicSettings, i16),
    at: AtTarget<'_>,
) -> (String, Vec<String>) {
    let [source, copy] =
        [source, copy].map(|(configs, replicas)| Topic { configs, replicas: Some(replicas) });
    let found = compare(source, copy, at);
    (words(&found.changes), found.differences.into_iter().map(|item| item.name).collect())
}

const NOTHING: &BTreeMap<String, String> = &BTreeMap::new();
const STANDALONE: AtTarget<'_> = AtTarget { cluster: None, chosen: NOTHING, chosen_replicas: None };

#[test]
fn a_copy_follows_the_effective_values_whatever_their_origin() {
    let source = settings(&[
        // This is how Kafka reports log.retention.hours.
        ("retention.ms", None, Some("315360000000")),
        ("retention.bytes", None, Some("-1")),
        ("segment.ms", Some("604800000"), Some("604800000")),
        ("cleanup.policy", Some("delete,compact"), None),
        ("flush.ms", None, Some("5")),
        ("message.timestamp.difference.max.ms", None, Some("1000")),
        ("message.downconversion.enable", None, Some("true")),
        ("leader.replication.throttled.replicas", Some("*"), None),
        ("produce.at.offset", Some("true"), None),
    ]);
    let copy = settings(&[
        ("retention.ms", None, Some("604800000")),
        ("retention.bytes", Some("9"), Some("-1")),
        ("segment.ms", None, Some("604800000")),
        ("cleanup.policy", Some("compact, delete"), Some("delete")),
        ("flush.ms", None, Some("7")),
        ("message.timestamp.after.max.ms", None, Some("3600000")),
        ("message.timestamp.before.max.ms", Some("1000"), Some(UNLIMITED)),
        ("redact.mask.json", Some("$.card"), None),
    ]);
    let changes = "message.timestamp.after.max.ms=1000, retention.bytes removed, retention.ms=315360000000, segment.ms=604800000";
    assert_eq!(
        compared((&source, 1), (&copy, 1), STANDALONE),
        (changes.to_owned(), vec!["flush.ms".into(), "compaction".into()])
    );
}

#[test]
fn only_a_default_of_both_topics_is_pinned() {
    let retention = |own, default| settings(&[("retention.ms", own, Some(default))]);
    let change = ("retention.ms".to_owned(), Some("7".to_owned()));
    assert!(pins_default(&change, &retention(None, "7"), &retention(None, "7")));
    assert!(!pins_default(&change, &retention(None, "7"), &retention(None, "3")));
    assert!(!pins_default(&change, &retention(Some("7"), "7"), &retention(None, "7")));
}

#[test]
fn min_insync_replicas_follows_as_far_as_the_replicas_allow() {
    let min = |own, default| settings(&[(MIN_INSYNC, own, Some(default))]);
    let copy = min(None, "1");
    for (source, replicas, default, changes, differences) in [
        (min(None, "2"), 3, "1", "min.insync.replicas=2", 0),
        (min(Some("3"), "1"), 2, "1", "min.insync.replicas=2", 2),
        (min(Some("1"), "1"), 3, "2", "min.insync.replicas=1", 0),
        (min(None, "1"), 3, "2", "", 1),
        (min(None, "2"), 3, "2", "", 0),
    ] {
        let cluster = min(None, default);
        let found =
            compared((&source, 3), (&copy, replicas), AtTarget { cluster: Some(&cluster), ..STANDALONE });
        assert_eq!(
            (found.0.as_str(), found.1.len()),
            (changes, differences),
            "{source:?}, {replicas}, {default}"
        );
    }
    let alone = compared((&min(Some("2"), "1"), 3), (&copy, 1), STANDALONE);
    assert_eq!(alone, (String::new(), vec![MIN_INSYNC.to_owned(), REPLICATION_FACTOR.to_owned()]));
}

#[test]
fn a_chosen_property_is_kept_and_its_missing_effect_is_reported() {
    let source = settings(&[("retention.ms", Some("1"), None), ("segment.ms", Some("1"), None)]);
    let copy = settings(&[
        ("retention.ms", Some("1"), None),
        ("segment.ms", Some("1"), None),
        (COMPACTION, None, Some("false")),
    ]);
    let chosen = [("retention.ms", "1"), ("segment.ms", "1"), (COMPACTION, "true")];
    let chosen = chosen.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let found = compared((&source, 1), (&copy, 1), AtTarget { chosen: &chosen, ..STANDALONE });
    assert_eq!(found, (format!("{COMPACTION}=true"), vec!["retention.ms".to_owned()]));
}

#[test]
fn configs_get_the_names_and_values_that_the_target_has() {
    const YEARS: &str = "9223372036854";
    let one = |name, default| settings(&[(name, None, Some(default))]);
    let limits =
        |after, before| settings(&[(AFTER_MAX, Some(after), None), (BEFORE_MAX, None, Some(before))]);
    let old = one(DIFFERENCE_MAX, UNLIMITED);
    for (source, copy, changes, differences) in [
        (limits(UNLIMITED, UNLIMITED), old.clone(), "", 0),
        (limits("5", "5"), old.clone(), "message.timestamp.difference.max.ms=5", 0),
        (limits("5", UNLIMITED), old.clone(), "", 1),
        (one(DIFFERENCE_MAX, "5"), old, "message.timestamp.difference.max.ms=5", 0),
        (limits(UNLIMITED, UNLIMITED), one("retention.ms", "1"), "", 0),
        (one(BEFORE_MAX, UNLIMITED), one(BEFORE_MAX, YEARS), "", 0),
        (one(TOMBSTONES, "-1"), one(TOMBSTONES, "1"), "delete.retention.ms=9223372036854", 0),
        (one(TOMBSTONES, "-1"), one(TOMBSTONES, "-1"), "", 0),
    ] {
        let found = compared((&source, 1), (&copy, 1), STANDALONE);
        assert_eq!((found.0.as_str(), found.1.len()), (changes, differences), "{source:?}, {copy:?}");
    }
}
