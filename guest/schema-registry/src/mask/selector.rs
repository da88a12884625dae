//! Decides for each value of one version whether it is masked, and how.

use std::collections::BTreeSet;

use field_paths::Path;

use super::fields::Typed;
use super::keys::{Effect, Masks, Replacement};
use super::lineage::{ITEMS, Lineage, Place};
use super::position::Position;
use super::shape::{Label, Shape};
use super::suspects::Suspect;

pub(crate) struct Selector<'a> {
    pub(crate) masks: &'a Masks,
    lineage: &'a Lineage,
    /// The places that are masked until the operator releases them.
    suspected: Vec<usize>,
    has_list: bool,
    /// The types within which a readable field such as `$..name` is declared.
    with_listed_name: BTreeSet<usize>,
    /// The number of the version, if its records say which branch of a union they have.
    version: Option<usize>,
}

/// What is known about the way to a value.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct At {
    /// By the names of this version alone.
    position: Position,
    pub(super) places: Vec<usize>,
    cover: Option<Cover>,
    is_listed: bool,
    is_released: bool,
}

/// The reason why a value is masked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cover {
    /// This mask names it or a value around it.
    Named(usize),
    /// This mask applies although the operator has not seen the value's type, so a replacement that does not fit must not stop
    /// the topic.
    Inherited(usize),
    /// It is not in the list of readable fields, or it is a suspect.
    Unreleased,
}

/// What the schema declares within a value.
#[derive(Clone, Copy)]
pub(crate) struct Within {
    pub(crate) has_parts: bool,
    /// Whether it has a readable field such as `$..name`. A map has none: its keys are data.
    pub(crate) has_listed_name: bool,
}

impl Cover {
    pub(crate) fn mask(self) -> Option<usize> {
        match self {
            Self::Named(mask) | Self::Inherited(mask) => Some(mask),
            Self::Unreleased => None,
        }
    }
}

impl At {
    /// Returns the same way, on which everything is masked.
    pub(crate) fn covered(&self, cover: Option<Cover>) -> Self {
        Self { cover, ..self.clone() }
    }
}

impl<'a> Selector<'a> {
    pub(crate) fn new(
        masks: &'a Masks,
        lineage: &'a Lineage,
        shape: &Shape,
        version: usize,
        suspects: &[Suspect],
    ) -> Self {
        let names = masks.with(Effect::Lists).filter_map(|(_, mask)| match mask.path()? {
            Path::Anywhere(name) => Some(name.as_str()),
            Path::Steps(_) => None,
        });
        Self {
            masks,
            lineage,
            suspected: suspects.iter().map(|suspect| suspect.place).collect(),
            has_list: masks.with(Effect::Lists).next().is_some(),
            with_listed_name: shape.leading_to(&Vec::from_iter(names)),
            version: (!shape.hides_branches).then_some(version),
        }
    }

    /// Returns what the schema declares within a value of these types.
    pub(crate) fn within(&self, shape: &Shape, nodes: &[usize]) -> Within {
        let has_listed_name = nodes.iter().any(|node| self.with_listed_name.contains(node));
        Within { has_parts: shape.has_parts(nodes), has_listed_name }
    }

    pub(crate) fn top(&self) -> At {
        self.arrive(&At::default(), Position::top(self.masks), vec![0])
    }

    /// Follows an edge of this node.
    pub(crate) fn step(&self, from: &At, node: usize, label: &Label) -> At {
        match (label, self.version) {
            (Label::Branch, _) => from.clone(),
            (Label::Field(field), None) => self.member(from, &field.name),
            (Label::Field(field), Some(version)) => {
                let position = from.position.step(self.masks, &[&field.name], &field.aliases);
                self.field(
                    from,
                    position,
                    self.lineage.fields(&from.places, Typed { version, node }, &field.name),
                )
            }
            (Label::Items | Label::Values, _) => self.item(from),
        }
    }

    /// Steps to the items of an array, or to the values of a map.
    pub(crate) fn item(&self, from: &At) -> At {
        self.arrive(from, from.position.step(self.masks, &[], &[]), self.lineage.parts(&from.places, ITEMS))
    }

    /// Steps to a member of any branch.
    pub(crate) fn member(&self, from: &At, name: &str) -> At {
        self.field(from, from.position.step(self.masks, &[name], &[]), self.lineage.parts(&from.places, name))
    }

    fn field(&self, from: &At, position: Position, places: Vec<usize>) -> At {
        let around = At { cover: from.cover, is_listed: from.is_listed, ..At::default() };
        self.arrive(&around, position, places)
    }

