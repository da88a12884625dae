//! Words what the operator has to know about the masks of one version. Each sentence is about the schema, and lacks its subject.

use std::collections::{BTreeMap, BTreeSet};

use super::keys::{Masks, OPTIONAL, Replacement};
use super::lineage::{Lineage, Release};
use super::selector::{Cover, Selector};
use super::shape::{Content, Shape};
use super::spots::{MAX_PATHS, Spot, anywhere};
use super::suspects::Suspect;

/// The number of masks that one sentence offers as the origin of a field's data.
const MAX_ORIGINS: usize = 3;
/// The number of uses of masked types that are examined.
const MAX_RECORDS: usize = 256;

/// Asks the operator whether a suspect holds masked data.
pub(crate) fn question(suspect: &Suspect, spots: &[Spot<'_>], lineage: &Lineage, masks: &Masks) -> String {
    let lost = masks.names(suspect.masks.get(..MAX_PATHS).unwrap_or(&suspect.masks));
    if suspect.place == 0 {
        return format!("declares no fields, but an earlier version had {lost}: use a version with fields");
    }
    let (own, others): (Vec<&Spot<'_>>, Vec<_>) =
        spots.iter().partition(|spot| spot.places.contains(&suspect.place));
    let mut paths = Vec::from_iter(BTreeSet::from_iter(own.iter().map(|spot| spot.path.clone())));
    let known = lineage.places.get(suspect.place).and_then(|place| place.names.first());
    let name = own.first().map(|spot| spot.name).or(known.map(String::as_str)).unwrap_or_default();
    let wide = (!name.is_empty()).then(|| anywhere(name));
    if let Some(wide) = wide.clone().filter(|_| paths.is_empty() || own.len() > MAX_PATHS) {
        paths = vec![wide];
    }
    // An array has the name of its items.
    let is_same_field = |spot: &Spot<'_>| {
        own.iter().any(|own| own.path.trim_end_matches("[*]") == spot.path.trim_end_matches("[*]"))
    };
    let is_unique = others.iter().all(|spot| spot.name != name || is_same_field(spot));
    let to_mask = wide.filter(|_| paths.len() > 1 && is_unique).unwrap_or_else(|| paths.join(","));
    let origins = suspect.masks.iter().take(MAX_ORIGINS);
    let offers = Vec::from_iter(origins.map(|mask| format!("`--mask '{to_mask}={}'`", masks.name(*mask))));
    let finding = if suspect.is_replacement {
        format!(
            "lacks the masked field {lost} of another version, whose data could be in {}",
            paths.join(" and ")
        )
    } else {
        format!(
            "has {}, which is masked for now, because it could hold the data of the masked field {lost} of another version",
            paths.join(" and ")
        )
    };
    format!(
        "{finding}: deploy with {} if so, or with `--unmask '{}'` if that field may stay readable",
        offers.join(" or "),
        paths.join(",")
    )
}

pub(crate) fn unfit(path: &str) -> String {
    format!(
        "does not allow the replacement for {path}: choose a value that fits with `--mask '{path}=VALUE'`"
    )
}

pub(crate) fn lacking(path: &str) -> String {
    format!(
        "allows no automatic replacement for {path}, so records with that field are held back: choose a value that fits with \
         `--mask '{path}=VALUE'`"
    )
}

pub(crate) fn orphaned(path: &str) -> String {
    format!(
        "does not declare the masked field {path}, and neither does another version: if the field has another path, its data \
         is stored readable until you `--mask` that; if these records rightly lack it, deploy with \
         `--config 'schema-registry.{OPTIONAL}{path}=true'`"
    )
}

/// Names the masked strings that readers may be unable to parse.
pub(crate) fn unknown_annotations(spots: &[Spot<'_>], shape: &Shape, selector: &Selector<'_>) -> Vec<String> {
    let mut by_node = BTreeMap::new();
    for spot in spots {
        let chosen = spot.cover.and_then(|cover| selector.replacements(cover).into_iter().next());
        let mut annotations = shape.alternatives(spot.node).filter_map(|node| node.annotation.as_deref());
        let unknown = annotations.find(|annotation| annotation.sample.is_none());
        if let Some(annotation) = unknown.filter(|_| chosen == Some(&Replacement::Auto)) {
            let Spot { path, .. } = spot;
            by_node.entry(spot.node).or_insert_with(|| format!(
                "says that {path} is a {}, which its readers may parse: if they cannot read `***`, deploy with `--mask '{path}=VALUE'`",
                annotation.name
            ));
        }
    }
    by_node.into_values().collect()
}

/// Names the readable uses of a field that a mask covers where its type is used too.
pub(crate) fn other_uses(spots: &[Spot<'_>], lineage: &Lineage) -> Vec<String> {
    let places =
        |spot: &Spot<'_>| Vec::from_iter(spot.places.iter().filter_map(|place| lineage.places.get(*place)));
    let mut masked = BTreeMap::new();
    for spot in spots {
        let mask = spot.cover.and_then(Cover::mask);
        for place in
            places(spot).into_iter().filter(|place| mask.is_some_and(|mask| place.ended.contains(&mask)))
        {
            masked.entry(place.declaration).or_insert(&spot.path);
        }
    }
    let mut sentences = Vec::new();
    for spot in spots.iter().filter(|spot| spot.cover.is_none()) {
        let mut open = places(spot).into_iter().filter(|place| place.standing.release == Release::None);
        if let Some(first) = open.find_map(|place| masked.remove(&place.declaration)) {
            let wide = anywhere(spot.name);
            sentences.push(format!(
                "has the masked field {first} also at {}, where it stays readable: deploy with `--mask '{wide}'`, or with \
                 `--unmask '{wide}'` if that is intended",
                spot.path
            ));
        }
    }
    sentences
}

/// Names the readable uses of a type of record that is masked as a whole elsewhere.
pub(crate) fn other_records(spots: &[Spot<'_>], shape: &Shape, lineage: &Lineage) -> Vec<String> {
    let records = |spot: &Spot<'_>| {
        shape.with_branches(&[spot.node]).into_iter().filter(|node| shape.is_own_record(*node))
    };
    let mut masked = BTreeMap::new();
    for spot in spots.iter().filter(|spot| spot.cover.and_then(Cover::mask).is_some()) {
        records(spot).for_each(|node| _ = masked.entry(node).or_insert(&spot.path));
    }
    let is_within =
        |inner: &str, outer: &str| inner.strip_prefix(outer).is_some_and(|rest| rest.starts_with(['.', '[']));
    let has_readable_part = |outer: &Spot<'_>| {
        spots
            .iter()
            .any(|spot| spot.cover.is_none() && is_within(&spot.path, &outer.path) && is_open(spot, lineage))
    };
    let mut settled: Vec<&str> = Vec::new();
    let mut sentences = Vec::new();
    // The whole value has no path with which it could be masked.
    for spot in spots.iter().skip(1).filter(|spot| spot.cover.is_none()) {
        let Some(first) = records(spot).find_map(|node| masked.get(&node)) else { continue };
        let Spot { path, .. } = spot;
        if settled.len() == MAX_RECORDS || settled.iter().any(|outer| is_within(path, outer)) {
            continue;
        }
        settled.push(path);
        if is_open(spot, lineage) && has_readable_part(spot) {
            sentences.push(format!(
                "has the type of the masked field {first} also at {path}, where it stays readable: deploy with `--mask '{path}'`, \
                 or with `--unmask '{path}'` if that is intended"
            ));
        }
    }
    sentences
}

/// Returns true unless the operator has released or listed a value.
fn is_open(spot: &Spot<'_>, lineage: &Lineage) -> bool {
    let mut places = spot.places.iter().filter_map(|place| lineage.places.get(*place));
    places.any(|place| place.standing.release == Release::None && !place.standing.is_listed)
}

/// Names the JSON members that a tag masks in all branches, although only some have it.
pub(crate) fn partly_tagged(spots: &[Spot<'_>], shape: &Shape, masks: &Masks) -> Vec<String> {
    let is_tag = |mask: usize| masks.get(mask).is_some_and(|mask| mask.path().is_none());
    let mut tagged = BTreeSet::new();
    let mut untagged = BTreeSet::new();
    for spot in spots.iter().filter(|spot| spot.cover.and_then(Cover::mask).is_some_and(is_tag)) {
        if masks.has_any_tag(&Vec::from_iter(shape.alternatives(spot.node).flat_map(|node| &node.tags))) {
            tagged.insert(&spot.path);
        } else if shape.content(&[spot.node]) != Content::Anything {
            untagged.insert(&spot.path);
        }
    }
    let sentence = |path| {
        format!(
            "declares {path} several times, and all of these are masked although only some have the tag: tag all, or name them apart"
        )
    };
    tagged.intersection(&untagged).filter(|_| shape.hides_branches).map(sentence).collect()
}

/// Returns the names that only masked fields have.
pub(crate) fn masked_names(spots: &[Spot<'_>], shape: &Shape) -> BTreeSet<String> {
    let readable = spots.iter().filter(|spot| spot.cover.is_none() && !shape.has_parts(&[spot.node]));
    let readable = BTreeSet::from_iter(readable.map(|spot| spot.name));
    let masked = spots.iter().filter(|spot| spot.cover.is_some() && !readable.contains(spot.name));
    masked.map(|spot| spot.name.to_owned()).collect()
}
