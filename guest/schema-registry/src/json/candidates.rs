//! Finds the replacements that a field's own subschemas allow. Only the validation of a masked record decides the rest.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use json_validator::{Documents, Schema};
use serde_json::{Value, json};

use super::types::Types;
use super::{samples, source};
use crate::mask::keys::{Replacement, STARS};
use crate::mask::shape::{Label, Shape};

// The limits for the values that are tried for a field, and for the levels and bytes of each.
const MAX_TRIED: usize = 64;
const MAX_DEPTH: usize = 16;
const MAX_BYTES: usize = 16 << 10;

pub(super) struct Candidates<'a> {
    shape: &'a Shape,
    types: &'a Types,
    formats: bool,
    /// The own keywords of nodes, by their text.
    compiled: BTreeMap<String, Option<Schema>>,
    /// The value for each required part of an array or object, by its nodes.
    parts: BTreeMap<Vec<usize>, Option<String>>,
}

impl<'a> Candidates<'a> {
    pub(super) fn new(shape: &'a Shape, types: &'a Types, formats: bool) -> Self {
        Self { shape, types, formats, compiled: BTreeMap::new(), parts: BTreeMap::new() }
    }

    /// Returns the JSON texts that fit a field with these nodes, the best first.
    pub(super) fn of(&mut self, nodes: &[usize], replacement: &Replacement) -> Vec<String> {
        let values = match replacement {
            Replacement::Null => vec![Value::Null],
            Replacement::Literal(text) => vec![json!(text)],
            Replacement::Text(text) => text.parse().into_iter().chain([json!(text)]).collect(),
            Replacement::Auto => return self.automatic(nodes, 0),
        };
        self.fitting(nodes, values.iter().map(Value::to_string).collect())
    }

    fn automatic(&mut self, nodes: &[usize], depth: usize) -> Vec<String> {
        let all = self.shape.with_branches(nodes);
        let types = self.types;
        let schemas = || all.iter().filter_map(|node| types.0.get(*node)).map(|subschema| &subschema.own);
        let plain = [json!(STARS), json!(0), json!(false), json!([]), json!({})];
        // Consumers parse such a string even if nothing validates it.
        let annotations = all.iter().filter_map(|node| self.shape.nodes.get(*node)?.annotation.as_ref());
        let parsable = annotations.filter_map(|annotation| annotation.sample.as_deref()).map(Value::from);
        let values = parsable.chain(plain).chain(schemas().flat_map(samples::of));
        let mut texts: Vec<String> =
            values.filter(|value| !value.is_null()).map(|value| value.to_string()).collect();
        if depth < MAX_DEPTH {
            // The branches may be alternatives, or all apply.
            let alone =
                all.iter().take(MAX_TRIED).map(|node| self.shape.with_branches(&[*node])).collect::<Vec<_>>();
            for group in alone.iter().rev().chain([&all]) {
                texts.extend(self.object(group, &all, depth + 1));
            }
            for len in schemas().filter_map(|schema| samples::count(schema, "minItems")) {
                let item = self.part(self.shape.parts(&all, |label| *label == Label::Items), depth + 1);
                let item = item.filter(|item| item.len() * len <= MAX_BYTES);
                texts.extend(item.map(|item| format!("[{}]", vec![item; len].join(","))));
                if schemas().any(|schema| schema.get("uniqueItems").is_some()) {
                    texts.extend(self.distinct_items(&all, len));
                }
            }
        }
        self.fitting(nodes, texts)
    }

    /// Returns an array of strings, numbers or symbols that differ.
    fn distinct_items(&mut self, all: &[usize], len: usize) -> Option<String> {
        let nodes = self.shape.parts(all, |label| *label == Label::Items);
        let numbered = (1..=len).flat_map(|number| [json!(format!("{STARS}{number}")), json!(number)]);
        let mut items = self.fitting(&nodes, numbered.map(|value| value.to_string()).collect());
        if items.len() < len {
            items = self.automatic(&nodes, MAX_DEPTH);
        }
        Some(format!("[{}]", items.get(..len)?.join(",")))
    }

    /// Returns an object with only the members that a group of nodes requires. Any node of the field may declare them.
    fn object(&mut self, group: &[usize], all: &[usize], depth: usize) -> Option<String> {
        let types = self.types;
        let lists = group.iter().filter_map(|node| types.0.get(*node)?.own.get("required")?.as_array());
        let mut members = String::new();
        for name in lists.flatten().filter_map(Value::as_str).collect::<BTreeSet<_>>() {
            let nodes = [group, all]
                .map(|nodes| self.shape.fields(nodes, name))
                .into_iter()
                .find(|nodes| !nodes.is_empty());
            let value = self.part(nodes.unwrap_or_default(), depth).filter(|_| members.len() <= MAX_BYTES)?;
            members.extend([&json!(name).to_string(), ":", &value, ","]);
        }
        Some(format!("{{{}}}", members.strip_suffix(',')?))
    }

    fn part(&mut self, nodes: Vec<usize>, depth: usize) -> Option<String> {
        if let Some(known) = self.parts.get(&nodes) {
            return known.clone();
        }
        // This ends the search in a recursive type.
        self.parts.insert(nodes.clone(), None);
        let value = self
            .of(&nodes, &Replacement::Null)
            .pop()
            .or_else(|| self.automatic(&nodes, depth).into_iter().next());
        self.parts.insert(nodes, value.clone());
        value
    }

    /// Keeps the texts that some node allows. Which nodes apply can depend on the record, so those that most allow come first.
    fn fitting(&mut self, nodes: &[usize], texts: Vec<String>) -> Vec<String> {
        let mut seen = BTreeSet::new();
        let mut ranked = Vec::new();
        for text in texts.into_iter().filter(|text| seen.insert(text.clone())).take(MAX_TRIED) {
            let mut known = BTreeMap::new();
            let allowing = nodes.iter().filter(|node| self.allows(**node, &text, &mut known)).count();
            ranked.extend((allowing > 0 || nodes.is_empty()).then_some((allowing, text)));
        }
        ranked.sort_by_key(|(allowing, _)| Reverse(*allowing));
        ranked.into_iter().map(|(_, text)| text).collect()
    }

    fn allows(&mut self, node: usize, text: &str, known: &mut BTreeMap<usize, bool>) -> bool {
        let Some(subschema) = self.types.0.get(node) else { return true };
        if let Some(answer) = known.get(&node) {
            return *answer;
        }
        known.insert(node, true);
        let own = self.compiled.entry(subschema.own.to_string()).or_insert_with(|| {
            Schema::new(
                subschema.own.clone(),
                Documents::default(),
                &source::options(subschema.draft, self.formats),
            )
            .ok()
        });
        let is_valid =
            |own: &Schema| json_validator::read(text.as_bytes()).is_ok_and(|json| own.is_valid(&json));
        let answer = own.as_ref().is_none_or(is_valid)
            && subschema
                .choices
                .iter()
                .all(|choice| choice.iter().any(|node| self.allows(*node, text, known)));
        known.insert(node, answer);
        answer
    }
}
