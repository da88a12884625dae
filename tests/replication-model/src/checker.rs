//! A breadth-first checker: it visits every reachable state once and finds shortest counterexamples.
//!
//! Visited states are kept as 64-bit fingerprints. Among ten million states, two share one with a probability of 1 in
//! 370,000; one of them would then not be explored.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasherDefault, Hash, Hasher};

/// The result of a step.
pub struct Outcome<S, V> {
    /// The state after it.
    pub state: S,
    /// Events of this step, one bit each.
    pub events: u32,
    /// The system must not depend on this step to go on: it is a fault, or new work.
    pub outside: bool,
    /// The property that the step violates.
    pub violation: Option<V>,
}

/// A system with states and steps.
pub trait Model {
    /// Everything that the future depends on.
    type State: Clone + Hash;
    /// One step.
    type Action: Copy;
    /// A violated property.
    type Violation;

    /// Returns the first state.
    fn start(&self) -> Self::State;
    /// Lists all possible steps.
    fn actions(&self, state: &Self::State, actions: &mut Vec<Self::Action>);
    /// Takes a possible step.
    fn step(&self, state: &Self::State, action: Self::Action) -> Outcome<Self::State, Self::Violation>;
    /// Returns true if there is nothing left to do.
    fn is_settled(&self, state: &Self::State) -> bool;
}

/// Why a run is a counterexample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure<V> {
    /// Its last step violates a property.
    Violation(V),
    /// From its end, the system cannot settle by itself.
    Stuck,
    /// There are more states than allowed.
    TooManyStates,
}

/// The result of a check.
pub struct Report<A, V> {
    /// The number of visited states.
    pub states: usize,
    /// A shortest counterexample.
    pub failure: Option<(Failure<V>, Vec<A>)>,
    /// For each event, a shortest run to it and the events that came before it in some run.
    pub events: [Option<(Vec<A>, u32)>; 32],
}

/// A fast hasher for states, which are many small numbers; and for their fingerprints, which are hashes already.
#[derive(Default)]
struct Mixer {
    hash: u64,
    word: u64,
    bytes: u32,
}

impl Hasher for Mixer {
    fn finish(&self) -> u64 {
        let mut last = Self { hash: self.hash, word: self.word, bytes: 0 };
        last.write_u64(u64::from(self.bytes));
        last.hash
    }
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u8(*byte));
    }
    #[inline]
    fn write_u8(&mut self, byte: u8) {
        self.word = self.word << 8 | u64::from(byte);
        self.bytes += 1;
        if self.bytes == 8 {
            self.write_u64(0);
        }
    }
    /// The length of an array, which is the same in every state.
    #[inline]
    fn write_usize(&mut self, _: usize) {}
    /// The variant of an enumeration: there are few.
    #[inline]
    fn write_isize(&mut self, variant: isize) {
        self.write_u8(variant.to_le_bytes()[0]);
    }
    #[inline]
    fn write_u64(&mut self, value: u64) {
        let product = u128::from(self.hash ^ self.word ^ 0x9e37_79b9_7f4a_7c15)
            * u128::from(value ^ 0xd6e8_feb8_6659_fd93);
        let [low, high] = [0, 64].map(|shift| (product >> shift) & u128::from(u64::MAX));
        self.hash = u64::try_from(low ^ high).unwrap_or_default();
        self.word = 0;
        self.bytes = 0;
    }
}

/// How a state was first reached: from which state, by which step, with which events on the way.
struct Visit<A> {
    from: u32,
    action: Option<A>,
    events: u32,
}

struct Search<A> {
    known: HashMap<u64, u32, BuildHasherDefault<Mixer>>,
    visits: Vec<Visit<A>>,
    /// Steps that are not from outside, as (to, from).
    edges: Vec<(u32, u32)>,
    settled: Vec<u32>,
    events: [Option<(u32, A, u32)>; 32],
}

