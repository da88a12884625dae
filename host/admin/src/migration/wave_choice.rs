//! The wave that the operator names. Makes no request.

use std::collections::BTreeSet;

use verbatim_switch::Choice;

/// The part of the applications that a live migration moves, or returns.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum WaveChoice {
    /// A wave of the plan, counted from 1. On the way back, all later ones return too.
    Number(usize),
    /// These applications with their groups and the topics that they write, and these topics and groups.
    Named(Vec<WaveMember>),
}

/// An application, a topic or a group of a wave.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum WaveMember {
    /// An application that the gateways have seen. Any other name is refused, because it may be misspelt.
    Seen(String),
    /// Any application, such as a job that runs only once a month.
    Application(String),
    /// A topic, such as one that is written too rarely for the gateways to know its writer.
    Topic(String),
    /// A consumer group.
    Group(String),
}

impl WaveChoice {
    pub(super) fn for_switch(&self) -> Choice {
        let members = match self {
            Self::Number(number) => return Choice::Number(*number),
            Self::Named(members) => members,
        };
        let mut applications = BTreeSet::new();
        let mut topics = BTreeSet::new();
        let mut groups = BTreeSet::new();
        for member in members {
            match member {
                WaveMember::Seen(name) | WaveMember::Application(name) => applications.insert(name.clone()),
                WaveMember::Topic(name) => topics.insert(name.clone()),
                WaveMember::Group(name) => groups.insert(name.clone()),
            };
        }
        Choice::Named { applications, topics, groups }
    }

    pub(super) fn expects_to_have_seen(&self, application: &str) -> bool {
        matches!(self, Self::Named(members) if members.contains(&WaveMember::Seen(application.to_owned())))
    }
}
