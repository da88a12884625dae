//! Tells a module that stops a topic from one that refuses an invalid record now and then.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use verbatim_contract::{Policy, Reason};
use verbatim_engine::Stamp;

use crate::catalogue::Topic;
use crate::catalogue::properties::DEFAULT_MODULE;

/// The number of refusals without a stored record between them that is a problem.
const IN_A_ROW: usize = 10;
/// The time for which it is reported after the last refusal.
const LASTS: Duration = Duration::from_secs(10 * 60);

const POLICY_VIOLATION: u16 = 44;
const STORAGE_ERROR: u16 = 56;

/// The meaning of a refusal for the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The module needs to change records, which the topic does not allow.
    Unchangeable,
    /// The writer cannot continue: it is a mirror, or must repeat the request.
    Blocking,
    /// The records are invalid.
    Invalid,
}

impl Kind {
    /// Classifies a refusal. Returns `None` for the checks that every topic has.
    pub(super) fn of(policy: &Policy, reason: Reason, module: &str, may_change: bool) -> Option<Self> {
        match reason {
            Reason::Other(POLICY_VIOLATION) if may_change && !policy.may_rewrite => Some(Self::Unchangeable),
            Reason::Other(code) if policy.exact || code == STORAGE_ERROR => Some(Self::Blocking),
            Reason::Other(_) => Some(Self::Invalid),
            Reason::PositionMismatch | Reason::OutOfOrderSequence => None,
            _ => (module != DEFAULT_MODULE).then_some(Self::Invalid),
        }
    }
}

/// The last refusal of a partition.
#[derive(Clone, Debug)]
pub(crate) struct Last {
    pub(crate) kind: Kind,
    pub(crate) module: String,
    pub(crate) text: String,
    stamp: Option<Stamp>,
    /// The topic at that time.
    topic: Arc<Topic>,
    /// The times of the last refusals since the partition has stored a record, at most [`IN_A_ROW`].
    times: Vec<Instant>,
}

impl Last {
    /// Returns true if it is recent, and neither the topic nor the module has changed.
    fn holds(&self, topic: &Topic, generation: Option<u64>) -> bool {
        let is_replaced = self.stamp.zip(generation).is_some_and(|(then, now)| then.generation != now);
        !is_replaced
            && self.times.last().is_some_and(|at| at.elapsed() < LASTS)
            && self.topic.values == topic.values
    }
}

/// The refusals of a partition's modules.
#[derive(Debug, Default)]
pub(crate) struct Refusals(Mutex<State>);

#[derive(Clone, Debug, Default)]
struct State {
    last: Option<Last>,
    stored_at: Option<Instant>,
}

impl Refusals {
    pub(super) fn record(
        &self,
        topic: &Arc<Topic>,
        kind: Kind,
        module: &str,
        stamp: Option<Stamp>,
        text: &str,
    ) {
        let mut state = self.0.lock();
        let generation = |last: &Last| stamp.filter(|_| last.module == module).map(|stamp| stamp.generation);
        let before = state.last.take().filter(|last| last.holds(topic, generation(last)));
        if kind == Kind::Invalid && before.as_ref().is_some_and(|before| before.kind != kind) {
            state.last = before;
            return;
        }
        let mut times = before.map(|before| before.times).unwrap_or_default();
        times.push(Instant::now());
        times.drain(..times.len().saturating_sub(IN_A_ROW));
        let module = module.to_owned();
        let text = text.to_owned();
        let topic = Arc::clone(topic);
        state.last = Some(Last { kind, module, text, stamp, topic, times });
    }

    /// Records that the partition has stored records.
    pub(super) fn stored(&self) {
        let mut state = self.0.lock();
        state.stored_at = Some(Instant::now());
        // Valid records are lost even if the module leaves others unchanged.
        state.last.take_if(|last| last.kind != Kind::Unchangeable);
    }
}

/// Returns a refusal that is a problem for a topic with these partitions. `generation` is that of a module in service.
pub(crate) fn problem<'a>(
    topic: &Topic,
    partitions: impl Iterator<Item = &'a Refusals>,
    generation: impl Fn(&str) -> Option<u64>,
) -> Option<Last> {
    let states: Vec<State> = partitions.map(|refusals| refusals.0.lock().clone()).collect();
    let stored_at = states.iter().filter_map(|state| state.stored_at).max();
    let mut of_topic = 0_usize;
    let mut current = states
        .into_iter()
        .filter_map(|state| state.last)
        .filter(|last| last.holds(topic, generation(&last.module)));
    current.find(|last| {
        of_topic += last.times.iter().filter(|at| Some(**at) > stored_at).count();
        last.kind != Kind::Invalid || last.times.len().max(of_topic) >= IN_A_ROW
    })
}
