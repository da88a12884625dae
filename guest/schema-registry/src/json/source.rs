//! Reads a schema with the documents to which it refers.

use json_validator::{Documents, Options};
use jsonschema::{Draft, Registry, uri};
use referencing::Resolver;
use serde_json::Value;
use verbatim_kit::registry;

use super::references::References;
use super::repair;
use super::weight::Weight;

/// The URI that the library gives a schema without `$id`.
const ANONYMOUS: &str = "json-schema:///";

pub(super) struct Source {
    pub(super) root: Value,
    pub(super) others: Documents,
    pub(super) draft: Draft,
    pub(super) weight: usize,
}

/// Reads the documents, and lets `inspect` follow their references.
pub(super) fn read<T>(
    source: &registry::Schema,
    inspect: impl for<'a> FnOnce(&'a Value, Resolver<'a>, Draft) -> T,
) -> Result<(Source, T), String> {
    let mut root = repair::read(&source.text)?;
    // A registry's default differs from the library's.
    let draft = Draft::Draft7.detect(&root);
    let references = References::new(&source.references);
    let mut weight = Weight::default();
    weight.add(&mut root)?;
    let unresolved = |error| format!("has a `$ref` to something that is not among its references: {error}");
    let base =
        uri::from_str(draft.create_resource_ref(&root).id().unwrap_or(ANONYMOUS)).map_err(unresolved)?;
    let builder = Registry::new().draft(draft).retriever(references.clone()).add(base.as_str(), &root);
    let registry = builder.and_then(|builder| builder.prepare()).map_err(unresolved)?;
    let mut others = references.retrieved();
    others.0.values_mut().try_for_each(|document| weight.add(document))?;
    let found = inspect(&root, registry.resolver(base), draft);
    drop(registry);
    Ok((Source { root, others, draft, weight: weight.bytes() }, found))
}

/// Returns the options of the validator. Confluent's serializers for Python check neither formats nor contents, and those for Java
/// do so only on request.
pub(super) fn options(draft: Draft, formats: bool) -> Options {
    let options = json_validator::options()
        .with_draft(draft)
        .should_validate_formats(formats)
        .without_content_media_type_support("application/json");
    let encodings = ["base16", "base32", "base32hex", "base64", "base64url"];
    encodings.into_iter().fold(options, |options, one| options.without_content_encoding_support(one))
}
