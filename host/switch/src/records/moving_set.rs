//! What one switch moves. Makes no request.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::records::usage::Resource;

/// One of the two clusters between waves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Location {
    /// The cluster with the route.
    Home,
    Away,
}

/// The era and cluster of a topic, group or transactional id. The default is for names that no wave has moved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Owner {
    /// The era of the name's moved set.
    pub(crate) era: Option<u16>,
    pub(crate) is_away: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum MovingSet {
    Wave(Share),
    /// Everything but this share. It includes all that no gateway has seen yet, so the route moves with it.
    Rest(Share),
    /// An empty `AllBut` moves everything. Otherwise these two name the applications in an attempt of release 0.5.0,
    /// which can only be ended.
    AllBut(BTreeSet<String>),
    Only(BTreeSet<String>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Share {
    pub(crate) is_return: bool,
    /// The share includes all names of these eras.
    pub(crate) eras: BTreeSet<u16>,
    /// Each includes its transactional ids, which are too many and change too often to be listed.
    pub(crate) applications: BTreeSet<String>,
    pub(crate) topics: BTreeSet<String>,
    pub(crate) groups: BTreeSet<String>,
}

impl Location {
    #[must_use]
    pub const fn other(self) -> Self {
        match self {
            Self::Home => Self::Away,
            Self::Away => Self::Home,
        }
    }
}

impl Owner {
    pub(crate) const fn location(self) -> Location {
        if self.is_away { Location::Away } else { Location::Home }
    }
}

impl Default for MovingSet {
    fn default() -> Self {
        Self::AllBut(BTreeSet::new())
    }
}

impl MovingSet {
    pub(crate) fn has(&self, application: &str) -> bool {
        match self {
            Self::Wave(Share { applications, .. }) | Self::Only(applications) => {
                applications.contains(application)
            }
            Self::Rest(Share { applications, .. }) | Self::AllBut(applications) => {
                !applications.contains(application)
            }
        }
    }

    /// Returns true if a name with this owner moves. `is_user` tells whether an application has used it as a transactional id.
    pub(crate) fn takes(
        &self,
        (resource, name): (Resource, &str),
        owner: Owner,
        is_user: impl Fn(&str) -> bool,
    ) -> bool {
        let is_named = |share: &Share| match resource {
            Resource::Topic => share.topics.contains(name),
            Resource::Group => share.groups.contains(name),
            _ => share.applications.iter().any(|application| is_user(application)),
        };
        let has_era = |share: &Share| owner.era.is_some_and(|era| share.eras.contains(&era));
        match self {
            Self::Wave(share) => owner.is_away == share.is_return && (has_era(share) || is_named(share)),
            Self::Rest(share) => {
                !(has_era(share) || share.is_return && owner.era.is_none() && is_named(share))
            }
            Self::AllBut(_) | Self::Only(_) => true,
        }
    }

    pub(crate) const fn is_return(&self) -> bool {
        matches!(self, Self::Wave(share) | Self::Rest(share) if share.is_return)
    }

    pub(crate) const fn moves_route(&self) -> bool {
        matches!(self, Self::Rest(_) | Self::AllBut(_))
    }

    pub(crate) fn is_everyone(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) const fn is_by_owner(&self) -> bool {
        matches!(self, Self::Wave(_) | Self::Rest(_))
    }

    /// Returns true if some clients keep running while the route changes its cluster.
    pub(crate) const fn moves_route_past_others(&self) -> bool {
        matches!(self, Self::Rest(_))
    }
}

/// Names what moves, for the logs.
impl fmt::Display for MovingSet {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Wave(Share { applications, topics, groups, eras, .. }) => {
                write!(out, "applications {applications:?}, ")?;
                if !eras.is_empty() {
                    write!(out, "all that the switches {eras:?} have moved, and further ")?;
                }
                write!(out, "topics {topics:?}, groups {groups:?}")
            }
            Self::Only(applications) => write!(out, "applications {applications:?}"),
            Self::Rest(Share { applications, .. }) | Self::AllBut(applications)
                if !applications.is_empty() =>
            {
                write!(out, "all but the applications {applications:?}")
            }
            Self::Rest(_) => out.write_str("the rest"),
            Self::AllBut(_) => out.write_str("all"),
        }
    }
}

impl Share {
    pub(crate) fn is_empty(&self) -> bool {
        self.eras.is_empty() && self.applications.is_empty() && self.names().next().is_none()
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = (Resource, &str)> {
        let topics = self.topics.iter().map(|name| (Resource::Topic, name.as_str()));
        topics.chain(self.groups.iter().map(|name| (Resource::Group, name.as_str())))
    }
}
