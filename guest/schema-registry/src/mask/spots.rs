//! Spells the paths to the values of one version, for messages.

use std::collections::{BTreeMap, VecDeque};

use super::position::spelled;
use super::selector::{At, Cover, Selector};
use super::shape::{Label, Shape};

/// The number of paths to one place that a message names. One more shows that there are more, as in a recursive type.
pub(super) const MAX_PATHS: usize = 8;
/// The limits for the steps of the search, and for a path.
const MAX_STEPS: usize = 100_000;
const MAX_PATH_BYTES: usize = 200;

/// A value, on one way to it.
pub(crate) struct Spot<'a> {
    pub(super) node: usize,
    pub(super) path: String,
    /// The name of the innermost field on the way.
    pub(super) name: &'a str,
    pub(super) places: Vec<usize>,
    pub(super) cover: Option<Cover>,
}

/// Returns the values of a version, those with the shortest paths first.
pub(crate) fn spots<'a>(shape: &'a Shape, root: usize, selector: &Selector<'_>) -> Vec<Spot<'a>> {
    let mut found = Vec::new();
    let mut visits = BTreeMap::<(usize, At), usize>::new();
    let mut pending = VecDeque::from([(root, selector.top(), "$".to_owned(), "")]);
    let mut steps = 0;
    while let Some((node, at, path, name)) = pending.pop_front() {
        let count = visits.entry((node, at.clone())).or_default();
        *count += 1;
        if *count > MAX_PATHS + 1 || path.len() > MAX_PATH_BYTES || steps > MAX_STEPS {
            continue;
        }
        let cover = selector.cover(&at, selector.within(shape, &[node]));
        let inside = at.covered(cover);
        for branch in shape.with_branches(&[node]) {
            for (label, part) in shape.edges(branch).iter().filter(|(label, _)| *label != Label::Branch) {
                let own = label.field().map(|field| field.name.as_str());
                let longer =
                    own.map_or_else(|| format!("{path}[*]"), |own| format!("{path}.{}", spelled(own)));
                pending.push_back((
                    *part,
                    selector.step(&inside, branch, label),
                    longer,
                    own.unwrap_or(name),
                ));
                steps += 1;
            }
        }
        found.push(Spot { node, path, name, places: at.places, cover });
    }
    found
}

/// Returns the path to all fields with this name.
pub(crate) fn anywhere(name: &str) -> String {
    format!("$..{}", spelled(name))
}
