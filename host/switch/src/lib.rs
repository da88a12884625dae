//! Switches the gateways of a cluster, with their running clients, to its direct copy. This crate is a part of the command `verbatim`,
//! and no library for other programs.
//!
//! The command and the gateways never talk to each other. They share a [`Route`] in each cluster, which changes only by compare-and-set.
//! The time between two switches is an [`Era`].
//!
//! - [`CutOver`] is the command's part. It stops the clients, and writes the [`Handover`] that they need at the other cluster.
//! - [`Participant`] is a gateway's part. It opens and closes the [`Gate`], moves the groups, and acts for a command that has died.
//! - [`FailOver`] takes the place of a switch if one of the clusters is lost.
//! - [`Waves`] orders the applications by what the gateways have seen them read and write. A [`Movement`] switches only some of them.
//!   A gateway then serves several [`Eras`], and its [`Split`] keeps each topic writable in one cluster.
//!
//! The rules are in the same topic as the route, so this crate also has the only reader of that topic, and the only lease of a gateway.
#![expect(missing_docs, reason = "only the crates of this workspace use it")]

mod accesses;
mod applications;
mod coordinators;
mod cut_over;
mod ends;
mod era;
mod eras;
mod fail_over;
mod gate;
mod groups;
mod handover;
mod identities;
mod last_report;
mod leaving;
mod loss;
mod movement;
pub mod mutant;
mod participant;
mod party;
mod passwords;
mod permissions;
mod placement;
pub mod producer_ids;
mod report;
mod route;
mod settings;
mod settlement;
mod site;
mod split;
mod standby;
mod stayed;
mod store;
mod successors;
mod supply;
mod survey;
mod test_hooks;
mod timings;
mod transactors;
mod usage;
mod versions;
mod waves;

pub use accesses::Operation;
pub use applications::Client;
pub use applications::streams_group;
pub use coordinators::KeyType;
pub use cut_over::{CutOver, Findings, Wish};
pub use ends::Ends;
pub use era::{Era, Settled};
pub use eras::Eras;
pub use fail_over::{Assurances, FailOver, FailedOver, Losses};
pub use gate::{Effect, Gate, Pass, only_while};
pub use groups::{Instruction, MovedGroup, REJOINED_WITHIN, Resuming};
pub use handover::{Handover, Identity, Leader, Member, NextSequence, Transactor};
pub use movement::{Choice, Movement};
pub use participant::{Applied, ApplyRules, Holds, Login, Participant, Presence, Troubles};
pub use report::Peer;
pub use route::{Route, Stage, Summary};
pub use settings::Settings;
pub use site::Site;
pub use split::Split;
pub use stayed::Stayed;
pub use store::Entry;
pub use supply::Supply;
pub use survey::Scope;
pub use test_hooks::pause_point;
pub use timings::timings;
pub use transactors::PRODUCER_FENCED;
pub use usage::{Membership, Resource, Usage};
pub use versions::Shortcoming;
pub use waves::{Application, Wave, Waves};

fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// Names the first of these topics, groups or gateways.
fn named(names: impl IntoIterator<Item = impl AsRef<str>>) -> Option<String> {
    let names = Vec::from_iter(names);
    (!names.is_empty()).then(|| verbatim_protocol::names::first_of(&names, names.len()))
}

/// Names all of them, for a list on which the operator must act.
fn listed(names: impl IntoIterator<Item = impl AsRef<str>>) -> Option<String> {
    Some(verbatim_protocol::names::all_of(names)).filter(|all| !all.is_empty())
}
