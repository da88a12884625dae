//! Describes a schema for masks.

use std::collections::BTreeMap;

use jsonschema::Draft;
use referencing::Resolver;
use serde_json::{Value, json};
use verbatim_kit::registry;

use super::depth::subschemas;
use super::source;
use crate::mask::annotation::Annotation;
use crate::mask::shape::{Content, Field, Label, Node, Shape, tags};

/// The keywords without subschemas that help to find a replacement, besides those for bounds.
const OWN: [&str; 10] = [
    "const",
    "default",
    "enum",
    "examples",
    "format",
    "multipleOf",
    "pattern",
    "required",
    "type",
    "uniqueItems",
];

/// The subschema of each node of a shape.
pub(crate) struct Types(pub(super) Vec<Subschema>);

pub(super) struct Subschema {
    /// A schema of only those keywords that have no subschemas.
    pub(super) own: Value,
    pub(super) draft: Draft,
    /// A value must also satisfy one node of each list.
    pub(super) choices: Vec<Vec<usize>>,
}

impl Types {
    /// Fills an empty shape.
    pub(crate) fn new(schema: &registry::Schema, shape: &mut Shape) -> Result<Self, String> {
        shape.hides_branches = true;
        let (_, types) = source::read(schema, |root, resolver, draft| {
            let mut found = Found::default();
            let mut types = Vec::new();
            found.number((root, resolver, draft));
            while let Some(located) = found.all.get(types.len()).cloned() {
                let (node, subschema) = found.describe(located);
                shape.nodes.push(node);
                types.push(subschema);
            }
            types
        })?;
        Ok(Self(types))
    }
}

type Located<'a> = (&'a Value, Resolver<'a>, Draft);

#[derive(Default)]
struct Found<'a> {
    numbers: BTreeMap<*const Value, usize>,
    all: Vec<Located<'a>>,
}

impl<'a> Found<'a> {
    fn number(&mut self, located: Located<'a>) -> usize {
        let number = *self.numbers.entry(located.0).or_insert(self.all.len());
        self.all.extend((number == self.all.len()).then_some(located));
        number
    }

    fn inner(&mut self, schema: &'a Value, outer: &Resolver<'a>, draft: Draft) -> usize {
        let draft = draft.detect(schema);
        let resolver = outer.in_subresource(draft.create_resource_ref(schema));
        self.number((schema, resolver.unwrap_or_else(|_| outer.clone()), draft))
    }

    fn describe(&mut self, (schema, resolver, draft): Located<'a>) -> (Node, Subschema) {
        let mut edges = Vec::new();
        let mut choices = Vec::new();
        let mut own = serde_json::Map::new();
        // Old drafts ignore all keywords beside a reference.
        let only_refers =
            matches!(draft, Draft::Draft4 | Draft::Draft6 | Draft::Draft7) && schema.get("$ref").is_some();
        for (keyword, value) in schema.as_object().into_iter().flatten() {
            let mut nodes = || -> Vec<usize> {
                let declared = subschemas(keyword, value).0.into_iter().filter(|inner| inner.is_object());
                declared.map(|inner| self.inner(inner, &resolver, draft)).collect()
            };
            match keyword.as_str() {
                "$ref" | "$dynamicRef" | "$recursiveRef" => {
                    let target = value.as_str().and_then(|reference| resolver.lookup(reference).ok());
                    choices.extend(target.map(|target| vec![self.number(target.into_inner())]));
                }
                _ if only_refers => {}
                "allOf" => choices.extend(nodes().into_iter().map(|node| vec![node])),
                "anyOf" | "oneOf" => choices.extend(Some(nodes()).filter(|nodes| !nodes.is_empty())),
                "dependencies" | "dependentSchemas" | "else" | "then" => {
                    edges.extend(nodes().into_iter().map(|node| (Label::Branch, node)));
                }
                "additionalItems" | "items" | "prefixItems" | "unevaluatedItems" => {
                    edges.extend(nodes().into_iter().map(|node| (Label::Items, node)));
                }
                "additionalProperties" | "patternProperties" | "unevaluatedProperties" => {
                    edges.extend(nodes().into_iter().map(|node| (Label::Values, node)));
                }
                "properties" => {
                    for (name, inner) in
                        value.as_object().into_iter().flatten().filter(|(_, inner)| **inner != false)
                    {
                        edges.push((
                            Label::Field(Field { name: name.clone(), ..Field::default() }),
                            self.inner(inner, &resolver, draft),
                        ));
                    }
                }
                name if OWN.contains(&name)
                    || ["min", "max", "exclusive"].iter().any(|bound| name.starts_with(bound)) =>
                {
                    own.insert(keyword.clone(), value.clone());
                }
                _ => {}
            }
        }
        edges.extend(choices.iter().flatten().map(|node| (Label::Branch, *node)));
        let name = schema.get("title").and_then(Value::as_str).map(str::to_owned);
        let node = Node {
            name,
            edges,
            content: content(schema),
            tags: tags(schema),
            annotation: annotation(schema),
            has_keys: false,
        };
        (node, Subschema { own: own.into(), draft, choices })
    }
}

fn annotation(schema: &Value) -> Option<Box<Annotation>> {
    // This is how Pydantic declares a decimal.
    let is_decimal = schema.get("anyOf").and_then(Value::as_array).is_some_and(|branches| {
        branches.starts_with(&[json!({"type": "number"}), json!({"type": "string"})])
    });
    if is_decimal {
        return Annotation::of(&json!({"format": "decimal"}));
    }
    Annotation::of(schema)
        .filter(|annotation| annotation.sample.is_some() || content(schema) >= Content::Text)
}

fn content(schema: &Value) -> Content {
    let kinds =
        schema.get("type").map(|kind| kind.as_array().map_or(std::slice::from_ref(kind), Vec::as_slice));
    let is_only = |names: &[&str]| {
        kinds.is_some_and(|kinds| {
            kinds.iter().all(|kind| kind == "null" || names.iter().any(|name| kind == name))
        })
    };
    let declares_no_fields = schema.get("properties") == Some(&json!({}));
    if is_only(&[]) || declares_no_fields && schema.get("additionalProperties") == Some(&Value::Bool(false)) {
        Content::Nothing
    } else if is_only(&["boolean"]) || schema.get("enum").or(schema.get("const")).is_some() {
        Content::Choice
    } else if is_only(&["boolean", "integer", "number"]) {
        Content::Number
    } else if kinds.is_some_and(|kinds| kinds.iter().any(|kind| kind == "string" || kind == "array")) {
        Content::Text
    } else {
        Content::Anything
    }
}
