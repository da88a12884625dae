//! What the configs of a topic say about its modules. Makes no request.

pub(crate) mod keys;
pub(crate) mod protections;

use std::collections::BTreeMap;

/// The configs of a topic by their keys.
pub type Properties = BTreeMap<String, String>;
