//! Compares a schema with an earlier version, to find where the data of masked fields may have gone.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use field_paths::Path;

use super::keys::{Masks, Position, Set};
use super::plan::Retired;
use super::shape::{Content, Label, Shape};
use super::states::TOO_LARGE;

/// The limit for the places that are compared.
const MAX_PLACES: usize = 100_000;
/// A deeper field is reported by the path of a field around it.
const MAX_PATH_BYTES: usize = 256;

/// Masks that have lost their fields, and the paths of unmasked fields that could hold the data now.
pub(crate) type Suspicion = (Set, BTreeSet<String>);

#[derive(Default)]
pub(crate) struct Changes {
    /// The masks that have lost a field since that version.
    pub(crate) affected: Set,
    pub(crate) suspicions: Vec<Suspicion>,
    pub(crate) retired: Retired,
}

/// A place in one version. It has no nodes if that version lacks it.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Side {
    nodes: Vec<usize>,
    at: Position,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    old: Side,
    new: Side,
    /// The message and number of the removed Protobuf field that contains this place.
    removed: Option<(usize, u32)>,
}

/// A field of several alternative types.
#[derive(Default)]
struct Field<'a> {
    nodes: Vec<usize>,
    names: Vec<&'a str>,
    number: Option<u32>,
}

struct Comparison<'a> {
    old: &'a Shape,
    new: &'a Shape,
    masks: &'a Masks,
    wanted: Set,
    pending: VecDeque<(Place, String)>,
    changes: Changes,
    /// The masks of fields that are gone, each with the least content that could hold the field.
    lost: Vec<(Set, Content)>,
    /// The new fields that no key names.
    added: Vec<(String, Content)>,
    /// The keys that name a field of the earlier version, and those that name a new field.
    name_old: Set,
    name_added: Set,
}

/// Finds what has happened to the fields of the `wanted` masks.
pub(crate) fn compare(
    old: &Shape,
    new: &Shape,
    root: usize,
    masks: &Masks,
    wanted: Set,
) -> Result<Changes, String> {
    let side = |nodes| Side { nodes, at: masks.top(Set::MAX) };
    let top = Place { old: side(predecessors(old, new, root)), new: side(vec![root]), removed: None };
    let (pending, changes) = ([(top, "$".to_owned())].into(), Changes::default());
    let (lost, added) = (Vec::new(), Vec::new());
    let mut comparison =
        Comparison { old, new, masks, wanted, pending, changes, lost, added, name_old: 0, name_added: 0 };
    let mut seen = BTreeSet::new();
    while let Some((place, path)) = comparison.pending.pop_front() {
        if seen.len() + comparison.pending.len() > MAX_PLACES {
            return Err(TOO_LARGE.to_owned());
        }
        if seen.insert(place.clone()) {
            comparison.visit(&place, &path);
        }
    }
    Ok(comparison.conclude())
}

/// Returns the types that records of this root had before. Only a Protobuf file has several roots.
fn predecessors(old: &Shape, new: &Shape, root: usize) -> Vec<usize> {
    let named = || (0..old.0.len()).filter_map(|node| Some((node, old.name(node)?)));
    let is_numbered =
        |node| !old.parts(&[node], |label| matches!(label, Label::Field(_, Some(_)))).is_empty();
    let messages = || named().filter(|(node, _)| is_numbered(*node));
    // A new package does not make another type.
    let simple = |name: &str| name.rsplit('.').next().map(str::to_owned);
    let same = messages().find(|(_, name)| new.name(root) == Some(name));
    match same.or_else(|| messages().find(|(_, name)| new.name(root).and_then(simple) == simple(name))) {
        Some((node, _)) => vec![node],
        None => {
            let kept: BTreeSet<_> = (0..new.0.len()).filter_map(|node| new.name(node).map(simple)).collect();
            let gone = messages().filter(|(_, name)| !kept.contains(&simple(name))).map(|(node, _)| node);
            gone.chain((root == 0).then_some(0)).collect()
        }
    }
}

