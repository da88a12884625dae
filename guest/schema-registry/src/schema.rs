//! A compiled schema of any format.

use verbatim_kit::registry::{self, Format};

use crate::avro::Avro;
use crate::json::Json;
use crate::protobuf::Protobuf;
use crate::wire::Admits;

/// The limit for a schema and its references together.
const MAX_BYTES: usize = 512 << 10;
/// The limit for an error of a library, which can quote the whole schema.
const MAX_FLAW_CHARS: usize = 400;

pub(crate) enum Schema {
    Avro(Avro),
    Protobuf(Protobuf),
    Json(Box<Json>),
}

impl Schema {
    /// Compiles a schema, or says what is wrong with it.
    pub(crate) fn new(source: &registry::Schema) -> Result<Self, String> {
        let references = source.references.iter().map(|(name, text)| name.len() + text.len());
        if source.text.len() + references.sum::<usize>() > MAX_BYTES {
            return Err(format!("the schema has more than {MAX_BYTES} bytes with its references"));
        }
        let compiled = match source.format {
            Format::Avro => Avro::new(source).map(Self::Avro),
            Format::Protobuf => Protobuf::new(source).map(Self::Protobuf),
            Format::JsonSchema => Json::new(source).map(Box::new).map(Self::Json),
            _ => Err("has an unknown format".to_owned()),
        };
        compiled.map_err(|flaw| {
            let flaw = flaw.chars().filter(|char| !char.is_control()).take(MAX_FLAW_CHARS);
            "the schema ".chars().chain(flaw).collect()
        })
    }

    /// Returns an upper estimate of the memory that it occupies, in bytes.
    pub(crate) fn weight(&self) -> usize {
        match self {
            Self::Avro(avro) => avro.weight(),
            Self::Protobuf(protobuf) => protobuf.weight(),
            Self::Json(json) => json.weight(),
        }
    }

    /// Checks the bytes after the schema id. An error is a sentence without its subject.
    pub(crate) fn validate(&self, payload: &[u8], admits: Admits<'_>) -> Result<(), String> {
        match self {
            Self::Avro(avro) => avro.validate(payload, admits),
            Self::Protobuf(protobuf) => protobuf.validate(payload, admits),
            Self::Json(json) => json.validate(payload, admits),
        }
    }
}
