//! Lays all versions of a subject over each other, so that each field has one place, whatever its names have been.

use std::collections::{BTreeMap, BTreeSet};

use super::fields::{self, Declared, Typed};
use super::keys::{Effect, Masks};
use super::messages::{self, Relatives};
use super::position::Position;
use super::shape::{Content, Label, Shape};
use super::states::{States, TOO_LARGE};

/// The limit for the places of all versions together, which bounds the memory.
const MAX_CELLS: usize = 2_000_000;
/// The name under which a place has its items, and the values of its map.
pub(super) const ITEMS: &str = "[*]";

/// Place 0 is the whole value. Where a type is used twice and no mask tells the uses apart, both share their places.
pub(crate) struct Lineage {
    pub(super) places: Vec<Place>,
    /// The number of each version among those that have this type of record, the oldest first.
    numbers: Vec<Option<usize>>,
    /// The masks whose fields another type of record has.
    elsewhere: BTreeSet<usize>,
    pub(crate) weight: usize,
}

#[derive(Default)]
pub(super) struct Place {
    /// The first place that has this one as a part.
    pub(super) parent: usize,
    /// Whether it has the items of its parent, whose names it then has too.
    pub(super) is_item: bool,
    pub(super) names: Vec<String>,
    /// The parts by each of their names. The branches of a union may have fields of the same name.
    pub(super) parts: BTreeMap<String, Vec<usize>>,
    /// The fields of each of its types of record, if it is a union of several.
    branches: BTreeSet<(Typed, usize)>,
    pub(super) numbered: Vec<Numbered>,
    /// Whether it is a field of a record that the schema's author has defined.
    pub(super) is_own_field: bool,
    /// Whether the latest version that has it gives it the tag of a mask.
    pub(super) is_tagged: bool,
    /// What it can hold in each version, or `None` if that version lacks it.
    pub(super) contents: Vec<Option<Content>>,
    /// The first of the places that a version declares together with it, because it uses their type twice.
    pub(super) declaration: usize,
    /// The entries that select it under any of its names.
    pub(super) ended: Vec<usize>,
    pub(super) standing: Standing,
    /// Whether it or one of its parts is masked.
    pub(super) leads_to_mask: bool,
}

/// The number that a field has in one version.
pub(super) struct Numbered {
    pub(super) number: u32,
    pub(super) version: usize,
    pub(super) place: usize,
}

/// What the keys say about a place, also through the places around it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Standing {
    pub(super) mask: Option<usize>,
    pub(super) release: Release,
    pub(super) is_listed: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Release {
    #[default]
    None,
    /// By a path such as `$..name`.
    ByName,
    Exact,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    values: Vec<Typed>,
    position: Position,
    standing: Standing,
}

struct Builder<'a> {
    shapes: Vec<&'a Shape>,
    masks: &'a Masks,
    relatives: Relatives<'a>,
    states: States<State>,
    places: Vec<Place>,
    /// A place for each field or item that a version declares.
    declared: BTreeMap<*const Label, usize>,
}

impl Lineage {
    /// Follows the fields of all versions, the oldest first. In Protobuf, `message` is the type of the records.
    pub(crate) fn new(shapes: &[&Shape], message: Option<&str>, masks: &Masks) -> Result<Self, String> {
        let mut numbers = Vec::new();
        let mut used = Vec::new();
        let mut values = Vec::new();
        for (shape, roots) in shapes.iter().zip(messages::roots(shapes, message)) {
            let version = used.len();
            numbers.push((!roots.is_empty()).then_some(version));
            used.extend(roots.first().map(|_| *shape));
            values.extend(roots.into_iter().map(|node| Typed { version, node }));
        }
        let relatives = messages::relatives(shapes, message, masks)?;
        let position = relatives.top.clone().tagged(masks, &type_tags(&used, &values));
        let standing = Standing::default().at(&position, masks);
        let states = States::new(State { values, position, standing });
        let mut builder = Builder {
            shapes: used,
            masks,
            relatives,
            states,
            places: vec![Place::default()],
            declared: BTreeMap::new(),
        };
        let mut number = 0;
        while let Some(state) = builder.states.visit()? {
            builder.visit(number, &state);
            number += 1;
            if builder.places.len() * builder.shapes.len() > MAX_CELLS {
                return Err(TOO_LARGE.to_owned());
            }
        }
        let Builder { mut places, relatives, states, .. } = builder;
        mark_ways_to_masks(&mut places);
        let first_uses = Vec::from_iter((0..places.len()).map(|place| first_use(&places, place)));
        places.iter_mut().zip(first_uses).for_each(|(place, first)| place.declaration = first);
        let weight = 4 * states.weight() + places.len() * shapes.len();
        Ok(Self { places, numbers, elsewhere: relatives.matched, weight })
    }

