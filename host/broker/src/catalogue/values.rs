//! The configs that are set for a topic itself.

use super::properties::Property;
use std::collections::BTreeMap;

/// A topic's own configs before and after a change. A new topic has none before.
#[derive(Clone, Copy)]
pub(crate) struct ConfigChange<'a> {
    pub(crate) before: &'a Values,
    pub(crate) after: &'a Values,
}

/// A topic's own configs and module keys by name, as given. Missing configs have their default.
pub(crate) type Values = BTreeMap<String, String>;

/// Returns the value of a config, or its default if the topic does not set it.
#[must_use]
pub(crate) fn text<'a>(values: &'a Values, name: &str) -> &'a str {
    let default = || Property::find(name).map_or("", |property| property.default);
    values.get(name).map_or_else(default, |value| value.trim())
}
