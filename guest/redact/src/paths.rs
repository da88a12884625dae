//! Sets of paths to fields of a JSON text.

use field_paths::{Path, Step};

/// The maximum number of paths in a rule.
pub(crate) const PATHS_MAX: usize = 64;

/// A set of paths, organized as a tree by steps, so that each value in a text is compared with at most one
/// node.
#[derive(Debug, Default)]
pub(crate) struct Paths {
    root: Node,
    /// The members that match at any depth.
    anywhere: Node,
}

/// The paths of one kind that match the steps to a value.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Way<'p> {
    /// `None` if no path from the top matches.
    node: Option<&'p Node>,
    /// `None` if there are no such members, which saves the lookup.
    anywhere: Option<&'p Node>,
}

/// The position after a path's first steps.
#[derive(Debug, Default)]
struct Node {
    /// Whether a path ends here.
    is_field: bool,
    /// The node after the step to every element.
    each: Option<Box<Node>>,
    /// The nodes after the steps to members, sorted by the first bytes of their names, then by the names.
    members: Vec<Member>,
    /// A bit for each length in bytes that a member's name has. The longest names share the last bit.
    lengths: u64,
}

/// A member on a path.
#[derive(Debug)]
struct Member {
    beginning: u64,
    name: String,
    node: Node,
}

impl Paths {
    pub(crate) fn new(paths: Vec<Path>) -> Self {
        let mut root = Node::default();
        let mut anywhere = Node::default();
        for path in paths {
            let field = match path {
                Path::Steps(steps) => steps.into_iter().fold(&mut root, Node::behind),
                Path::Anywhere(name) => anywhere.behind(Step::Member(name)),
            };
            field.is_field = true;
        }
        Self { root, anywhere }
    }

    /// Returns the position at the top of a text.
    pub(crate) fn way(&self) -> Way<'_> {
        Way { node: self.root.open(), anywhere: self.anywhere.open() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.way().is_closed()
    }
}

impl<'p> Way<'p> {
    /// Returns true if no path continues from here.
    pub(crate) fn is_closed(self) -> bool {
        self.node.is_none() && self.anywhere.is_none()
    }

    /// Returns true if a path ends here.
    pub(crate) fn is_field(self) -> bool {
        self.node.is_some_and(|node| node.is_field)
    }

    /// Returns the position at the elements of an array.
    pub(crate) fn element(self) -> Self {
        Self { node: self.node.and_then(|node| node.each.as_deref()), ..self }
    }

    /// Returns the position at the member with this name. If the member matches at any depth, other paths are
    /// irrelevant, because the whole member is taken.
    pub(crate) fn member(self, name: &str) -> Self {
        let member = |node: Option<&'p Node>| node.and_then(|node| node.member(name));
        Self { node: member(self.anywhere).or_else(|| member(self.node)), ..self }
    }
}

impl Node {
    /// Returns the node, or `None` if no path continues from it.
    fn open(&self) -> Option<&Self> {
        if self.each.is_none() && self.members.is_empty() { None } else { Some(self) }
    }

    /// Returns the node after this step and creates it if necessary.
    fn behind(&mut self, step: Step) -> &mut Self {
        let Step::Member(name) = step else { return self.each.get_or_insert_default() };
        self.lengths |= length_bit(&name);
        let place = match self.place(&name) {
            Ok(place) => place,
            Err(place) => {
                let member = Member { beginning: beginning(&name), name, node: Self::default() };
                self.members.insert(place, member);
                place
            }
        };
        match self.members.get_mut(place) {
            Some(member) => &mut member.node,
            // The member exists at the place that was just found or filled.
            None => self.each.get_or_insert_default(),
        }
    }

    /// Returns the node after the step to the member with this name.
    fn member(&self, name: &str) -> Option<&Self> {
        if self.lengths & length_bit(name) == 0 {
            return None;
        }
        self.members.get(self.place(name).ok()?).map(|member| &member.node)
    }

    /// Returns the position of the member with this name, or the position at which to insert it.
    fn place(&self, name: &str) -> Result<usize, usize> {
        let wanted = beginning(name);
        self.members.binary_search_by(|member| {
            member.beginning.cmp(&wanted).then_with(|| member.name.as_str().cmp(name))
        })
    }
}

/// Returns the first eight bytes of a name as a number, which is enough to distinguish most names.
fn beginning(name: &str) -> u64 {
    name.bytes().take(8).fold(0, |number, byte| number << 8 | u64::from(byte))
}

fn length_bit(name: &str) -> u64 {
    1 << name.len().min(63)
}