    /// Returns the number that the version with this index has in the places.
    pub(crate) fn number(&self, index: usize) -> usize {
        self.numbers.get(index).copied().flatten().unwrap_or_default()
    }

    /// Returns the places of the parts with this name, or else of the items.
    pub(super) fn parts(&self, places: &[usize], name: &str) -> Vec<usize> {
        let each = places.iter().filter_map(|place| {
            let parts = &self.places.get(*place)?.parts;
            parts.get(name).or_else(|| parts.get(ITEMS))
        });
        let mut all = Vec::from_iter(each.flatten().copied());
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Returns the places of one record's field, without those of its namesakes in other branches of a union.
    pub(super) fn fields(&self, places: &[usize], record: Typed, name: &str) -> Vec<usize> {
        let around = || places.iter().filter_map(|place| self.places.get(*place));
        let mut all = self.parts(places, name);
        all.retain(|part| {
            around().any(|place| place.branches.is_empty() || place.branches.contains(&(record, *part)))
        });
        all
    }

    /// Returns the entries that select a field of this version.
    pub(crate) fn matched_in(&self, version: usize) -> BTreeSet<usize> {
        self.places
            .iter()
            .filter(|place| place.is_in(version))
            .flat_map(|place| &place.ended)
            .copied()
            .collect()
    }

    /// Returns the entries that select a field of any version, also in another type of record.
    pub(crate) fn matched(&self) -> BTreeSet<usize> {
        self.places.iter().flat_map(|place| &place.ended).chain(&self.elsewhere).copied().collect()
    }
}

impl Place {
    pub(super) fn is_in(&self, version: usize) -> bool {
        self.contents.get(version).is_some_and(Option::is_some)
    }

