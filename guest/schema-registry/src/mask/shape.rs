//! The types of a schema as a graph, in which paths are followed.

use std::collections::BTreeSet;

use field_paths::{Path, Step};
use serde_json::Value;

use super::annotation::Annotation;

/// How a type contains another one.
#[derive(PartialEq, Eq)]
pub(crate) enum Label {
    Field(Field),
    Items,
    /// The values of a map, which a path can also select by their names.
    Values,
    /// Another type of the same value, such as a branch of a union.
    Branch,
}

#[derive(Default, PartialEq, Eq)]
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) aliases: Vec<String>,
    /// Only Protobuf has it.
    pub(crate) number: Option<u32>,
    pub(crate) tags: Vec<String>,
}

/// What a value without parts can hold.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Content {
    #[default]
    Nothing,
    /// A boolean or an enum.
    Choice,
    Number,
    /// A string or bytes.
    Text,
    /// JSON whose schema says nothing about it.
    Anything,
}

#[derive(Default)]
pub(crate) struct Node {
    /// The name by which other versions know this type, if it has one.
    pub(crate) name: Option<String>,
    pub(crate) edges: Vec<(Label, usize)>,
    pub(crate) content: Content,
    pub(crate) tags: Vec<String>,
    pub(crate) annotation: Option<Box<Annotation>>,
    /// Whether its items have keys that no path can name, as in a map of Protobuf with integer keys.
    pub(crate) has_keys: bool,
}

#[derive(Default)]
pub(crate) struct Shape {
    /// Node 0 is the whole value or, in Protobuf, the first message.
    pub(crate) nodes: Vec<Node>,
    /// The messages of a Protobuf file that are no part of another. Other formats have none.
    pub(crate) outermost: Vec<usize>,
    /// True for JSON, whose records do not say which branch of a union they have.
    pub(crate) hides_branches: bool,
}

/// The packages whose records stand for one plain value, such as a time. Two uses of them have nothing to do with each other.
const PLAIN_PACKAGES: [&str; 4] =
    ["confluent.type.", "google.protobuf.", "google.type.", "io.debezium.data."];

/// Returns the tags of a field or type in Avro or JSON Schema.
pub(crate) fn tags(schema: &Value) -> Vec<String> {
    let given = schema
        .get("confluent:tags")
        .map(|tags| tags.as_array().map_or(std::slice::from_ref(tags), Vec::as_slice));
    given.into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}

impl Label {
    pub(crate) fn field(&self) -> Option<&Field> {
        if let Self::Field(field) = self { Some(field) } else { None }
    }
}

impl Shape {
    pub(crate) fn edges(&self, node: usize) -> &[(Label, usize)] {
        self.nodes.get(node).map_or(&[], |node| &node.edges)
    }

    pub(crate) fn name(&self, node: usize) -> Option<&str> {
        self.nodes.get(node)?.name.as_deref()
    }

    pub(crate) fn tags(&self, node: usize) -> &[String] {
        self.nodes.get(node).map_or(&[], |node| &node.tags)
    }

    /// Returns these nodes and all their branches.
    pub(crate) fn with_branches(&self, nodes: &[usize]) -> Vec<usize> {
        if matches!(nodes, [only] if self.edges(*only).is_empty()) {
            return nodes.to_vec();
        }
        let mut found = BTreeSet::new();
        let mut pending = nodes.to_vec();
        while let Some(node) = pending.pop() {
            if found.insert(node) {
                pending.extend(self.parts(&[node], |label| *label == Label::Branch));
            }
        }
        found.into_iter().collect()
    }

    /// Returns all types that a value of this one can have.
    pub(crate) fn alternatives(&self, node: usize) -> impl Iterator<Item = &Node> {
        self.with_branches(&[node]).into_iter().filter_map(|node| self.nodes.get(node))
    }

    /// Returns the targets of the selected edges of these nodes.
    pub(crate) fn parts(&self, nodes: &[usize], selects: impl Fn(&Label) -> bool) -> Vec<usize> {
        let edges = nodes.iter().flat_map(|node| self.edges(*node));
        edges.filter(|(label, _)| selects(label)).map(|(_, part)| *part).collect()
    }

    /// Returns the types of the fields with this name or alias.
    pub(crate) fn fields(&self, nodes: &[usize], name: &str) -> Vec<usize> {
        let is_named = |field: &Field| field.name == name || field.aliases.iter().any(|alias| alias == name);
        self.parts(nodes, |label| label.field().is_some_and(is_named))
    }

    /// Returns the most that a value of these types can hold outside of its parts.
    pub(crate) fn content(&self, nodes: &[usize]) -> Content {
        let all = self.with_branches(nodes).into_iter().filter_map(|node| self.nodes.get(node));
        let contents = all.filter(|node| node.edges.is_empty()).map(|node| node.content);
        // Beside an object, a subschema without a type only constrains that object.
        contents
            .filter(|content| *content != Content::Anything || !self.has_parts(nodes))
            .max()
            .unwrap_or_default()
    }

    /// Returns true if every record on the way has the field of this path, and that has no parts. Then nothing can have moved.
    pub(crate) fn always_has(&self, root: usize, path: &Path) -> bool {
        let Path::Steps(steps) = path else { return false };
        let follow = |nodes: Vec<usize>, step: &Step| {
            let mut next = Vec::new();
            for node in self.with_branches(&nodes) {
                let all = self.parts(&[node], |label| *label != Label::Branch);
                match step {
                    Step::Member(name) if !all.is_empty() => {
                        next.extend(Some(self.fields(&[node], name)).filter(|found| !found.is_empty())?);
                    }
                    // The record may have had more fields.
                    Step::Each if self.is_record(node) => return None,
                    _ => next.extend(all),
                }
            }
            Some(next)
        };
        steps
            .iter()
            .try_fold(vec![root], follow)
            .is_some_and(|nodes| !nodes.is_empty() && !self.has_parts(&nodes))
    }

    pub(crate) fn has_parts(&self, nodes: &[usize]) -> bool {
        !self.parts(&self.with_branches(nodes), |label| *label != Label::Branch).is_empty()
    }

    /// Returns the types that have a field with one of these names at any depth, outside of maps.
    pub(crate) fn leading_to(&self, names: &[&str]) -> BTreeSet<usize> {
        let mut users = vec![Vec::new(); self.nodes.len()];
        let mut pending = Vec::new();
        for (number, node) in self.nodes.iter().enumerate().filter(|(_, node)| !node.has_keys) {
            for (label, part) in node.edges.iter().filter(|(label, _)| *label != Label::Values) {
                users.get_mut(*part).into_iter().for_each(|users| users.push(number));
                pending.extend(label.field().filter(|field| names.contains(&&*field.name)).map(|_| number));
            }
        }
        let mut found = BTreeSet::new();
        while let Some(node) = pending.pop() {
            found.insert(node);
            pending.extend(users.get_mut(node).map(std::mem::take).unwrap_or_default());
        }
        found
    }

    /// Returns true for a record that the schema's author has defined.
    pub(crate) fn is_own_record(&self, node: usize) -> bool {
        let name = self.name(node).unwrap_or_default().trim_start_matches('.');
        self.is_record(node) && !PLAIN_PACKAGES.iter().any(|package| name.starts_with(package))
    }

    pub(crate) fn is_record(&self, node: usize) -> bool {
        self.edges(node).iter().any(|(label, _)| label.field().is_some())
    }
}
