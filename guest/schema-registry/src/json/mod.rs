//! JSON Schema, with the validator of the rule `json-schema`.

mod depth;
mod references;
mod weight;

use json_validator::Schema;
use jsonschema::json::{Array as _, JsonTextNode, Node as _, Object as _};
use jsonschema::{Draft, Registry, uri};
use serde_json::Value;
use verbatim_kit::registry;

use self::references::References;
use crate::wire::{Admits, MAX_NAME_BYTES};

/// Checking a value can take up to 100 times the memory of its text.
const MAX_BYTES: usize = 1 << 20;
/// The URI that the library gives a schema without `$id`.
const ANONYMOUS: &str = "json-schema:///";

pub(crate) struct Json {
    schema: Schema,
    title: Option<String>,
    /// The limit for the levels of a value, if this schema needs a lower one than the parser's.
    max_depth: Option<usize>,
    weight: usize,
}

impl Json {
    pub(crate) fn new(source: &registry::Schema) -> Result<Self, String> {
        let mut root = read(&source.text)?;
        // A registry's default differs from the library's.
        let draft = Draft::Draft7.detect(&root);
        let (references, mut weight) = (References::new(&source.references), weight::Weight::default());
        weight.add(&mut root)?;
        let unresolved =
            |error| format!("has a `$ref` to something that is not among its references: {error}");
        let base =
            uri::from_str(draft.create_resource_ref(&root).id().unwrap_or(ANONYMOUS)).map_err(unresolved)?;
        let builder = Registry::new().draft(draft).retriever(references.clone()).add(base.as_str(), &root);
        let registry = builder.and_then(|builder| builder.prepare()).map_err(unresolved)?;
        let mut others = references.retrieved();
        others.0.values_mut().try_for_each(|document| weight.add(document))?;
        let max_depth = depth::limit(&root, registry.resolver(base), draft)?;
        drop(registry);

        let title = root.get("title").and_then(Value::as_str).filter(|title| title.len() <= MAX_NAME_BYTES);
        let title = title.map(str::to_owned);
        // Confluent's serializers for Python check neither formats nor contents, and those for Java do so only on request.
        let options = json_validator::options()
            .with_draft(draft)
            .should_validate_formats(false)
            .without_content_media_type_support("application/json");
        let encodings = ["base16", "base32", "base32hex", "base64", "base64url"];
        let options =
            encodings.into_iter().fold(options, |options, one| options.without_content_encoding_support(one));
        Ok(Self { schema: Schema::new(root, others, &options)?, title, max_depth, weight: weight.bytes() })
    }

    pub(crate) fn weight(&self) -> usize {
        self.weight
    }

    pub(crate) fn validate(&self, payload: &[u8], admits: Admits<'_>) -> Result<(), String> {
        admits(self.title.as_deref())?;
        if payload.len() > MAX_BYTES {
            return Err(format!("has more than {MAX_BYTES} bytes of JSON"));
        }
        let json = json_validator::read(payload)?;
        if let Some(levels) = self.max_depth.filter(|levels| is_deeper(json.root(), *levels)) {
            return Err(format!("has more than {levels} levels, which is the limit for this schema"));
        }
        self.schema.validate(&json)
    }
}

/// Reads a document. A registry ignores a `$schema` that it does not know.
fn read(text: &str) -> Result<Value, String> {
    let mut document = json_validator::read_schema(text)?;
    if Draft::Draft7.detect(&document) == Draft::Unknown {
        document.as_object_mut().map(|members| members.remove("$schema"));
    }
    Ok(document)
}

/// Returns true if a value has more arrays and objects within each other.
fn is_deeper(value: JsonTextNode<'_>, levels: usize) -> bool {
    let inner = |value| is_deeper(value, levels - 1);
    value.as_array().is_some_and(|array| levels == 0 || array.elements().any(inner))
        || value
            .as_object()
            .is_some_and(|object| levels == 0 || object.members().any(|(_, value)| inner(value)))
}
