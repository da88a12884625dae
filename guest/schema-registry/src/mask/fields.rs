//! Finds which fields of several versions are the same field: those with one name, and those that the format declares as renamed.

use std::collections::{BTreeMap, BTreeSet};

use super::shape::{Field, Label, Shape};

/// A node of one version.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Typed {
    pub(super) version: usize,
    pub(super) node: usize,
}

/// A field as one version declares it.
#[derive(Clone, Copy)]
pub(super) struct Declared<'a> {
    pub(super) label: &'a Label,
    pub(super) field: &'a Field,
    pub(super) value: Typed,
    pub(super) record: Typed,
    /// The name of its record's type.
    owner: &'a str,
}

/// Things that have turned out to be the same, with the versions that have any of them.
struct Same<T> {
    members: Vec<T>,
    versions: BTreeSet<usize>,
}

impl<T> Same<T> {
    fn new() -> Self {
        Self { members: Vec::new(), versions: BTreeSet::new() }
    }

    fn add(&mut self, member: T, version: usize) {
        self.members.push(member);
        self.versions.insert(version);
    }

    fn absorb(&mut self, other: Self) {
        self.members.extend(other.members);
        self.versions.extend(other.versions);
    }

    /// Returns true unless a version has both, which proves that they differ.
    fn may_be(&self, other: &Self) -> bool {
        self.versions.is_disjoint(&other.versions)
    }
}

/// Returns each field of these records with all its declarations. At the top, a number means nothing in a message of another name.
pub(super) fn follow<'a>(shapes: &[&'a Shape], records: &[Typed], is_top: bool) -> Vec<Vec<Declared<'a>>> {
    let mut all = Vec::new();
    for record in same_types(shapes, records) {
        let by_name = by_name(shapes, &record.members);
        let renames = renames(shapes, &by_name, is_top);
        all.extend(merged(by_name, &renames));
    }
    all
}

/// Keeps the branches of a union apart. A type may get another name.
fn same_types(shapes: &[&Shape], records: &[Typed]) -> Vec<Same<Typed>> {
    let mut by_name = BTreeMap::new();
    for record in records {
        let name = shapes.get(record.version).and_then(|shape| shape.name(record.node));
        by_name.entry(name).or_insert_with(Same::new).add(*record, record.version);
    }
    let mut all: Vec<Same<Typed>> = Vec::new();
    for named in by_name.into_values() {
        match all.iter_mut().find(|known| known.may_be(&named)) {
            Some(known) => known.absorb(named),
            None => all.push(named),
        }
    }
    all
}

type ByName<'a> = BTreeMap<&'a str, Same<Declared<'a>>>;

fn by_name<'a>(shapes: &[&'a Shape], records: &[Typed]) -> ByName<'a> {
    let mut all = ByName::new();
    for &record in records {
        let Typed { version, node } = record;
        let Some(shape) = shapes.get(version) else { continue };
        let owner = simple(shape.name(node).unwrap_or_default());
        for (label, node) in shape.edges(node) {
            let Some(field) = label.field() else { continue };
            let declared = Declared { label, field, value: Typed { version, node: *node }, record, owner };
            all.entry(&field.name).or_insert_with(Same::new).add(declared, version);
        }
    }
    all
}

/// Returns the pairs of names that an alias links, or a number that keeps its kind of content from one version to the next.
fn renames<'a>(shapes: &[&Shape], by_name: &ByName<'a>, is_top: bool) -> BTreeSet<(&'a str, &'a str)> {
    let content = |value: Typed| shapes.get(value.version).map(|shape| shape.content(&[value.node]));
    let mut pairs = BTreeSet::new();
    let mut numbered: Vec<&Declared<'_>> = Vec::new();
    for one in by_name.values().flat_map(|same| &same.members) {
        pairs.extend(one.field.aliases.iter().map(|alias| (alias.as_str(), one.field.name.as_str())));
        numbered.extend(one.field.number.map(|_| one));
    }
    numbered.sort_unstable_by_key(|one| (one.field.number, one.value.version));
    for same_number in numbered.chunk_by(|one, other| one.field.number == other.field.number) {
        for (place, old) in same_number.iter().enumerate() {
            let later = same_number.iter().skip(place + 1);
            for new in later.take_while(|new| new.value.version <= old.value.version + 1) {
                let is_renamed = old.field.name != new.field.name
                    && (!is_top || old.owner == new.owner)
                    && content(old.value) == content(new.value);
                pairs.extend(is_renamed.then_some((old.field.name.as_str(), new.field.name.as_str())));
            }
        }
    }
    pairs
}

/// Joins the renamed fields. Converters number the fields by their order, so a number alone proves nothing if a version has both.
fn merged<'a>(mut by_name: ByName<'a>, renames: &BTreeSet<(&'a str, &'a str)>) -> Vec<Vec<Declared<'a>>> {
    let mut joined_to = BTreeMap::<&str, &str>::new();
    for pair in renames {
        let [old, new] = [pair.0, pair.1].map(|mut name| {
            while let Some(other) = joined_to.get(name) {
                name = other;
            }
            name
        });
        let may_be = by_name.get(old).zip(by_name.get(new)).is_some_and(|(old, new)| old.may_be(new));
        if may_be && let Some(same) = by_name.remove(old) {
            by_name.entry(new).or_insert_with(Same::new).absorb(same);
            joined_to.insert(old, new);
        }
    }
    by_name.into_values().map(|same| same.members).collect()
}

/// Returns a type's name without its package, because a new package does not make another type.
pub(super) fn simple(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}
