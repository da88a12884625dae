//! Switches the gateways of a cluster, with their running clients, to its direct copy. This crate is a part of the command `verbatim`,
//! and no library for other programs.
//!
//! The command and the gateways never talk to each other. They share a [`Route`] in each cluster, which changes only by compare-and-set.
//! The time between two switches is an [`Era`].
//!
//! - [`CutOver`] is the command's part. It stops the clients, and writes the [`Handover`] that they need at the other cluster.
//! - [`Participant`] is a gateway's part. It opens and closes the [`Gate`], moves the groups, and acts for a command that has died.
//! - [`FailOver`] takes the place of a switch if one of the clusters is lost.
//! - [`Waves`] orders the applications by what the gateways have seen them read and write. A [`Movement`] switches only some
//!   topics, groups and transactional ids. A gateway then serves several [`Eras`], which tell it the owner of each name.
//!
//! The rules are in the same topic as the route, so this crate also has the only reader of that topic, and the only lease of a gateway.
#![expect(missing_docs, reason = "only the crates of this workspace use it")]

mod applications;
mod assessing;
mod cluster;
mod command;
mod gateway;
mod ignored;
pub mod mutant;
mod records;
mod test_hooks;
mod timings;
mod verdicts;

pub use applications::Client;
pub use applications::streams_group;
pub use cluster::coordinators::KeyType;
pub use cluster::link::ClusterLink;
pub use cluster::store::Entry;
pub use cluster::stored::settings::Settings;
pub use cluster::versions::Shortcoming;
pub use command::cut_over::{CutOver, Findings, Tried, WaveRequest};
pub use command::ending::{Ending, Fate, Fates};
pub use command::fail_over::{Assurances, FailOver, FailedOver, Losses};
pub use command::mirrors::respect_waves;
pub use command::movement::{Choice, Movement};
pub use command::remedy::{Remediable, Remedy};
pub use command::survey::Scope;
pub use command::waves::{Application, Wave, Waves};
pub use command::way_back::Extent;
pub use gateway::directory::Directory;
pub use gateway::ends::Ends;
pub use gateway::era::{Era, Settled};
pub use gateway::eras::Eras;
pub use gateway::gate::{Effect, Gate, Pass, Subject, only_while};
pub use gateway::groups::{Instruction, MovedGroup, REJOINED_WITHIN, Resuming};
pub use gateway::participant::{
    Applied, ApplyRules, Holds, Login, Participant, Presence, Refusal, TaskErrors,
};
pub use gateway::producer_ids;
pub use gateway::spares::{Spares, Wish};
pub use gateway::stayed::Stayed;
pub use gateway::transactors::PRODUCER_FENCED;
pub use gateway::usage::Usage;
pub use ignored::Ignored;
pub use records::accesses::Operation;
pub use records::demands::{Demand, Need};
pub use records::failures::{Failure, FailureCause, FailureReport, OpenRequest};
pub use records::handover::{Handover, Identity, Leader, Member, NextSequence, Transactor};
pub use records::moving_set::Location;
pub use records::report::{Aliases, Peer};
pub use records::route::{Route, Stage, Summary};
pub use records::usage::{Membership, Resource};
pub use test_hooks::{ignores_suspensions, pause_point};
pub use timings::timings;
pub use verdicts::{
    Assessment, Concern, MEMBER_EPOCHS_FROM, Verdict, api_name, complete_from, is_librdkafka, learns_again,
};

/// Names the first of these topics, groups or gateways.
fn named(names: impl IntoIterator<Item = impl AsRef<str>>) -> Option<String> {
    let names = Vec::from_iter(names);
    (!names.is_empty()).then(|| verbatim_protocol::names::first_of(&names, names.len()))
}

/// Names all of them, for a list on which the operator must act.
fn listed(names: impl IntoIterator<Item = impl AsRef<str>>) -> Option<String> {
    Some(verbatim_protocol::names::all_of(names)).filter(|all| !all.is_empty())
}
