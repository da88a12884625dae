//! The observable state of a running mirror. Tasks write it, and nothing here sends a request.

mod events;
mod handle;
mod problems;
mod registry;
mod sizes;

pub(super) use handle::{Amount, Silence, StatusHandle};
pub(super) use problems::Problems;
pub(super) use registry::{NoteKind, StatusRegistry};
pub(super) use sizes::Sizes;
