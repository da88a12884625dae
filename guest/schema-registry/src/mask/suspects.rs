//! Finds the readable fields of one version that may hold the data of a masked field.
//!
//! If a version has two fields side by side, they hold different data. So a field is suspected only of a masked field that its
//! version lacks and that it never occurs with, or of being a further use of a masked field's type. Only the operator's word on this
//! very field ends a suspicion.

use std::collections::{BTreeMap, BTreeSet};

use super::keys::{Effect, Masks};
use super::lineage::{ITEMS, Lineage, Numbered, Place, Release};
use super::shape::Content;

pub(crate) struct Suspect {
    pub(super) place: usize,
    /// The masks whose data it may hold.
    pub(super) masks: Vec<usize>,
    /// Whether it has come or gone together with one of their fields, as in a rename. Otherwise, it is less likely to hold them.
    pub(crate) is_replacement: bool,
}

/// A masked field that the version lacks.
struct Lost<'a> {
    place: &'a Place,
    mask: usize,
    content: Content,
    /// For each version, whether it has the field, and whether it has its data in any masked field.
    present: Vec<bool>,
    continued: Vec<bool>,
    /// The declarations that are new in a version where another masked field takes over. They may have a share of the data.
    companions: BTreeSet<usize>,
}

/// Returns the suspects among the fields of this version.
pub(crate) fn find(lineage: &Lineage, version: usize, masks: &Masks) -> Vec<Suspect> {
    let is_masked = |place: &&Place| place.standing.mask.is_some() && most(place) != Content::Nothing;
    let masked = Vec::from_iter(lineage.places.iter().filter(is_masked));
    let lacking = masked.iter().filter(|place| place.content(version) == Content::Nothing);
    let lost = Vec::from_iter(lacking.filter_map(|place| Lost::new(place, &masked, lineage, masks)));
    let mut further_uses = further_uses(lineage, masks);
    further_uses.extend(with_masked_numbers(lineage, version));
    let mut suspects = Vec::new();
    for (number, place) in lineage.places.iter().enumerate() {
        if !is_readable(place, masks) || !place.is_in(version) {
            continue;
        }
        let mut suspect = Suspect {
            place: number,
            masks: Vec::from_iter(further_uses.remove(&number)),
            is_replacement: false,
        };
        for lost in lost.iter().filter(|lost| lost.may_be_in(place, version) && !lost.is_released(place)) {
            // A schema without any field can only have lost them.
            let is_replacement = if number == 0 { lost.is_before(version) } else { lost.is_next_to(place) };
            let is_possible = is_replacement || number != 0 && lost.may_return_in(place, version);
            if is_possible && !lost.has_moved_with(lineage, number, version) {
                suspect.masks.push(lost.mask);
                suspect.is_replacement |= is_replacement;
            }
        }
        suspect.masks.sort_unstable();
        suspect.masks.dedup();
        suspects.extend((!suspect.masks.is_empty()).then_some(suspect));
    }
    suspects
}

/// Returns true if a field is masked at one use of its type, and readable at another.
pub(crate) fn has_readable_use(lineage: &Lineage, masks: &Masks) -> bool {
    !uses(lineage, masks).is_empty()
}

/// A field of a type that is used at several places.
#[derive(Default)]
struct Uses<'a> {
    masked: Vec<(&'a Place, usize)>,
    /// Without those that the operator has released.
    readable: Vec<(usize, &'a Place)>,
}

fn uses<'a>(lineage: &'a Lineage, masks: &Masks) -> Vec<Uses<'a>> {
    let mut all = BTreeMap::<usize, Uses<'_>>::new();
    for (number, place) in lineage.places.iter().enumerate() {
        let uses = all.entry(place.declaration).or_default();
        let own = masks.among(&place.ended, Effect::Masks).next().map(|(mask, _)| mask);
        let around = place.standing.mask.filter(|_| place.is_own_field);
        uses.masked.extend(own.or(around).map(|mask| (place, mask)));
        if is_readable(place, masks) && place.standing.release == Release::None {
            uses.readable.push((number, place));
        }
    }
    all.into_values().filter(|uses| !uses.masked.is_empty() && !uses.readable.is_empty()).collect()
}