    /// Steps to an entry of a map, or to a member that the schema does not declare. Any map could have one for `$..name`.
    pub(crate) fn entry(&self, from: &At, name: &str) -> At {
        let mut at = self.member(from, name);
        if let Some(Cover::Named(index)) = at.cover
            && self.masks.get(index).is_some_and(|mask| !mask.is_from_top())
        {
            at.cover = Some(Cover::Inherited(index));
        }
        at
    }

    /// Returns the names of the entries that may be treated unlike the others.
    pub(crate) fn entry_names(&self, at: &At) -> Vec<&'a str> {
        let mut names = at.position.next_names(self.masks);
        for (_, mask) in self.masks.all() {
            if let Some(Path::Anywhere(name)) = mask.path() {
                names.push(name);
            }
        }
        for (name, parts) in self.places(&at.places).flat_map(|place| &place.parts) {
            names.extend(self.places(parts).any(|part| part.leads_to_mask).then_some(name.as_str()));
        }
        names.retain(|name| *name != ITEMS);
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Returns the reason why a whole value is masked, if it is.
    pub(crate) fn cover(&self, at: &At, within: Within) -> Option<Cover> {
        let may_have_listed_part =
            || within.has_listed_name || within.has_parts && at.position.continues(self.masks, Effect::Lists);
        at.cover.or_else(|| (self.is_unlisted(at) && !may_have_listed_part()).then_some(Cover::Unreleased))
    }

    /// Returns true if nothing of a value may stay readable except for its listed parts.
    pub(crate) fn is_unlisted(&self, at: &At) -> bool {
        self.has_list && !at.is_listed
    }

    /// Returns true if a value stays as it is, with all its parts.
    pub(crate) fn keeps(&self, at: &At, has_parts: bool) -> bool {
        let may_have_masked_part = || {
            at.position.continues(self.masks, Effect::Masks)
                || self
                    .masks
                    .with(Effect::Masks)
                    .any(|(_, mask)| matches!(mask.path(), Some(Path::Anywhere(_))))
                || self.places(&at.places).any(|place| place.leads_to_mask || !self.suspected.is_empty())
        };
        at.cover.is_none() && !self.is_unlisted(at) && !(has_parts && may_have_masked_part())
    }

    /// Returns the numbers that masked fields of this message have in any version.
    pub(crate) fn masked_numbers(&self, at: &At) -> Vec<u32> {
        let numbered = self.places(&at.places).flat_map(|place| &place.numbered);
        let is_masked = |part: usize| self.lineage.places.get(part).is_some_and(|part| part.leads_to_mask);
        let numbers = numbered.filter(|field| is_masked(field.place)).map(|field| field.number);
        BTreeSet::from_iter(numbers).into_iter().collect()
    }

    /// Returns the replacements to try, the best first.
    pub(crate) fn replacements(&self, cover: Cover) -> Vec<&'a Replacement> {
        let own = cover.mask().and_then(|index| self.masks.get(index)).map(|mask| &mask.replacement);
        match cover {
            Cover::Named(_) => own.into_iter().collect(),
            Cover::Inherited(_) => own.into_iter().chain([&Replacement::Auto]).collect(),
            Cover::Unreleased => vec![&Replacement::Auto, &Replacement::Null],
        }
    }

    fn arrive(&self, around: &At, position: Position, places: Vec<usize>) -> At {
        let with = |effect| self.masks.among(&position.ended, effect);
        let is_listed = around.is_listed || with(Effect::Lists).next().is_some();
        let is_released = around.is_released || with(Effect::Releases).any(|(_, mask)| mask.is_from_top());
        let named = with(Effect::Masks).next().map(|(index, mask)| match mask.ancestor {
            Some(_) => Cover::Inherited(index),
            None => Cover::Named(index),
        });
        // The release may be older than the tag.
        let is_exempt = is_released && !self.places(&places).any(|place| place.is_tagged);
        let cover = around.cover.or(named).or_else(|| self.inherited(&places).filter(|_| !is_exempt));
        At { position, places, cover, is_listed, is_released }
    }

    /// Returns the cover that a field has by its other names, by its tags, or as a suspect.
    fn inherited(&self, places: &[usize]) -> Option<Cover> {
        let masks = self.places(places).flat_map(|place| self.masks.among(&place.ended, Effect::Masks));
        let is_suspected = places.iter().any(|place| self.suspected.contains(place));
        masks.map(|(index, _)| Cover::Inherited(index)).min().or(is_suspected.then_some(Cover::Unreleased))
    }

    fn places(&self, places: &[usize]) -> impl Iterator<Item = &'a Place> {
        places.iter().filter_map(|place| self.lineage.places.get(*place))
    }
}
