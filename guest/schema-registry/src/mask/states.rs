//! Visits each state of a search through a schema once, without recursion.

use std::collections::BTreeMap;

/// The limit for the steps of a search, which bounds its time and memory.
const MAX_STEPS: usize = 200_000;
pub(crate) const TOO_LARGE: &str = "the schema has too many fields for these masks";

pub(crate) struct States<S> {
    numbers: BTreeMap<S, usize>,
    all: Vec<S>,
    visited: usize,
    steps: usize,
}

impl<S: Clone + Ord> States<S> {
    /// Begins with the state that has the number 0.
    pub(crate) fn new(first: S) -> Self {
        Self { numbers: [(first.clone(), 0)].into(), all: vec![first], visited: 0, steps: 0 }
    }

    /// Returns the number of a state, and adds the state if it is new.
    pub(crate) fn number(&mut self, state: S) -> usize {
        self.steps += 1;
        *self.numbers.entry(state).or_insert_with_key(|state| {
            self.all.push(state.clone());
            self.all.len() - 1
        })
    }

    /// Returns the state with the next number.
    pub(crate) fn visit(&mut self) -> Result<Option<S>, String> {
        if self.steps > MAX_STEPS {
            return Err(TOO_LARGE.to_owned());
        }
        self.visited += 1;
        Ok(self.all.get(self.visited - 1).cloned())
    }

    /// Estimates the bytes of a table of all states and steps.
    pub(crate) fn weight(&self) -> usize {
        64 * (self.all.len() + self.steps)
    }
}
