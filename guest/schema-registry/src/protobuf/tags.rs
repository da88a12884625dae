//! Reads the tags of messages and fields, which Confluent's `meta.proto` defines as options. Both parsers of schemas drop them.

use std::collections::BTreeMap;

use prost::Message;
use verbatim_kit::registry;

use crate::tokens::tokens;

/// The tags by the full name of a message, and by the name of a field, which is empty for the message itself.
#[derive(Default)]
pub(super) struct Tags(BTreeMap<(String, String), Vec<String>>);

/// The parts of a descriptor that lead to tags.
#[derive(Message)]
struct File {
    #[prost(string, tag = "2")]
    package: String,
    #[prost(message, repeated, tag = "4")]
    messages: Vec<Described>,
}

#[derive(Message)]
struct Described {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    fields: Vec<Field>,
    #[prost(message, repeated, tag = "3")]
    nested: Vec<Described>,
    #[prost(message, optional, tag = "7")]
    options: Option<Options>,
}

#[derive(Message)]
struct Field {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, optional, tag = "8")]
    options: Option<Options>,
}

#[derive(Message)]
struct Options {
    #[prost(message, optional, tag = "1088")]
    meta: Option<Meta>,
}

#[derive(Message)]
struct Meta {
    #[prost(string, repeated, tag = "3")]
    tags: Vec<String>,
}

impl Tags {
    pub(super) fn new(source: &registry::Schema) -> Self {
        let mut tags = Self::default();
        for text in source.references.iter().map(|(_, text)| text).chain([&source.text]) {
            match data_encoding::BASE64.decode(text.trim().as_bytes()) {
                Ok(bytes) => {
                    let file = File::decode(bytes.as_slice()).unwrap_or_default();
                    tags.add_described(&file.package, file.messages);
                }
                Err(_) if text.contains("_meta") => tags.add_written(text),
                Err(_) => {}
            }
        }
        tags
    }

    pub(super) fn of(&self, message: &str, field: &str) -> Vec<String> {
        if self.0.is_empty() {
            return Vec::new();
        }
        self.0.get(&(message.to_owned(), field.to_owned())).cloned().unwrap_or_default()
    }

    fn add(&mut self, message: &str, field: &str, tags: Vec<String>) {
        if !tags.is_empty() {
            self.0.entry((message.to_owned(), field.to_owned())).or_default().extend(tags);
        }
    }

    fn add_described(&mut self, scope: &str, messages: Vec<Described>) {
        let tags =
            |options: Option<Options>| options.and_then(|options| options.meta).unwrap_or_default().tags;
        for message in messages {
            let name = full_name([scope, &message.name].into_iter());
            self.add(&name, "", tags(message.options));
            message.fields.into_iter().for_each(|field| self.add(&name, &field.name, tags(field.options)));
            self.add_described(&name, message.nested);
        }
    }

    fn add_written(&mut self, text: &str) {
        // The package, and then a name for each open block. That of a block other than a message is empty.
        let mut scopes = vec![""];
        let mut statement = Vec::new();
        let mut depth = 0_usize;
        for token in tokens(text) {
            let is_option = statement.first() == Some(&"option");
            match token {
                "[" | "{" if token == "[" || depth > 0 || is_option => depth += 1,
                "]" | "}" if depth > 0 => depth -= 1,
                ";" | "{" | "}" if depth == 0 => {
                    self.add_statement(&mut scopes, &std::mem::take(&mut statement), token);
                    continue;
                }
                _ => {}
            }
            statement.push(token);
        }
    }

    fn add_statement<'a>(&mut self, scopes: &mut Vec<&'a str>, statement: &[&'a str], end: &str) {
        let before_equals = statement.split(|token| *token == "=").next().unwrap_or_default();
        let name = before_equals.last().copied().unwrap_or_default();
        let is_group = end == "{" && before_equals.iter().rev().nth(1) == Some(&"group");
        let field = match statement {
            ["option", ..] => String::new(),
            _ if is_group => name.to_lowercase(),
            _ => name.to_owned(),
        };
        let tags = written(statement);
        if !tags.is_empty() {
            self.add(&full_name(scopes.iter().copied()), &field, tags);
        }
        match (statement, end) {
            (["package", package], ";") if scopes.len() == 1 => *scopes = vec![package],
            (["message", _], "{") => scopes.push(name),
            (_, "{") => scopes.push(if is_group { name } else { "" }),
            (_, "}") if scopes.len() > 1 => drop(scopes.pop()),
            _ => {}
        }
    }
}

/// Returns the strings that follow `tags` in a statement with one of Confluent's options, in any of the ways to write it.
fn written(statement: &[&str]) -> Vec<String> {
    let is_option = |token: &&str| token.ends_with("field_meta") || token.ends_with("message_meta");
    let options =
        statement.iter().position(is_option).and_then(|start| statement.get(start..)).unwrap_or_default();
    let mut tags = Vec::new();
    for after in options.split(|token| token.trim_start_matches('.') == "tags").skip(1) {
        let is_string = |token: &&&str| token.starts_with(['"', '\'']);
        let list =
            after.iter().take_while(|token| is_string(token) || matches!(**token, ":" | "=" | "[" | ","));
        tags.extend(list.filter(is_string).map(|token| token.trim_matches(['"', '\'']).to_owned()));
    }
    tags
}

fn full_name<'a>(parts: impl Iterator<Item = &'a str>) -> String {
    Vec::from_iter(parts.filter(|part| !part.is_empty())).join(".")
}
