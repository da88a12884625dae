//! Everything that changes the destination, except for groups and security settings.

mod admin;
mod creation;
mod keeper;
mod writers;

pub(super) use admin::Admin;
pub(super) use creation::{Missing, fitting};
pub(super) use keeper::{Copies, Keeper, count, is_promoted};
pub(super) use writers::Writers;