    pub(super) fn content(&self, version: usize) -> Content {
        self.contents.get(version).copied().flatten().unwrap_or_default()
    }
}

impl Standing {
    fn at(self, position: &Position, masks: &Masks) -> Self {
        let with = |effect| masks.among(&position.ended, effect);
        let releases = with(Effect::Releases).chain(with(Effect::Lists));
        let release =
            releases.map(|(_, mask)| if mask.is_from_top() { Release::Exact } else { Release::ByName });
        Self {
            mask: self.mask.or_else(|| with(Effect::Masks).next().map(|(index, _)| index)),
            release: release.fold(self.release, Ord::max),
            is_listed: self.is_listed || with(Effect::Lists).next().is_some(),
        }
    }
}

impl Builder<'_> {
    fn visit(&mut self, number: usize, state: &State) {
        let types = alternatives(&self.shapes, &state.values);
        let mut contents = vec![None; self.shapes.len()];
        for same_version in state.values.chunk_by(|one, other| one.version == other.version) {
            let nodes = Vec::from_iter(same_version.iter().map(|value| value.node));
            let Some(Typed { version, .. }) = same_version.first() else { continue };
            if let Some((content, shape)) = contents.get_mut(*version).zip(self.shapes.get(*version)) {
                *content = Some(shape.content(&nodes));
            }
        }
        if let Some(place) = self.places.get_mut(number) {
            place.contents = contents;
            place.ended.clone_from(&state.position.ended);
            place.standing = state.standing;
            let latest = state.values.chunk_by(|one, other| one.version == other.version).next_back();
            place.is_tagged |= self.masks.has_any_tag(&type_tags(&self.shapes, latest.unwrap_or_default()));
        }
        let is_record =
            |one: &&Typed| self.shapes.get(one.version).is_some_and(|shape| shape.is_record(one.node));
        let records = Vec::from_iter(types.iter().filter(is_record).copied());
        let is_union = is_union(&self.shapes, &state.values);
        for declarations in fields::follow(&self.shapes, &records, number == 0) {
            self.add_field(number, state, &declarations, is_union);
        }
        let shapes = self.shapes.clone();
        let edges =
            types.iter().filter_map(|one| Some((one.version, shapes.get(one.version)?.edges(one.node))));
        let edges = edges.flat_map(|(version, all)| {
            all.iter().map(move |(label, node)| (label, Typed { version, node: *node }))
        });
        let items = Vec::from_iter(edges.filter(|(label, _)| matches!(label, Label::Items | Label::Values)));
        let entries = Vec::from_iter(
            items.iter().filter(|(label, _)| **label == Label::Values).map(|(_, value)| *value),
        );
        for name in state.position.next_names(self.masks).into_iter().filter(|_| !entries.is_empty()) {
            let position = state.position.step(self.masks, &[name], &[]);
            self.add(number, &[name], entries.clone(), position, state.standing);
        }
        let values = items.iter().map(|(_, value)| *value).collect();
        if let Some(part) =
            self.add(number, &[ITEMS], values, state.position.step(self.masks, &[], &[]), state.standing)
        {
            self.link_uses(part, items.iter().map(|(label, _)| *label));
        }
    }

    /// Links a place to the others that have one of these declarations.
    fn link_uses<'l>(&mut self, number: usize, labels: impl Iterator<Item = &'l Label>) {
        for label in labels {
            let other = *self.declared.entry(label).or_insert(number);
            let [one, other] = [number, other].map(|place| first_use(&self.places, place));
            if let Some(later) = self.places.get_mut(one.max(other)) {
                later.declaration = one.min(other);
            }
        }
    }

    fn add_field(&mut self, parent: usize, state: &State, declarations: &[Declared<'_>], is_union: bool) {
        let fields = || declarations.iter().map(|declared| declared.field);
        let spellings = fields().flat_map(|field| field.aliases.iter().chain([&field.name]));
        let names = Vec::from_iter(BTreeSet::from_iter(spellings.map(String::as_str)));
        let tags = field_tags(&self.shapes, declarations.iter(), is_union);
        let last = declarations.iter().map(|declared| declared.value.version).max();
        let latest = declarations.iter().filter(|declared| Some(declared.value.version) == last);
        let is_tagged = self.masks.has_any_tag(&field_tags(&self.shapes, latest, is_union));
        let position = state.position.step(self.masks, &names, &[]).tagged(self.masks, &tags);
        // Releasing a record does not release the fields that it has, or gets later.
        let standing = Standing { release: Release::None, ..state.standing };
        let values = declarations.iter().map(|declared| declared.value).collect();
        let Some(part) = self.add(parent, &names, values, position, standing) else { return };
        self.link_uses(part, declarations.iter().map(|declared| declared.label));
        let is_own = |record: Typed| {
            self.shapes.get(record.version).is_some_and(|shape| shape.is_own_record(record.node))
        };
        if let Some(place) = self.places.get_mut(part) {
            place.is_tagged |= is_tagged;
            place.is_own_field |= declarations.iter().any(|declared| is_own(declared.record));
        }
        let Some(place) = self.places.get_mut(parent) else { return };
        for Declared { field, record, .. } in declarations {
            place.numbered.extend(field.number.map(|number| Numbered {
                number,
                version: record.version,
                place: part,
            }));
            place.branches.extend(is_union.then_some((*record, part)));
        }
    }

    /// Adds a part to a place, unless no version has it.
    fn add(
        &mut self,
        parent: usize,
        names: &[&str],
        mut values: Vec<Typed>,
        mut position: Position,
        around: Standing,
    ) -> Option<usize> {
        values.first()?;
        values.sort_unstable();
        values.dedup();
        position = position.tagged(self.masks, &type_tags(&self.shapes, &values));
        if self.was_whole_record(&values) {
            position = position.joined(self.masks, &Position::top(self.masks));
        }
        let standing = around.at(&position, self.masks);
        let part = self.states.number(State { values, position, standing });
        let place = self.places.get_mut(parent)?;
        for name in names {
            place.parts.entry((*name).to_owned()).or_default().push(part);
        }
        let is_item = names == [ITEMS];
        let names =
            if is_item { place.names.clone() } else { names.iter().map(|name| (*name).to_owned()).collect() };
        if part == self.places.len() {
            self.places.push(Place { parent, is_item, names, declaration: part, ..Place::default() });
        }
        Some(part)
    }

    fn was_whole_record(&self, values: &[Typed]) -> bool {
        let wrapped = &self.relatives.wrapped;
        let is_wrapped = |one: &Typed| {
            self.shapes
                .get(one.version)
                .is_some_and(|shape| wrapped.contains(messages::name_of(shape, one.node)))
        };
        !wrapped.is_empty() && alternatives(&self.shapes, values).iter().any(is_wrapped)
    }
}

