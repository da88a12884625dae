//! A compiled schema of any format.

use std::sync::Arc;

use verbatim_kit::registry::{self, Format, Missing};

use crate::avro::Avro;
use crate::cache::Cache;
use crate::frame::Frame;
use crate::json::Json;
use crate::protobuf::Protobuf;
use crate::wire::{Root, Selected};

/// The limit for a schema and its references together.
const MAX_BYTES: usize = 512 << 10;
/// The limit for an error of a library, which can quote the whole schema.
const MAX_FLAW_CHARS: usize = 400;

/// A schema, or the reason why it is unusable.
type Compiled = Result<Schema, String>;

thread_local! {
    /// The rest of the module's 256 MiB is for masks, and for compiling one schema or checking one record.
    static SCHEMAS: Cache<(u64, bool), Compiled> = const { Cache::new(96 << 20) };
}

/// What is checked besides id and subject.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Checks {
    pub(crate) data: bool,
    /// The keyword `format` of JSON Schema.
    pub(crate) formats: bool,
}

pub(crate) enum Schema {
    Avro(Avro),
    Protobuf(Protobuf),
    Json(Box<Json>),
}

impl Schema {
    /// Returns the schema with this id. Compiles it if its fingerprint is not in the cache.
    pub(crate) fn cached(id: u32, fingerprint: u64, formats: bool) -> Result<Arc<Compiled>, Missing> {
        if let Some(compiled) = SCHEMAS.with(|cache| cache.get(&(fingerprint, formats))) {
            return Ok(compiled);
        }
        let source = &registry::get(id)?;
        let compiled = read(source, || match source.format {
            Format::Avro => Avro::new(source).map(Self::Avro),
            Format::Protobuf => Protobuf::new(source).map(Self::Protobuf),
            Format::JsonSchema => Json::new(source, formats).map(Box::new).map(Self::Json),
            _ => Err("has an unknown format".to_owned()),
        });
        let weight = compiled.as_ref().map_or(0, Self::weight);
        Ok(SCHEMAS.with(|cache| cache.insert((fingerprint, formats), compiled, weight)))
    }

    /// Returns an upper estimate of the memory that it occupies, in bytes.
    fn weight(&self) -> usize {
        match self {
            Self::Avro(avro) => avro.weight(),
            Self::Protobuf(protobuf) => protobuf.weight(),
            Self::Json(json) => json.weight(),
        }
    }

    /// Returns the types that records are likely to have.
    pub(crate) fn roots(&self) -> Vec<Root<'_>> {
        match self {
            Self::Avro(avro) => (0..).map_while(|branch| avro.root(branch)).collect(),
            Self::Protobuf(protobuf) => protobuf.roots(),
            Self::Json(json) => vec![json.root()],
        }
    }

    /// Finds the type of a key or value. An error is a sentence without its subject.
    pub(crate) fn select<'a>(&'a self, frame: Frame<'a>) -> Result<Selected<'a>, String> {
        match self {
            Self::Avro(avro) => Ok((avro.select(frame.payload)?, None, frame.payload)),
            Self::Protobuf(protobuf) => protobuf.select(frame),
            Self::Json(json) => Ok((json.root(), None, frame.payload)),
        }
    }

    /// Checks the data of a key or value. An error is a sentence without its subject.
    pub(crate) fn validate(&self, root: Root<'_>, data: &[u8]) -> Result<(), String> {
        match self {
            Self::Avro(avro) => avro.validate(data),
            Self::Protobuf(protobuf) => protobuf.validate(root, data),
            Self::Json(json) => json.validate(data),
        }
    }
}

/// Parses a schema unless it is too large, or says in a short sentence what is wrong with it.
pub(crate) fn read<T>(
    source: &registry::Schema,
    parse: impl FnOnce() -> Result<T, String>,
) -> Result<T, String> {
    let references = source.references.iter().map(|(name, text)| name.len() + text.len());
    if source.text.len() + references.sum::<usize>() > MAX_BYTES {
        return Err(format!("the schema has more than {MAX_BYTES} bytes with its references"));
    }
    parse().map_err(|flaw| {
        let flaw = flaw.chars().filter(|char| !char.is_control()).take(MAX_FLAW_CHARS);
        "the schema ".chars().chain(flaw).collect()
    })
}
