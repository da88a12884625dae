//! Masks JSON text. Paths select members whether or not the schema declares them; the schema only decides the replacements.

use std::collections::{BTreeMap, BTreeSet};

use field_paths::{NotJson, Place, scan};

use super::candidates::Candidates;
use super::types::Types;
use crate::mask::output::Output;
use crate::mask::plan::{KEEP, MAX_REPLACED_BYTES, Summary};
use crate::mask::selector::{At, Cover, Selector, Within};
use crate::mask::shape::{Content, Label, Shape};
use crate::mask::spots::anywhere;
use crate::mask::states::{States, TOO_LARGE};

/// The first action is that for the whole value.
pub(crate) struct Plan(Vec<Action>);

enum Action {
    Replace(Replacements),
    /// The numbers of the actions for the parts of the value. If only some parts are readable, a value without any is replaced.
    Descend {
        members: BTreeMap<String, usize>,
        others: usize,
        items: usize,
        plain: Option<Replacements>,
    },
}

struct Replacements {
    /// The path with which the operator can choose another.
    path: String,
    texts: Vec<String>,
}

/// The subschemas of a value, and the way to it.
type State = (Vec<usize>, At);

/// What one attempt has done.
#[derive(Default)]
pub(super) struct Attempt {
    /// Whether a value has no replacement. Then the result must not be used.
    pub(super) is_unfit: bool,
    /// Whether the next attempt would have another result.
    pub(super) has_next: bool,
}

struct Planner<'a> {
    shape: &'a Shape,
    selector: &'a Selector<'a>,
    candidates: Candidates<'a>,
    states: States<State>,
    /// The name of the first member that has each action.
    names: BTreeMap<usize, &'a str>,
    summary: Summary,
}

impl Plan {
    pub(crate) fn new(
        shape: &Shape,
        types: &Types,
        selector: &Selector<'_>,
        formats: bool,
    ) -> Result<(Self, Summary), String> {
        let mut planner = Planner {
            shape,
            selector,
            candidates: Candidates::new(shape, types, formats),
            states: States::new((vec![0], selector.top())),
            names: BTreeMap::new(),
            summary: Summary::default(),
        };
        let mut actions = Vec::new();
        while let Some((nodes, at)) = planner.states.visit()? {
            let number = actions.len();
            // Any value may have undeclared members.
            let has_listed_name = number == 0 || selector.within(shape, &nodes).has_listed_name;
            let within = Within { has_parts: true, has_listed_name };
            actions.push(match selector.cover(&at, within) {
                Some(cover) => Action::Replace(planner.replacements(number, &nodes, cover)),
                None => planner.descend(number, &nodes, &at),
            });
            if planner.summary.weight > MAX_REPLACED_BYTES {
                return Err(TOO_LARGE.to_owned());
            }
        }
        planner.summary.weight += planner.states.weight();
        Ok((Self(actions), planner.summary))
    }

    /// Appends the masked text. Each field gets its replacement with this rank, or else its last.
    pub(super) fn apply(&self, data: &[u8], rank: usize, out: &mut Vec<u8>) -> Result<Attempt, NotJson> {
        let mut output = Output::new(data, out);
        let mut attempt = Attempt::default();
        self.each_masked(data, |Replacements { texts, .. }, field, original| {
            let is_alike = |text: &String| kind(text.as_bytes()) == original;
            let keeps_type = texts.iter().any(is_alike);
            let mut texts = texts.iter().filter(|text| !keeps_type || is_alike(text));
            match texts.by_ref().take(rank + 1).last() {
                Some(text) => output.replace(field, text.as_bytes()),
                None => attempt.is_unfit = true,
            }
            attempt.has_next |= texts.next().is_some();
        })?;
        output.finish();
        Ok(attempt)
    }

