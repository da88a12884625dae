//! Masks JSON text. Paths select members whether or not the schema declares them; the schema only decides the replacements.

use std::collections::{BTreeMap, BTreeSet};

use field_paths::{NotJson, Place, scan};

use super::candidates::Candidates;
use super::types::Types;
use crate::mask::keys::{Masks, Position, Replacement, Set};
use crate::mask::output::Output;
use crate::mask::plan::{KEEP, MAX_REPLACED_BYTES, Summary};
use crate::mask::shape::{Content, Label, Shape};
use crate::mask::states::{States, TOO_LARGE};

/// The first action is that for the whole value.
pub(crate) struct Plan(Vec<Action>);

enum Action {
    /// The mask, and the texts that could replace the value.
    Replace(Set, Vec<String>),
    /// The numbers of the actions for the parts of the value.
    Descend { members: BTreeMap<String, usize>, others: usize, items: usize },
}

/// The subschemas of a value, its position, and whether only a path has named it.
type State = (Vec<usize>, Position, bool);

/// What one attempt has done.
#[derive(Default)]
pub(super) struct Attempt {
    pub(super) used: Set,
    /// The masks that have no replacement for a value. With any of them, the result must not be used.
    pub(super) unfit: Set,
    /// Whether the next attempt would have another result.
    pub(super) has_next: bool,
}

impl Plan {
    pub(crate) fn new(
        shape: &Shape,
        types: &Types,
        masks: &Masks,
        formats: bool,
    ) -> Result<(Self, Summary), String> {
        let mut states = States::new((vec![0], masks.top(masks.active), false));
        let (mut actions, mut summary) = (Vec::new(), Summary::default());
        let mut candidates = Candidates::new(shape, types, formats);
        while let Some((nodes, at, is_undeclared)) = states.visit()? {
            let all = shape.with_branches(&nodes);
            let Some((bit, mask)) = masks.each(at.ended).next() else {
                actions.push(descend(shape, &all, masks, at, &mut states));
                continue;
            };
            let mut texts = candidates.of(&nodes, &mask.replacement);
            // Any map could have an entry for `$..name`, so one of another type must not stop the topic.
            let is_guess = is_undeclared && bit & masks.anywhere != 0;
            if is_guess && texts.is_empty() {
                texts = candidates.of(&nodes, &Replacement::Auto);
            } else if !is_guess && !nodes.is_empty() {
                let has_data = shape.content(&all) != Content::Nothing || shape.has_parts(&all);
                summary.matched |= at.ended | (at.open & !masks.anywhere);
                summary.unfit |= if texts.is_empty() && has_data { bit } else { 0 };
            }
            summary.weight += texts.iter().map(|text| 32 + text.len()).sum::<usize>();
            if summary.weight > MAX_REPLACED_BYTES {
                return Err(TOO_LARGE.to_owned());
            }
            actions.push(Action::Replace(bit, texts));
        }
        summary.weight += states.weight();
        Ok((Self(actions), summary))
    }

    /// Appends the masked text. Each field gets its replacement with this rank, or else its last.
    pub(super) fn apply(&self, data: &[u8], rank: usize, out: &mut Vec<u8>) -> Result<Attempt, NotJson> {
        let (mut output, mut attempt) = (Output::new(data, out), Attempt::default());
        scan(
            str::from_utf8(data).or(Err(NotJson))?,
            Cursor(self, self.0.first()),
            |Cursor(_, action), field| {
                let Some(Action::Replace(mask, texts)) = action else { return };
                let original = kind(data.get(field.clone()).unwrap_or_default());
                if original == Some(b'n') {
                    return;
                }
                let is_alike = |text: &String| kind(text.as_bytes()) == original;
                let keeps_type = texts.iter().any(is_alike);
                let mut texts = texts.iter().filter(|text| !keeps_type || is_alike(text));
                match texts.by_ref().take(rank + 1).last() {
                    Some(text) => output.replace(field, text.as_bytes()),
                    None => attempt.unfit |= mask,
                }
                attempt.used |= mask;
                attempt.has_next |= texts.next().is_some();
            },
        )?;
        output.finish();
        Ok(attempt)
    }
}

fn descend(
    shape: &Shape,
    nodes: &[usize],
    masks: &Masks,
    at: Position,
    states: &mut States<State>,
) -> Action {
    let mut number = |nodes, at: Position, is_undeclared| {
        if at.open | at.ended == 0 { KEEP } else { states.number((nodes, at, is_undeclared)) }
    };
    let values = shape.parts(nodes, |label| *label == Label::Values);
    let others = number(values.clone(), masks.item(at), false);
    let items = number(shape.parts(nodes, |label| *label == Label::Items), masks.item(at), false);
    let mut declared: BTreeMap<&str, BTreeSet<usize>> =
        masks.names(at).map(|name| (name, BTreeSet::new())).collect();
    for (label, node) in nodes.iter().flat_map(|node| shape.edges(*node)) {
        if let [name] = label.names() {
            declared.entry(name).or_default().insert(*node);
        }
    }
    let members = declared.into_iter().filter_map(|(name, fields)| {
        let nodes = if fields.is_empty() { values.clone() } else { fields.iter().copied().collect() };
        let action = number(nodes, masks.step(at, &[name]), fields.is_empty());
        (action != others).then(|| (name.to_owned(), action))
    });
    Action::Descend { members: members.collect(), others, items }
}

/// Returns a byte that is the same for all JSON texts of one type.
fn kind(text: &[u8]) -> Option<u8> {
    text.first().map(|first| match first {
        b'-' | b'0'..=b'9' => b'0',
        b't' => b'f',
        other => *other,
    })
}

#[derive(Clone, Copy)]
struct Cursor<'a>(&'a Plan, Option<&'a Action>);

impl Place for Cursor<'_> {
    fn member(self, name: &str) -> Self {
        let Self(plan, Some(Action::Descend { members, others, .. })) = self else {
            return Self(self.0, None);
        };
        Self(plan, plan.0.get(*members.get(name).unwrap_or(others)))
    }

    fn element(self) -> Self {
        let Self(plan, Some(Action::Descend { items, .. })) = self else { return Self(self.0, None) };
        Self(plan, plan.0.get(*items))
    }
}