/// Returns these values with all their branches.
fn alternatives(shapes: &[&Shape], values: &[Typed]) -> Vec<Typed> {
    let mut all = Vec::new();
    for &Typed { version, node } in values {
        let nodes = shapes.get(version).map(|shape| shape.with_branches(&[node]));
        all.extend(nodes.into_iter().flatten().map(|node| Typed { version, node }));
    }
    all.sort_unstable();
    all.dedup();
    all
}

/// Returns true if a version lets a value be one of several types of record, and its records say which.
fn is_union(shapes: &[&Shape], values: &[Typed]) -> bool {
    let has_several = |value: &Typed| {
        shapes.get(value.version).filter(|shape| !shape.hides_branches).is_some_and(|shape| {
            shape.with_branches(&[value.node]).into_iter().filter(|node| shape.is_record(*node)).count() > 1
        })
    };
    values.iter().any(has_several)
}

/// Returns the tags of these values' types. Those of the records in a union belong to their fields instead.
fn type_tags<'a>(shapes: &[&'a Shape], values: &[Typed]) -> Vec<&'a String> {
    let is_union = is_union(shapes, values);
    let mut tags = Vec::new();
    for Typed { version, node } in alternatives(shapes, values) {
        let shape = shapes.get(version).filter(|shape| !is_union || !shape.is_record(node));
        tags.extend(shape.map(|shape| shape.tags(node)).unwrap_or_default());
    }
    tags
}

fn field_tags<'a, 'd: 'a>(
    shapes: &[&'a Shape],
    declarations: impl Iterator<Item = &'a Declared<'d>>,
    is_union: bool,
) -> Vec<&'a String> {
    let mut tags = Vec::new();
    for Declared { field, record, .. } in declarations {
        let shape = shapes.get(record.version).filter(|_| is_union);
        tags.extend(&field.tags);
        tags.extend(shape.map(|shape| shape.tags(record.node)).unwrap_or_default());
    }
    tags
}

fn first_use(places: &[Place], mut number: usize) -> usize {
    while let Some(earlier) =
        places.get(number).map(|place| place.declaration).filter(|earlier| *earlier < number)
    {
        number = earlier;
    }
    number
}

fn mark_ways_to_masks(places: &mut [Place]) {
    let mut parents = vec![Vec::new(); places.len()];
    let mut pending = Vec::new();
    for (number, place) in places.iter().enumerate() {
        pending.extend(place.standing.mask.map(|_| number));
        for part in place.parts.values().flatten() {
            parents.get_mut(*part).into_iter().for_each(|parents| parents.push(number));
        }
    }
    while let Some(number) = pending.pop() {
        places.get_mut(number).into_iter().for_each(|place| place.leads_to_mask = true);
        pending.extend(parents.get_mut(number).map(std::mem::take).unwrap_or_default());
    }
}
