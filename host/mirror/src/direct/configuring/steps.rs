//! Orders the changes of configs, and explains those that a target does not make.

use verbatim_client::cluster::TopicSettings;

use crate::configs::{Change, is_same, words};
use crate::direct::held::{CLEANUP_POLICY, RETENTION};
use crate::requests::Denied;

/// Changes in an order in which retention never applies to a topic that is only meant to be compacted.
#[derive(Debug)]
pub(super) struct Steps {
    pub(super) first: Vec<Change>,
    pub(super) second: Vec<Change>,
    /// The configs of the first step without which the second one could delete records.
    needed: &'static [&'static str],
}

impl Steps {
    pub(super) fn of(changes: Vec<Change>, real: &TopicSettings) -> Self {
        let deletes = |policy: Option<&str>| policy.is_none_or(|policy| policy.contains("delete"));
        let present = real.value(CLEANUP_POLICY);
        let default = real.all.get(CLEANUP_POLICY).and_then(|one| one.default.as_deref());
        let wanted = changes.iter().find(|(name, _)| name == CLEANUP_POLICY);
        let wanted = wanted.map_or(present, |(_, value)| value.as_deref().or(default));
        let (needed, later): (&[&str], &[&str]) = match (deletes(present), deletes(wanted)) {
            (false, true) => (&RETENTION, &[CLEANUP_POLICY]),
            (true, false) => (&[CLEANUP_POLICY], &RETENTION),
            _ => (&[], &[]),
        };
        let (second, first) = changes.into_iter().partition(|(name, _)| later.contains(&name.as_str()));
        Self { first, second, needed }
    }

    /// Returns the config because of which the second step must not follow.
    pub(super) fn obstacle(&self, unmet: &[UnappliedChange]) -> Option<&'static str> {
        self.needed
            .iter()
            .copied()
            .find(|name| unmet.iter().any(|one| one.change.0 == *name && !one.is_same_value()))
    }
}

/// Returns those of these changes that need no other one before them.
pub(crate) fn first_step(changes: Vec<Change>, real: &TopicSettings) -> Vec<Change> {
    Steps::of(changes, real).first
}

/// Returns a change after which a target may accept this one. Confluent Cloud has no step from `delete` to both policies.
pub(super) fn detour((name, value): &Change, real: &TopicSettings) -> Option<Change> {
    let is_both = name == CLEANUP_POLICY && is_same(value.as_deref()?, "compact,delete");
    (is_both && real.value(name) == Some("delete")).then(|| (name.clone(), Some("compact".to_owned())))
}

pub(super) fn is_shown((name, value): &Change, real: &TopicSettings) -> bool {
    match (value, real.all.get(name).filter(|one| one.is_override)) {
        (Some(value), Some(own)) => own.value.as_deref().is_none_or(|own| is_same(own, value)),
        (value, own) => value.is_none() && own.is_none(),
    }
}

/// A change that a topic has not got.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UnappliedChange {
    pub(crate) change: Change,
    pub(crate) cause: Cause,
    /// The value that the topic has instead.
    pub(crate) shown: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Cause {
    Refused(Denied),
    /// The target has accepted the change, but not stored it.
    NotStored,
    /// It was not sent, because the change of this config has failed.
    Needs(&'static str),
}

impl UnappliedChange {
    pub(crate) fn new(change: &Change, cause: Cause, real: &TopicSettings) -> Self {
        Self { change: change.clone(), cause, shown: real.value(&change.0).map(str::to_owned) }
    }

    /// Applies the result of a scratch topic to an existing copy, which keeps this final value.
    pub(crate) fn keeping(self, value: Option<&str>) -> Self {
        let cause = Cause::Refused(Denied::Unsupported(self.reason()));
        Self { cause, shown: value.map(str::to_owned), ..self }
    }

    /// Returns true if the topic has the value as its default.
    pub(crate) fn is_same_value(&self) -> bool {
        self.change.1.as_ref().zip(self.shown.as_ref()).is_some_and(|(wanted, shown)| is_same(wanted, shown))
    }

    pub(crate) fn reason(&self) -> String {
        match (&self.cause, &self.shown) {
            (Cause::Refused(denied), _) => denied.to_string(),
            (Cause::NotStored, Some(shown)) => format!("it reports {shown} instead"),
            (Cause::NotStored, None) => "it has no such config".to_owned(),
            (Cause::Needs(name), _) => format!("{name} must change first"),
        }
    }

    /// Returns the remedy for a final config.
    pub(crate) fn remedy(&self) -> String {
        let (name, wanted) = &self.change;
        match self.shown.as_ref().or(wanted.as_ref()) {
            // Another policy would remove records that the source keeps.
            Some(value) if name != CLEANUP_POLICY => {
                let effect = match name.as_str() {
                    "max.message.bytes" => "; larger batches are then refused",
                    name if RETENTION.contains(&name) => "; the target then deletes records by that value",
                    _ => "",
                };
                let closer = if self.cause == Cause::NotStored {
                    ""
                } else {
                    ", or for a new copy with a closer value that the target allows"
                };
                format!(
                    "change it at the cluster that is copied or, except for --back and standbys, accept this for all selected topics \
                     with --target-config {name}={value}{closer}{effect}"
                )
            }
            _ => "let the target allow this, or leave the topic out with --exclude".to_owned(),
        }
    }

    /// Returns the reason, with the remedy if a copy is incomplete without this final config.
    pub(crate) fn explained(&self) -> String {
        match crate::configs::is_essential(&self.change.0) {
            true => format!("{}; {}", self.reason(), self.remedy()),
            false => self.reason(),
        }
    }
}

impl std::fmt::Display for UnappliedChange {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let change = &self.change;
        let reason = self.reason();
        match change.1 {
            Some(_) => {
                write!(out, "the target does not store {} ({reason})", words(std::slice::from_ref(change)))
            }
            None => write!(out, "the target does not reset {} ({reason})", change.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use verbatim_client::cluster::Setting;

    use super::*;

    #[test]
    fn retention_never_applies_to_a_compacted_topic() {
        let order = |from: &str, to: &str| {
            let mut real = TopicSettings::default();
            real.all.insert(CLEANUP_POLICY.to_owned(), Setting::new(Some(from), Some("delete")));
            let changes = [(CLEANUP_POLICY, to), ("retention.ms", "5")];
            let steps = Steps::of(
                changes.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))).into(),
                &real,
            );
            let unmet = Vec::from_iter(
                steps.first.iter().map(|change| UnappliedChange::new(change, Cause::NotStored, &real)),
            );
            assert_eq!(steps.obstacle(&[]), None);
            (words(&steps.second), steps.obstacle(&unmet))
        };
        assert_eq!(order("compact", "delete"), ("cleanup.policy=delete".to_owned(), Some("retention.ms")));
        assert_eq!(order("delete", "compact"), ("retention.ms=5".to_owned(), Some(CLEANUP_POLICY)));
        assert_eq!(order("delete", "compact,delete"), (String::new(), None));
    }
}