impl<A: Copy> Search<A> {
    /// Returns the state's number, and whether it is new.
    fn visit<S: Hash>(&mut self, state: &S, visit: Visit<A>) -> (u32, bool) {
        let mut hasher = Mixer::default();
        state.hash(&mut hasher);
        let next = u32::try_from(self.visits.len()).expect("fewer states than 32 bits can number");
        match self.known.entry(hasher.finish()) {
            Entry::Occupied(known) => (*known.get(), false),
            Entry::Vacant(place) => {
                place.insert(next);
                self.visits.push(visit);
                (next, true)
            }
        }
    }

    fn note(&mut self, from: u32, action: A, events: u32) {
        let before = self.visits[from as usize].events;
        for (event, seen) in self.events.iter_mut().enumerate() {
            if events & (1 << event) != 0 {
                seen.get_or_insert((from, action, 0)).2 |= before;
            }
        }
    }

    fn run_to(&self, mut state: u32) -> Vec<A> {
        let mut run = Vec::new();
        while let Some(action) = self.visits[state as usize].action {
            run.push(action);
            state = self.visits[state as usize].from;
        }
        run.reverse();
        run
    }

    fn run_through(&self, from: u32, action: A) -> Vec<A> {
        let mut run = self.run_to(from);
        run.push(action);
        run
    }

    /// The first state from which no settled state can be reached.
    fn stuck(&mut self) -> Option<u32> {
        self.edges.sort_unstable();
        let mut fine = vec![false; self.visits.len()];
        let mut open = std::mem::take(&mut self.settled);
        while let Some(state) = open.pop() {
            if !std::mem::replace(&mut fine[state as usize], true) {
                let first = self.edges.partition_point(|(to, _)| *to < state);
                let edges = self.edges[first..].iter().take_while(|(to, _)| *to == state);
                open.extend(edges.map(|(_, from)| *from).filter(|from| !fine[*from as usize]));
            }
        }
        fine.iter().position(|fine| !fine).and_then(|state| u32::try_from(state).ok())
    }

    fn report<V>(self, failure: Option<(Failure<V>, Vec<A>)>) -> Report<A, V> {
        let events = self
            .events
            .map(|seen| seen.map(|(from, action, before)| (self.run_through(from, action), before)));
        Report { states: self.visits.len(), failure, events }
    }
}

/// Visits every reachable state, until a property is violated or there are more than `states_max`.
pub fn check<M: Model>(model: &M, states_max: usize) -> Report<M::Action, M::Violation> {
    let mut search = Search {
        known: HashMap::default(),
        visits: Vec::new(),
        edges: Vec::new(),
        settled: Vec::new(),
        events: [None; 32],
    };
    let mut open = VecDeque::from([model.start()]);
    let mut actions = Vec::new();
    let mut next = 0;
    search.visit(&open[0], Visit { from: 0, action: None, events: 0 });
    while let Some(state) = open.pop_front() {
        let from = next;
        next += 1;
        if model.is_settled(&state) {
            search.settled.push(from);
        }
        actions.clear();
        model.actions(&state, &mut actions);
        for action in actions.iter().copied() {
            let outcome = model.step(&state, action);
            search.note(from, action, outcome.events);
            if let Some(violation) = outcome.violation {
                let run = search.run_through(from, action);
                return search.report(Some((Failure::Violation(violation), run)));
            }
            let events = search.visits[from as usize].events | outcome.events;
            let (to, new) = search.visit(&outcome.state, Visit { from, action: Some(action), events });
            if new {
                open.push_back(outcome.state);
            }
            if !outcome.outside {
                search.edges.push((to, from));
            }
        }
        if search.visits.len() > states_max {
            let run = search.run_to(next);
            return search.report(Some((Failure::TooManyStates, run)));
        }
    }
    let stuck = search.stuck().map(|state| (Failure::Stuck, search.run_to(state)));
    search.report(stuck)
}
