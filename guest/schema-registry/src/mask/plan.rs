//! What happens to each part of a binary record. A type has an action for each position at which it is used.

use std::collections::BTreeSet;

use super::keys::{Masks, Position, Replacement, Set};
use super::shape::{Label, Shape};
use super::states::{States, TOO_LARGE};

/// The number of no action: the value stays as it is.
pub(crate) const KEEP: usize = usize::MAX;
/// The limit for all replacements together.
pub(crate) const MAX_REPLACED_BYTES: usize = 4 << 20;

/// Unknown fields of Protobuf that were masked in an earlier version, by their messages and numbers.
pub(crate) type Retired = BTreeSet<(usize, u32)>;

/// How a format masks a value of some type.
pub(crate) enum Masked {
    Bytes(Vec<u8>),
    EachPart,
}

/// Masks the type of a node, if the replacement fits it.
pub(crate) type Replace<'a> = &'a dyn Fn(usize, &Replacement) -> Option<Masked>;

pub(crate) enum Action {
    Replace(Vec<u8>),
    Descend(Parts),
}

/// The numbers of the actions for the parts of a value.
#[derive(Default)]
pub(crate) struct Parts {
    /// One for each edge of its node.
    pub(crate) edges: Vec<usize>,
    /// Those for the entries of a map that a path names.
    named: Vec<(String, usize)>,
    /// Whether the whole value is masked.
    pub(crate) is_masked: bool,
}

/// What planning has found out.
#[derive(Default)]
pub(crate) struct Summary {
    /// The masks whose fields the schema has.
    pub(crate) matched: Set,
    /// The masks whose replacements do not fit. With any of them, the plan must not be used.
    pub(crate) unfit: Set,
    /// An estimate of the plan's bytes.
    pub(crate) weight: usize,
}

pub(crate) struct Plan {
    /// The first is that for the whole value.
    pub(crate) actions: Vec<Action>,
    pub(crate) retired: Retired,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    node: usize,
    at: Position,
    /// The masks of a value around this one.
    outer: Set,
    /// Whether it is masked only because any map could have an entry for `$..name`.
    is_guess: bool,
}

impl Parts {
    pub(crate) fn edge(&self, index: usize) -> usize {
        self.edges.get(index).copied().unwrap_or(KEEP)
    }

    /// Returns the action for the value with this key in a map, or for an item.
    pub(crate) fn entry(&self, key: &[u8]) -> usize {
        self.named.iter().find(|(name, _)| name.as_bytes() == key).map_or(self.edge(0), |(_, action)| *action)
    }
}

impl Plan {
    pub(crate) fn new(
        shape: &Shape,
        root: usize,
        masks: &Masks,
        retired: Retired,
        replace: Replace<'_>,
    ) -> Result<(Self, Summary), String> {
        let mut states =
            States::new(State { node: root, at: masks.top(masks.active), outer: 0, is_guess: false });
        let (mut actions, mut summary) = (Vec::new(), Summary::default());
        while let Some(mut state) = states.visit()? {
            summary.matched |= if state.is_guess { 0 } else { state.at.ended };
            let mut masked = None;
            if let Some((bit, mask)) = masks.each(state.outer).chain(masks.each(state.at.ended)).next() {
                // A map of another type must not stop the topic.
                let fallback = || replace(state.node, &Replacement::Auto).filter(|_| state.is_guess);
                masked = replace(state.node, &mask.replacement).or_else(fallback);
                summary.unfit |= if masked.is_none() { bit } else { 0 };
                state.outer = bit;
            }
            let mut number = |part: State| {
                let is_searched =
                    (part.at.open != 0 || !retired.is_empty()) && !shape.edges(part.node).is_empty();
                if is_searched || part.outer | part.at.ended != 0 { states.number(part) } else { KEEP }
            };
            actions.push(match masked {
                Some(Masked::Bytes(bytes)) => {
                    summary.matched |= state.at.open & !masks.anywhere;
                    summary.weight += bytes.len();
                    Action::Replace(bytes)
                }
                _ => Action::Descend(state.parts(shape, masks, &mut number)),
            });
            if summary.weight > MAX_REPLACED_BYTES {
                return Err(TOO_LARGE.to_owned());
            }
        }
        summary.weight += states.weight();
        Ok((Self { actions, retired }, summary))
    }
}

impl State {
    fn parts(self, shape: &Shape, masks: &Masks, number: &mut dyn FnMut(Self) -> usize) -> Parts {
        let mut parts = Parts { is_masked: self.outer != 0, ..Parts::default() };
        for &(ref label, node) in shape.edges(self.node) {
            let at = if *label == Label::Branch { self.at } else { masks.step(self.at, label.names()) };
            parts.edges.push(number(Self { node, at, ..self }));
            for name in masks.names(self.at).filter(|_| *label == Label::Values) {
                let at = masks.step(self.at, &[name]);
                let is_guess = at.ended != 0 && at.ended & !masks.anywhere == 0;
                parts.named.push((name.to_owned(), number(Self { node, at, is_guess, ..self })));
            }
        }
        parts
    }
}
