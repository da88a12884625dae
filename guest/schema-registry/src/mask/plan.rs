//! What happens to each part of a binary record. A type has an action for each way on which it is reached.

use std::collections::BTreeSet;

use super::keys::Replacement;
use super::selector::{At, Selector};
use super::shape::{Label, Shape};
use super::states::{States, TOO_LARGE};

/// The number of no action: the value stays as it is.
pub(crate) const KEEP: usize = usize::MAX;
/// The limit for all replacements together.
pub(crate) const MAX_REPLACED_BYTES: usize = 4 << 20;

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
    /// Whether all unknown fields of Protobuf are removed, or else the numbers of those that are masked in another version.
    removes_unknown: bool,
    masked_numbers: Vec<u32>,
}

/// What planning has found out.
#[derive(Default)]
pub(crate) struct Summary {
    /// The paths whose replacements do not fit. With any of them, the plan must not be used.
    pub(crate) unfit: BTreeSet<String>,
    /// The paths without a replacement that hold back only the records which have them.
    pub(crate) lacking: BTreeSet<String>,
    /// An estimate of the plan's bytes.
    pub(crate) weight: usize,
}

pub(crate) struct Plan {
    /// The first is that for the whole value.
    pub(crate) actions: Vec<Action>,
}

impl Parts {
    pub(crate) fn edge(&self, index: usize) -> usize {
        self.edges.get(index).copied().unwrap_or(KEEP)
    }

    /// Returns the action for the value with this key in a map, or for an item.
    pub(crate) fn entry(&self, key: &[u8]) -> usize {
        self.named.iter().find(|(name, _)| name.as_bytes() == key).map_or(self.edge(0), |(_, action)| *action)
    }

    /// Returns true if a field with this number is removed, although the schema does not have it.
    pub(crate) fn removes(&self, number: u32) -> bool {
        self.removes_unknown || self.masked_numbers.contains(&number)
    }
}

impl Plan {
    pub(crate) fn new(
        shape: &Shape,
        root: usize,
        selector: &Selector<'_>,
        replace: Replace<'_>,
    ) -> Result<(Self, Summary), String> {
        let mut states = States::new((root, selector.top()));
        let mut actions = Vec::new();
        let mut summary = Summary::default();
        while let Some((node, at)) = states.visit()? {
            let cover = selector.cover(&at, selector.within(shape, &[node]));
            let masked = cover.and_then(|cover| {
                let masked = selector.replacements(cover).into_iter().find_map(|one| replace(node, one));
                let name = cover.mask().map_or("PATH", |mask| selector.masks.name(mask));
                summary.unfit.extend(masked.is_none().then(|| name.to_owned()));
                masked
            });
            actions.push(match masked {
                Some(Masked::Bytes(bytes)) => {
                    summary.weight += bytes.len();
                    Action::Replace(bytes)
                }
                _ => {
                    let mut parts = parts(shape, node, &at.covered(cover), selector, &mut states);
                    parts.removes_unknown = cover.is_some() || selector.is_unlisted(&at);
                    Action::Descend(parts)
                }
            });
            if summary.weight > MAX_REPLACED_BYTES {
                return Err(TOO_LARGE.to_owned());
            }
        }
        summary.weight += states.weight();
        Ok((Self { actions }, summary))
    }
}

fn parts(
    shape: &Shape,
    node: usize,
    at: &At,
    selector: &Selector<'_>,
    states: &mut States<(usize, At)>,
) -> Parts {
    let mut number = |part: usize, at: At| {
        // An empty message may still have unknown fields.
        let has_parts = !shape.edges(part).is_empty() || shape.name(part).is_some();
        if selector.keeps(&at, has_parts) { KEEP } else { states.number((part, at)) }
    };
    let mut parts = Parts { masked_numbers: selector.masked_numbers(at), ..Parts::default() };
    for (label, part) in shape.edges(node) {
        parts.edges.push(number(*part, selector.step(at, node, label)));
        if *label == Label::Values {
            let names = selector.entry_names(at).into_iter();
            parts.named.extend(names.map(|name| (name.to_owned(), number(*part, selector.entry(at, name)))));
        }
    }
    parts
}