    /// Returns the paths of the masked values that have no replacement or, if all have one, of all masked values.
    pub(super) fn culprits(&self, data: &[u8]) -> Vec<String> {
        let mut used = BTreeSet::new();
        // The data has been read before.
        _ = self.each_masked(data, |one, _, _| used.extend([(!one.texts.is_empty(), one.path.as_str())]));
        let all_fit = used.first().is_some_and(|(fits, _)| *fits);
        used.into_iter().filter(|(fits, _)| *fits == all_fit).map(|(_, path)| path.to_owned()).collect()
    }

    /// Reports each masked value other than null, with its range and its kind.
    fn each_masked<'a>(
        &'a self,
        data: &[u8],
        mut visit: impl FnMut(&'a Replacements, std::ops::Range<usize>, Option<u8>),
    ) -> Result<(), NotJson> {
        scan(
            str::from_utf8(data).or(Err(NotJson))?,
            Cursor(self, self.0.first()),
            |Cursor(_, action), field| {
                let Some(action) = action else { return };
                let original = kind(data.get(field.clone()).unwrap_or_default());
                match (action, original) {
                    (_, Some(b'n'))
                    | (Action::Descend { .. }, Some(b'{' | b'['))
                    | (Action::Descend { plain: None, .. }, _) => {}
                    (Action::Replace(one) | Action::Descend { plain: Some(one), .. }, _) => {
                        visit(one, field, original)
                    }
                }
            },
        )
    }
}

impl Planner<'_> {
    fn replacements(&mut self, number: usize, nodes: &[usize], cover: Cover) -> Replacements {
        let mut texts = Vec::new();
        for replacement in self.selector.replacements(cover) {
            if texts.is_empty() || cover == Cover::Unreleased {
                texts.extend(self.candidates.of(nodes, replacement));
            }
        }
        let is_named = matches!(cover, Cover::Named(_));
        let of_mask = cover.mask().map_or("PATH", |mask| self.selector.masks.name(mask));
        let of_field = self.names.get(&number).filter(|_| !is_named).map(|name| anywhere(name));
        let path = of_field.unwrap_or_else(|| of_mask.to_owned());
        let has_data = self.shape.content(nodes) != Content::Nothing || self.shape.has_parts(nodes);
        if texts.is_empty() && has_data {
            let paths = if is_named { &mut self.summary.unfit } else { &mut self.summary.lacking };
            paths.insert(path.clone());
        }
        self.summary.weight += texts.iter().map(|text| 32 + text.len()).sum::<usize>();
        Replacements { path, texts }
    }

    fn descend(&mut self, number: usize, own: &[usize], at: &At) -> Action {
        let Self { shape, selector, .. } = *self;
        let nodes = shape.with_branches(own);
        let values = shape.parts(&nodes, |label| *label == Label::Values);
        let others = self.number(values.clone(), selector.item(at));
        let items = shape.parts(&nodes, |label| *label == Label::Items);
        let items = self.number(items, selector.item(at));
        if let Some(&name) = self.names.get(&number) {
            self.names.entry(items).or_insert(name);
        }
        let mut declared =
            BTreeMap::from_iter(selector.entry_names(at).into_iter().map(|name| (name, BTreeSet::new())));
        for (label, node) in nodes.iter().flat_map(|node| shape.edges(*node)) {
            if let Some(field) = label.field() {
                declared.entry(&field.name).or_default().insert(*node);
            }
        }
        let mut members = BTreeMap::new();
        for (name, fields) in declared {
            let action = if fields.is_empty() {
                self.number(values.clone(), selector.entry(at, name))
            } else {
                self.number(fields.into_iter().collect(), selector.member(at, name))
            };
            self.names.entry(action).or_insert(name);
            members.extend((action != others).then(|| (name.to_owned(), action)));
        }
        let typed = if shape.content(own) == Content::Nothing { &[] } else { own };
        let plain = selector.is_unlisted(at).then(|| self.replacements(number, typed, Cover::Unreleased));
        Action::Descend { members, others, items, plain }
    }

    fn number(&mut self, nodes: Vec<usize>, at: At) -> usize {
        if self.selector.keeps(&at, true) { KEEP } else { self.states.number((nodes, at)) }
    }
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
