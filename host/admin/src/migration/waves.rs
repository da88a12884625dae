//! The further steps of a live migration that moves only some applications.

pub(super) mod offsets;
pub(super) mod part;
pub(super) mod readers;
pub(super) mod returned;
pub(super) mod security;
