//! Selects the items that a dry run describes in its notes.

use crate::inventory::{ALL, Item, Kind, Note, State};

pub(super) fn of_settings_and_groups(of_topics: &[Item], of_groups: &[Item]) -> Vec<String> {
    let is_notable = |item: &&Item| !matches!(item.state, State::Copied | State::Planned | State::Paused);
    let different =
        of_topics.iter().filter(|item| item.kind == Kind::Setting && item.state != State::Unknown);
    described(different.chain(of_groups).filter(is_notable))
}

/// Returns true for a notable item of the security settings that no change describes. Those of changes have their own text.
pub(super) fn is_unlisted(item: &Item) -> bool {
    item.state == State::Excluded || item.name == ALL || item.state == State::Different && item.text.is_none()
}

pub(super) fn described<'a>(items: impl Iterator<Item = &'a Item>) -> Vec<String> {
    Note::all(items).iter().map(ToString::to_string).collect()
}
