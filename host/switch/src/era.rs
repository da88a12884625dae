//! The time between two switches.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use tokio::time::Instant;

use crate::groups::{MovedGroup, Settled};
use crate::handover::Handover;
use crate::route::Route;
use crate::site::Site;
use crate::usage::Usage;

pub(crate) const ERAS: &str = "switch/era/";

#[derive(Debug)]
pub struct Era {
    pub number: u16,
    pub site: Arc<Site>,
    /// It is empty before the first switch.
    pub handover: Handover,
    /// The cluster's id for each topic id that clients know.
    pub topic_ids: BTreeMap<u128, u128>,
    pub usage: Usage,
    /// The time at which this process has learned of the era, and of the result of each group.
    pub(crate) begun: Instant,
    settled: Vec<OnceLock<(Settled, Instant)>>,
}

impl Era {
    pub(crate) fn new(site: &Arc<Site>, number: u16, handover: Handover) -> Self {
        Self {
            number,
            site: Arc::clone(site),
            topic_ids: handover.topic_ids.iter().map(|(real, known)| (*known, *real)).collect(),
            usage: Usage::new(Arc::clone(site)),
            begun: Instant::now(),
            settled: vec![OnceLock::new(); handover.groups.len()],
            handover,
        }
    }

    pub(crate) fn of(site: &Arc<Site>, route: &Route) -> anyhow::Result<Self> {
        let handover = route
            .arrival
            .as_ref()
            .map(|arrival| Handover::read(&site.store, &arrival.handover))
            .transpose()?;
        Ok(Self::new(site, route.era, handover.unwrap_or_default()))
    }

    /// Returns a group that had members at the switch.
    pub fn group(&self, id: &str) -> Option<MovedGroup<'_>> {
        self.group_at(self.handover.groups.binary_search_by(|group| group.id.as_str().cmp(id)).ok()?)
    }

    fn group_at(&self, index: usize) -> Option<MovedGroup<'_>> {
        Some(MovedGroup {
            era: self,
            index,
            group: self.handover.groups.get(index)?,
            result: self.settled.get(index)?,
        })
    }

    pub(crate) fn groups(&self) -> Vec<MovedGroup<'_>> {
        (0..self.settled.len()).filter_map(|index| self.group_at(index)).collect()
    }

    /// Returns the groups that the cluster does not coordinate yet.
    pub(crate) fn unsettled(&self) -> Vec<MovedGroup<'_>> {
        self.groups().into_iter().filter(|group| group.settled().is_none()).collect()
    }
}
