//! Parses a schema as leniently as a registry does: names and defaults do not affect the encoding.

use apache_avro::validator::{self, EnumSymbolNameValidator, RecordFieldNameValidator};
use apache_avro::validator::{SchemaNameValidator, SchemaNamespaceValidator};
use apache_avro::{AvroResult, Schema};
use serde_json::{Value, json};
use verbatim_kit::registry;

use crate::wire::MAX_NAME_BYTES;

/// The attributes that determine the encoding.
const ESSENTIAL: [&str; 8] = ["fields", "items", "name", "namespace", "size", "symbols", "type", "values"];
/// The library copies each part of a schema for each record around it.
const MAX_COPIES: usize = 200_000;

/// Returns the parsed references and the schema itself.
pub(super) fn parse(source: &registry::Schema) -> Result<(Vec<Schema>, Schema), String> {
    allow_all_names();
    let texts = source.references.iter().map(|(_, text)| text).chain([&source.text]);
    let (mut fields, mut copies) = (Vec::new(), 0);
    for (index, text) in texts.enumerate() {
        let mut schema = json_validator::read_schema(text)?;
        reduce(&mut schema, 2, &mut copies)?;
        let mut field = json!({ "name": index.to_string() });
        field.as_object_mut().map(|field| field.insert("type".into(), schema));
        fields.push(field);
    }
    // As fields of one record, the schemas are parsed in order, and each sees all types of those before it.
    let all = [("type", "record".into()), ("name", "(all)".into()), ("fields", Value::Array(fields))];
    let mut schemas = match Schema::parse(Value::from_iter(all)) {
        Ok(Schema::Record(all)) => all.fields.into_iter().map(|field| field.schema).collect(),
        Ok(_) => Vec::new(),
        Err(error) => return Err(format!("is not valid Avro: {error}")),
    };
    let root = schemas.pop().ok_or("is not valid Avro")?;
    Ok((schemas, root))
}

/// Returns the name that serializers use for the subject: the full name, or else that of the type.
pub(super) fn name(schema: &Schema) -> String {
    let unnamed = match schema {
        Schema::Null => "null",
        Schema::Boolean => "boolean",
        Schema::Int => "int",
        Schema::Long => "long",
        Schema::Float => "float",
        Schema::Double => "double",
        Schema::Bytes => "bytes",
        Schema::String => "string",
        Schema::Array(_) => "array",
        _ => "map",
    };
    schema.name().map_or_else(|| unnamed.to_owned(), |name| name.fullname(None))
}

/// Removes all other attributes, and checks the limits. `records` is the number of copies of this part.
fn reduce(part: &mut Value, records: usize, copies: &mut usize) -> Result<(), String> {
    *copies += records;
    if *copies > MAX_COPIES {
        return Err("has too many fields for its depth".to_owned());
    }
    match part {
        Value::String(name) if name.len() > MAX_NAME_BYTES => {
            Err(format!("has a name of more than {MAX_NAME_BYTES} bytes"))
        }
        Value::Array(items) => items.iter_mut().try_for_each(|item| reduce(item, records, copies)),
        Value::Object(members) => {
            members.retain(|attribute, _| ESSENTIAL.contains(&attribute.as_str()));
            let is_record = members.contains_key("fields");
            // An error of a protocol is encoded as a record.
            if let Some(kind) = members.get_mut("type").filter(|kind| is_record && *kind == "error") {
                *kind = "record".into();
            }
            members
                .values_mut()
                .try_for_each(|member| reduce(member, records + usize::from(is_record), copies))
        }
        _ => Ok(()),
    }
}

/// Registries hold names that the specification forbids, such as a namespace with a dash.
struct AnyName;

fn allow_all_names() {
    // Only the first call has an effect.
    let _ = validator::set_schema_name_validator(Box::new(AnyName));
    let _ = validator::set_schema_namespace_validator(Box::new(AnyName));
    let _ = validator::set_enum_symbol_name_validator(Box::new(AnyName));
    let _ = validator::set_record_field_name_validator(Box::new(AnyName));
}

impl SchemaNameValidator for AnyName {
    fn validate(&self, full_name: &str) -> AvroResult<usize> {
        Ok(full_name.rfind('.').map_or(0, |dot| dot + 1))
    }
}

impl SchemaNamespaceValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl EnumSymbolNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl RecordFieldNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}