/// Returns the readable uses of each field that has a tag, or that some version masks at all its uses, with one of these masks.
fn further_uses(lineage: &Lineage, masks: &Masks) -> BTreeMap<usize, usize> {
    let mut further = BTreeMap::new();
    for Uses { masked, readable } in uses(lineage, masks) {
        let is_complete = |version: usize| readable.iter().all(|(_, place)| !place.is_in(version));
        let is_ever_alone = |place: &Place| {
            (0..place.contents.len()).any(|version| place.is_in(version) && is_complete(version))
        };
        let has_tag = |place: &Place, mask: usize| is_tag(masks, mask) && place.ended.contains(&mask);
        if let Some((_, mask)) =
            masked.iter().find(|(place, mask)| has_tag(place, *mask) || is_ever_alone(place))
        {
            further.extend(readable.iter().map(|(number, _)| (*number, *mask)));
        }
    }
    further
}

/// Returns the fields that have taken over the number of a masked field while its name has gone to another number, with its mask.
fn with_masked_numbers(lineage: &Lineage, version: usize) -> BTreeMap<usize, usize> {
    let place_of = |field: &Numbered| lineage.places.get(field.place);
    let mut found = BTreeMap::new();
    for record in &lineage.places {
        let own = record.numbered.iter().filter(|field| field.version == version);
        let own = BTreeMap::from_iter(own.map(|field| (field.number, field)));
        for other in &record.numbered {
            let Some(field) = own.get(&other.number) else { continue };
            let Some((heir, masked)) = place_of(field).zip(place_of(other)) else { continue };
            let is_possible = masked.is_in(version)
                && !heir.is_in(other.version)
                && heir.content(version) == masked.content(other.version)
                && heir.standing.release == Release::None;
            found.extend(masked.standing.mask.filter(|_| is_possible).map(|mask| (field.place, mask)));
        }
    }
    found
}

fn is_readable(place: &Place, masks: &Masks) -> bool {
    place.standing.mask.is_none() && (place.standing.is_listed || masks.with(Effect::Lists).next().is_none())
}

impl<'a> Lost<'a> {
    fn new(place: &'a Place, masked: &[&'a Place], lineage: &Lineage, masks: &Masks) -> Option<Self> {
        let mut continued = presence(place);
        let mut others = masked.to_vec();
        let mut pending = vec![place];
        while let Some(one) = pending.pop() {
            for heir in others.extract_if(.., |other| is_same_data(one, other, masks)) {
                continued.iter_mut().zip(presence(heir)).for_each(|(any, this)| *any |= this);
                pending.push(heir);
            }
        }
        let present = presence(place);
        let arrivals = arrivals(&present, &continued);
        let mask = place.standing.mask?;
        let mut lost =
            Self { place, mask, content: most(place), present, continued, companions: BTreeSet::new() };
        let is_new = |field: &&Place| arrivals.iter().any(|arrival| lost.may_be_in(field, *arrival));
        lost.companions = lineage.places.iter().filter(is_new).map(|field| field.declaration).collect();
        Some(lost)
    }

    /// Returns true if this content has room for the data. A number may hold the digits of a text.
    fn fits(&self, content: Content) -> bool {
        content >= self.content.min(Content::Number)
    }

    /// Returns for each version whether a field is there and has room for the data.
    fn room_in(&self, field: &Place) -> impl Iterator<Item = bool> + Clone {
        field.contents.iter().map(|content| self.fits(content.unwrap_or_default()))
    }

    fn may_be_in(&self, field: &Place, version: usize) -> bool {
        self.fits(field.content(version)) && !meet(self.room_in(field), &self.present)
    }

    fn is_next_to(&self, field: &Place) -> bool {
        adjoin(self.room_in(field), &self.present)
    }

    fn is_before(&self, version: usize) -> bool {
        self.present.iter().take(version).any(|is_there| *is_there)
    }

    /// Returns true if the data could have come back in this field, after versions that had it nowhere.
    fn may_return_in(&self, field: &Place, version: usize) -> bool {
        let content = field.content(version);
        let has_come_later =
            meet(self.room_in(field), &self.continued) && !self.companions.contains(&field.declaration);
        (content >= Content::Text || content == self.content) && !has_come_later
    }

    /// Returns true if the operator has released the field. `$..name` may stem from a mask that was narrowed to the lost field.
    fn is_released(&self, field: &Place) -> bool {
        match field.standing.release {
            Release::Exact => true,
            Release::ByName => !are_namesakes(self.place, field),
            Release::None => false,
        }
    }

    /// Returns true if a whole record has moved, in which this field was a readable neighbor of the lost one, and still is.
    fn has_moved_with(&self, lineage: &Lineage, field: usize, version: usize) -> bool {
        let Some(place) = lineage.places.get(field).filter(|_| field != 0) else { return false };
        let is_along = namesakes(lineage, self.place, place.parent).any(|other| other.is_in(version));
        let was_neighbor =
            |other: &Place| other.standing.mask.is_none() && meet(self.room_in(other), &self.present);
        is_along && namesakes(lineage, place, self.place.parent).any(was_neighbor)
    }
}

