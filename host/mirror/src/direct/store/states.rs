//! The state of each topic name, as the [register](verbatim_client::table::register) `TOPIC/stage/`. The proposals of lower steps are removed.
//!
//! Format 1 has the keys `TOPIC/claim` and `TOPIC/COPY-ID/promotion` instead. They count as step 0, and each change replaces
//! them by a value that its release refuses.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use verbatim_client::cluster::ClusterError;
use verbatim_client::table::register::{Proposal, proposal_key, step_of};

use super::{Store, Table, decode, encode, key, unreadable};
use crate::direct::records::{Claim, CopyState, HeldConfigs, Lowering, Promotion, Record as _, Stage};
use crate::mutant::Mutant;

const STAGE: &str = "stage";
const CLAIM: &str = "claim";
static SUPERSEDED: Bytes = Bytes::from_static(br#"{"version":2}"#);

impl Table {
    /// Applies the next record of the log.
    pub(super) fn insert(&mut self, key: String, value: Box<[u8]>) {
        if let Some((topic, step)) = proposal(&key) {
            self.propose(topic.to_owned(), Proposal { step, value: decode(&value).map(Arc::new) });
        }
        self.revision =
            self.revision.saturating_add((is_register(&key) || key.ends_with(Promotion::KIND)).into());
        self.values.insert(key, value);
    }

    /// Applies the records that follow in the log.
    pub(super) fn append(&mut self, later: Self) {
        self.values.extend(later.values);
        self.revision = self.revision.saturating_add(later.revision);
        later.states.into_iter().for_each(|(topic, state)| self.propose(topic, state));
    }

    fn propose(&mut self, topic: String, later: Proposal<Option<Arc<CopyState>>>) {
        let current = match self.states.remove(&topic) {
            Some(earlier) if !Mutant::OverwrittenPromotion.is_active() => earlier.against(later),
            _ => later,
        };
        self.states.insert(topic, current);
    }
}

impl Store {
    /// Returns the state of a name, whose claim may belong to a deleted topic.
    pub(crate) fn state(&self, topic: &str) -> Result<Arc<CopyState>, ClusterError> {
        let current = self.0.table.lock().states.get(topic).cloned();
        match current {
            Some(Proposal { step, value }) => {
                value.ok_or_else(|| unreadable(&format!("{topic}/{STAGE}/{step}")))
            }
            None => self.state_in_format_1(topic).map(Arc::new),
        }
    }

    fn state_in_format_1(&self, topic: &str) -> Result<CopyState, ClusterError> {
        let Some(claim) = self.value(&format!("{topic}/{CLAIM}"))? else {
            return Ok(CopyState::vacant(topic));
        };
        let stage = match self.get::<Promotion>(&claim, None)? {
            None => Stage::Copy,
            Some(Promotion { ends: None, .. }) => Stage::Sealed,
            Some(Promotion { ends: Some(ends), is_complete }) => Stage::Promoted {
                ends,
                configs: self.get(&claim, None)?.unwrap_or_default(),
                others: None,
                is_complete,
            },
        };
        Ok(CopyState { decisions: stage.ends().is_some().into(), claim, stage, ..CopyState::vacant(topic) })
    }

    /// Returns the stage of one copy, which is vacant once another has taken its name.
    pub(crate) fn stage(&self, copy: &Claim) -> Result<Stage, ClusterError> {
        let state = self.state(&copy.topic)?;
        Ok(if state.claim.copy_id == copy.copy_id { state.stage.clone() } else { Stage::Vacant })
    }

    /// Returns the configs that a copy has after its promotion.
    pub(crate) fn held_configs(&self, copy: &Claim) -> Result<HeldConfigs, ClusterError> {
        if let Stage::Promoted { configs, .. } = self.stage(copy)? {
            return Ok(configs);
        }
        let mut configs = self.get(copy, None)?.unwrap_or_default();
        self.get::<Lowering>(copy, None)?.into_iter().for_each(|lowering| lowering.hold_in(&mut configs));
        Ok(configs)
    }

    /// Returns all names that are or were claimed.
    pub(crate) fn claimed(&self) -> BTreeSet<String> {
        let table = self.0.table.lock();
        table.values.keys().filter_map(|key| key.strip_suffix("/claim")).map(str::to_owned).collect()
    }

    /// Proposes the successor of a state. Returns true if it is the current state afterwards. A new copy, or a vacant name,
    /// loses the records of earlier copies.
    ///
    /// After an error, the proposal may still win.
    pub(crate) async fn advance(&self, next: &CopyState) -> Result<bool, ClusterError> {
        let topic = &next.claim.topic;
        let previous = self.state(&next.claim.topic)?;
        if previous.step >= next.step && !Mutant::OverwrittenPromotion.is_active() {
            return Ok(*previous == *next);
        }
        // List the keys before the write, so that they cannot include the records of a later claim.
        let mut outdated = self.keys(&format!("{topic}/"));
        let own = format!("{topic}/{}/", next.claim.copy_id);
        let is_new = next.stage == Stage::Vacant || next.claim != previous.claim;
        let mut records = vec![(proposal_key(&format!("{topic}/{STAGE}/"), next.step), Some(encode(next)?))];
        records.push((format!("{topic}/{CLAIM}"), Some(SUPERSEDED.clone())));
        if next.stage != Stage::Vacant {
            records.push((key::<Promotion>(&next.claim, None), Some(SUPERSEDED.clone())));
        }
        outdated.retain(|key| match proposal(key) {
            Some((_, step)) => step < next.step,
            None => is_new && !is_register(key) && (next.stage == Stage::Vacant || !key.starts_with(&own)),
        });
        if !is_new {
            // Any proposal of this step supersedes the earlier steps.
            records.extend(outdated.drain(..).map(|key| (key, None)));
        }
        self.write(records).await?;
        let has_won = *self.state(topic)? == *next;
        if has_won && !outdated.is_empty() {
            // If this fails, the next change removes them.
            let _ = self.write(outdated.into_iter().map(|key| (key, None)).collect()).await;
        }
        Ok(has_won)
    }
}

/// Returns the topic and the step in the key of a proposal.
fn proposal(key: &str) -> Option<(&str, u64)> {
    let (topic, rest) = key.split_once('/')?;
    Some((topic, step_of("/", rest.strip_prefix(STAGE)?)?))
}

fn is_register(key: &str) -> bool {
    matches!(key.split('/').nth(1), Some(STAGE | CLAIM))
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn the_first_proposal_of_the_highest_step_is_current_however_the_log_is_read() {
        let sealed = CopyState::vacant("a").then(Stage::Copy).then(Stage::Sealed);
        let log = [sealed.clone(), sealed.then(Stage::Aborted), sealed.then(Stage::Copy), sealed.clone()];
        for split in 0..=log.len() {
            let mut tables = [Table::default(), Table::default()];
            for (place, state) in log.iter().enumerate() {
                let key = format!("a/{STAGE}/{}/{place}", state.step);
                tables
                    .get_mut(usize::from(place >= split))
                    .unwrap()
                    .insert(key, encode(state).unwrap().as_ref().into());
            }
            let [mut table, later] = tables;
            table.append(later);
            let current = table.states.remove("a").unwrap().value.unwrap();
            assert_eq!((current.step, current.decisions, &current.stage), (3, 1, &Stage::Aborted));
        }
    }
}
