//! Finds how deep a value may be before its validation could exhaust the stack.
//!
//! The library recurses for each subschema that it applies. With `$ref`, their number for each level of a value has no limit.

use std::collections::BTreeMap;

use jsonschema::Draft;
use referencing::Resolver;
use serde_json::Value;

/// The number of subschemas within each other for which the stack has room.
const MAX_NESTED: usize = 400;
/// The parser's own limit for the levels of a value.
const PARSER_DEPTH: usize = 127;
/// A schema that allows fewer levels is refused.
const MIN_DEPTH: usize = 8;
/// The node that stands for all targets of dynamic references.
const DYNAMIC: usize = 0;

/// Returns the limit for the levels of a value, unless the parser's limit suffices.
pub(super) fn limit<'a>(
    root: &'a Value,
    resolver: Resolver<'a>,
    draft: Draft,
) -> Result<Option<usize>, String> {
    let mut graph = Graph { edges: vec![Vec::new()], nodes: BTreeMap::new(), pending: Vec::new() };
    let root = graph.node(root, resolver, draft);
    while let Some((node, schema, resolver, draft)) = graph.pending.pop() {
        graph.visit(node, schema, &resolver, draft);
    }
    // After each round: the nodes at the end of a chain of that length, with the fewest levels that it takes.
    let mut reached = vec![(root, 0)];
    let mut fewest = vec![None; graph.edges.len()];
    for _ in 0..MAX_NESTED {
        let mut next = Vec::new();
        for (from, levels) in reached {
            for &(to, more) in graph.edges.get(from).into_iter().flatten() {
                let Some(known) = fewest.get_mut(to) else { continue };
                next.extend(known.is_none().then_some(to));
                *known = Some(known.unwrap_or(usize::MAX).min(levels + more));
            }
        }
        reached = next.into_iter().filter_map(|node| Some((node, fewest.get_mut(node)?.take()?))).collect();
    }
    match reached.into_iter().map(|(_, levels)| levels).min() {
        Some(..=MIN_DEPTH) => {
            Err("has a circle or too long a chain of `$ref` for one place of a value".to_owned())
        }
        Some(levels @ ..=PARSER_DEPTH) => Ok(Some(levels - 1)),
        _ => Ok(None),
    }
}

struct Graph<'a> {
    /// For each node, the nodes that it applies, and whether to the same value (0) or to a part of it (1).
    edges: Vec<Vec<(usize, usize)>>,
    nodes: BTreeMap<*const Value, usize>,
    pending: Vec<(usize, &'a Value, Resolver<'a>, Draft)>,
}

impl<'a> Graph<'a> {
    fn node(&mut self, schema: &'a Value, resolver: Resolver<'a>, draft: Draft) -> usize {
        *self.nodes.entry(schema).or_insert_with(|| {
            self.pending.push((self.edges.len(), schema, resolver, draft));
            self.edges.push(Vec::new());
            self.edges.len() - 1
        })
    }

    fn link(&mut self, from: usize, to: usize, levels: usize) {
        if let Some(edges) = self.edges.get_mut(from) {
            edges.push((to, levels));
        }
    }

    fn visit(&mut self, node: usize, schema: &'a Value, resolver: &Resolver<'a>, draft: Draft) {
        for (keyword, value) in schema.as_object().into_iter().flatten() {
            match keyword.as_str() {
                "$dynamicAnchor" | "$recursiveAnchor" => self.link(DYNAMIC, node, 0),
                "$dynamicRef" | "$recursiveRef" => self.link(node, DYNAMIC, 0),
                _ => {}
            }
            // The library reports a reference that cannot be resolved.
            if matches!(keyword.as_str(), "$ref" | "$dynamicRef" | "$recursiveRef")
                && let Some(target) = value.as_str().and_then(|reference| resolver.lookup(reference).ok())
            {
                let (target, resolver, draft) = target.into_inner();
                let target = self.node(target, resolver, draft);
                self.link(node, target, 0);
            }
            let (schemas, levels) = subschemas(keyword, value);
            for inner in schemas {
                let draft = draft.detect(inner);
                let Ok(resolver) = resolver.in_subresource(draft.create_resource_ref(inner)) else {
                    continue;
                };
                let inner = self.node(inner, resolver, draft);
                levels.into_iter().for_each(|levels| self.link(node, inner, levels));
            }
        }
    }
}

/// Returns the schemas in a keyword and, if it applies them, the levels by which it descends into the value.
pub(super) fn subschemas<'a>(keyword: &str, value: &'a Value) -> (Vec<&'a Value>, Option<usize>) {
    let named = || value.as_object().into_iter().flat_map(|members| members.values()).collect();
    let listed = || value.as_array().map_or_else(|| vec![value], |items| items.iter().collect());
    match keyword {
        "$defs" | "definitions" => (named(), None),
        "dependencies" | "dependentSchemas" => (named(), Some(0)),
        "patternProperties" | "properties" => (named(), Some(1)),
        "allOf" | "anyOf" | "else" | "if" | "not" | "oneOf" | "then" => (listed(), Some(0)),
        "additionalItems"
        | "additionalProperties"
        | "contains"
        | "items"
        | "prefixItems"
        | "propertyNames"
        | "unevaluatedItems"
        | "unevaluatedProperties" => (listed(), Some(1)),
        _ => (Vec::new(), None),
    }
}