/// Returns the versions with the data but without the field that are nearest to one with the field.
fn arrivals(present: &[bool], continued: &[bool]) -> Vec<usize> {
    let with_data = present.iter().zip(continued).enumerate().filter(|(_, (_, has_data))| **has_data);
    let with_data = Vec::from_iter(with_data.map(|(version, (has_field, _))| (version, *has_field)));
    let changes = with_data.windows(2).filter_map(|pair| match *pair {
        [(_, true), (version, false)] | [(version, false), (_, true)] => Some(version),
        _ => None,
    });
    changes.collect()
}

/// Returns true if one masked field continues another: the operator has said so, it has moved with its name, or it was renamed with its tag.
fn is_same_data(one: &Place, other: &Place, masks: &Masks) -> bool {
    let descends = |heir: &Place, from: &Place| {
        let selecting = masks.among(&heir.ended, Effect::Masks).map(|(_, mask)| mask);
        let is_of_it =
            |ancestor: usize| from.standing.mask == Some(ancestor) || from.ended.contains(&ancestor);
        let around = heir.standing.mask.and_then(|index| masks.get(index));
        selecting.chain(around).any(|mask| mask.ancestor.is_some_and(is_of_it))
    };
    let is_retagged = one.standing.mask.is_some_and(|mask| is_tag(masks, mask))
        && one.parent == other.parent
        && most(one) == most(other);
    let is_alike = one.standing.mask == other.standing.mask && (is_retagged || are_namesakes(one, other));
    let is_declared = descends(one, other) || descends(other, one);
    if !is_alike && !is_declared {
        return false;
    }
    let here = presence(one);
    let there = presence(other).into_iter();
    !meet(there.clone(), &here) && (is_declared || adjoin(there, &here))
}

/// Returns the parts of `within` that have a name which `place` has in its own parent.
fn namesakes<'a>(lineage: &'a Lineage, place: &'a Place, within: usize) -> impl Iterator<Item = &'a Place> {
    let own = place.names.iter().map(String::as_str).filter(|_| !place.is_item);
    let names = own.chain(place.is_item.then_some(ITEMS));
    let parts = names.filter_map(move |name| lineage.places.get(within)?.parts.get(name));
    parts.flatten().filter_map(|part| lineage.places.get(*part))
}

fn is_tag(masks: &Masks, index: usize) -> bool {
    masks.get(index).is_some_and(|mask| mask.path().is_none())
}

fn are_namesakes(one: &Place, other: &Place) -> bool {
    one.names.iter().any(|name| other.names.contains(name))
}

/// Returns the most that a place can hold in any version.
fn most(place: &Place) -> Content {
    place.contents.iter().flatten().copied().max().unwrap_or_default()
}

fn presence(place: &Place) -> Vec<bool> {
    place.contents.iter().map(|content| content.unwrap_or_default() != Content::Nothing).collect()
}

/// Returns true if a version has both.
fn meet(one: impl Iterator<Item = bool>, other: &[bool]) -> bool {
    one.zip(other).any(|(one, other)| one && *other)
}

/// Returns true if a version with one of them follows a version with the other.
fn adjoin(one: impl Iterator<Item = bool> + Clone, other: &[bool]) -> bool {
    meet(one.clone().skip(1), other) || meet(one, other.get(1..).unwrap_or_default())
}
