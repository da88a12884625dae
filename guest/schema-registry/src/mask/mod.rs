//! What masks mean, whatever the format of a record is. Nothing here asks the registry.
//!
//! `lineage` follows each field through all versions of a subject, and `suspects` finds the fields of one version that may hold
//! masked data. `selector` then says which values are masked, and `plan` compiles that for a format.

pub(crate) mod advice;
pub(crate) mod annotation;
mod fields;
pub(crate) mod keys;
pub(crate) mod lineage;
mod messages;
pub(crate) mod output;
pub(crate) mod plan;
mod position;
pub(crate) mod selector;
pub(crate) mod shape;
pub(crate) mod spots;
pub(crate) mod states;
pub(crate) mod suspects;