impl Comparison<'_> {
    fn visit(&mut self, place: &Place, path: &str) {
        let Place { old, new, removed } = place;
        self.name_old |= old.at.ended;
        self.name_added |= if old.nodes.is_empty() { new.at.ended } else { 0 };
        let masked = old.at.ended & self.wanted;
        if masked != 0 && new.nodes.is_empty() {
            self.changes.affected |= masked;
            self.changes.retired.extend(removed);
            self.lost.push((masked, self.old.content(&old.nodes).max(Content::Choice)));
        } else if masked != 0 {
            self.changes.affected |= masked & !new.at.ended;
            if new.at.ended == 0 {
                self.changes.suspicions.push((masked, [path.to_owned()].into()));
            } else if new.at.ended & masked != 0 {
                // A field may have moved out of a masked record.
                self.pair_types(place, path);
            }
        } else if new.at.ended & if old.nodes.is_empty() { Set::MAX } else { self.masks.active } == 0 {
            let content = self.new.content(&new.nodes);
            if content > self.old.content(&old.nodes) {
                self.name_added |= new.at.ended;
                self.added.extend((new.at.ended == 0).then(|| (path.to_owned(), content)));
            }
            self.pair_types(place, path);
        }
    }

    /// Compares each branch with that of the same name, and all others together.
    fn pair_types(&mut self, place: &Place, path: &str) {
        let (mut olds, mut news) = (self.old.with_branches(&place.old.nodes), Vec::new());
        for new in self.new.with_branches(&place.new.nodes) {
            let name = self.new.name(new);
            match olds.iter().position(|old| name.is_some() && self.old.name(*old) == name) {
                Some(index) => self.pair_parts(place, &[olds.remove(index)], &[new], path),
                None => news.push(new),
            }
        }
        self.pair_parts(place, &olds, &news, path);
    }

    fn pair_parts(&mut self, place: &Place, olds: &[usize], news: &[usize], path: &str) {
        let (masks, wanted) = (self.masks, self.wanted);
        let side = |outer: &Side, Field { nodes, names, .. }| {
            let mut at = masks.step(outer.at, &names);
            at.ended |= outer.at.ended & wanted;
            if nodes.is_empty() { Side::default() } else { Side { nodes, at } }
        };
        let mut add = |old, new, step: &str, removed| {
            let (old, new) = (side(&place.old, old), side(&place.new, new));
            let path = if path.len() < MAX_PATH_BYTES { [path, step].concat() } else { path.to_owned() };
            if !old.nodes.is_empty() || !new.nodes.is_empty() {
                self.pending.push_back((Place { old, new, removed: place.removed.or(removed) }, path));
            }
        };
        let (mut before, now) = (fields(self.old, olds), fields(self.new, news));
        let paired: Vec<_> =
            now.into_iter().map(|(name, field)| (name, before.remove(name), field)).collect();
        for (name, same, field) in paired {
            let is_renamed = |old: &&str, known: &mut Field<'_>| {
                field.names.contains(old) || known.number.is_some() && known.number == field.number
            };
            let old = same.or_else(|| before.extract_if(.., is_renamed).next().map(|(_, old)| old));
            add(old.unwrap_or_default(), field, &member(name), None);
        }
        let message = news.iter().copied().find(|node| self.new.name(*node).is_some());
        for old in before.into_values() {
            let removed = message.zip(old.number);
            add(old, Field::default(), "", removed);
        }
        add(entries(self.old, olds, None), entries(self.new, news, None), "[*]", None);
        let names = [place.old.at, place.new.at].into_iter().flat_map(|mut from_top| {
            from_top.open &= !masks.anywhere;
            masks.names(from_top)
        });
        for name in names {
            add(
                entries(self.old, olds, Some(name)),
                entries(self.new, news, Some(name)),
                &member(name),
                None,
            );
        }
    }

    fn conclude(mut self) -> Changes {
        // Such a field has moved to a place that its mask covers too.
        self.lost.retain(|(masks, _)| masks & self.name_added == 0);
        let lost: BTreeSet<Set> = self.lost.iter().map(|(masks, _)| *masks).collect();
        let least = self.lost.iter().map(|(_, content)| *content).min();
        let fitting = self.added.into_iter().filter(|(_, content)| Some(*content) >= least);
        let paths: BTreeSet<String> = fitting.map(|(path, _)| path).collect();
        // Each lost field needs an answer of its own, and a key for an old field is none.
        let answers = (self.name_added & !self.name_old).count_ones() as usize;
        if answers < lost.len() && !paths.is_empty() {
            self.changes.suspicions.push((lost.into_iter().fold(0, |all, masks| all | masks), paths));
        }
        self.changes
    }
}

fn fields<'a>(shape: &'a Shape, nodes: &[usize]) -> BTreeMap<&'a str, Field<'a>> {
    let mut all = BTreeMap::<&str, Field<'_>>::new();
    for (label, node) in nodes.iter().flat_map(|node| shape.edges(*node)) {
        if let Label::Field(names, number) = label
            && let Some(name) = names.first()
        {
            let field = all.entry(name).or_default();
            field.nodes.push(*node);
            field.names.extend(names.iter().map(String::as_str));
            field.number = *number;
        }
    }
    all
}

/// Returns the values of maps that have this name, or else all items and values.
fn entries<'a>(shape: &Shape, nodes: &[usize], name: Option<&'a str>) -> Field<'a> {
    let nodes =
        shape.parts(nodes, |label| *label == Label::Values || *label == Label::Items && name.is_none());
    Field { nodes, names: name.into_iter().collect(), number: None }
}

/// Returns the step to a field. Only `[*]` selects one whose name no path can contain.
fn member(name: &str) -> String {
    Path::parse(&format!("$..{name}")).map_or_else(|| "[*]".to_owned(), |_| format!(".{name}"))
}
