//! Finds the strongly connected components of a graph by Kosaraju's method. It uses no recursion, because clients determine the depth.

use std::collections::{BTreeMap, BTreeSet};

type Edges<N> = BTreeMap<N, Vec<N>>;

pub(super) struct Graph<N> {
    successors: Edges<N>,
    predecessors: Edges<N>,
}

/// The component of a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) component: usize,
    /// The highest number of other components on a path to it.
    pub(super) depth: usize,
    pub(super) is_alone: bool,
}

impl<N> Default for Graph<N> {
    fn default() -> Self {
        Self { successors: Edges::new(), predecessors: Edges::new() }
    }
}

impl<N: Copy + Ord> Graph<N> {
    pub(super) fn add(&mut self, from: N, to: N) {
        self.successors.entry(from).or_default().push(to);
        self.predecessors.entry(to).or_default().push(from);
    }

    pub(super) fn places(&self) -> BTreeMap<N, Place> {
        let mut seen = BTreeSet::new();
        let finished = self.successors.keys().flat_map(|root| explore(&self.successors, *root, &mut seen));
        let finished = Vec::from_iter(finished);
        let mut seen = BTreeSet::new();
        let mut places = BTreeMap::<N, Place>::new();
        // In this order, each component follows all that lead to it.
        for (component, root) in finished.into_iter().rev().enumerate() {
            let members = explore(&self.predecessors, root, &mut seen);
            let before = members.iter().filter_map(|member| self.predecessors.get(member)).flatten();
            let depth = before.filter_map(|node| Some(places.get(node)?.depth + 1)).max().unwrap_or(0);
            let place = Place { component, depth, is_alone: members.len() == 1 };
            places.extend(members.into_iter().map(|member| (member, place)));
        }
        places
    }
}

/// Returns the new nodes that can be reached from the root, in the order in which a depth-first search leaves them.
fn explore<N: Copy + Ord>(edges: &Edges<N>, root: N, seen: &mut BTreeSet<N>) -> Vec<N> {
    let entered = |node: N| (node, edges.get(&node).into_iter().flatten());
    let mut path = Vec::from_iter(seen.insert(root).then(|| entered(root)));
    let mut finished = Vec::new();
    while let Some((node, rest)) = path.last_mut() {
        if let Some(next) = rest.find(|next| seen.insert(**next)) {
            path.push(entered(*next));
        } else {
            finished.push(*node);
            path.pop();
        }
    }
    finished
}
