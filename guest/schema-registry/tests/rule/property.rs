//! Masks random records of random schemas, and reads them with the library of each format.

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::types::Value as Avro;
use apache_avro::writer::datum::GenericDatumWriter;
use fastrand::Rng;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MapKey, Value as Proto};
use serde_json::{Value, json};
use verbatim_kit::registry::{self, Format, Schema};
use verbatim_kit::rule::Verdict;

use super::protobuf::pool;
use super::{avro_record, damaged, judge_masked, masked, random, register, varint, verdict, zigzag};

/// The names of fields and of entries in maps.
const NAMES: [&str; 4] = ["a", "b", "c", "d"];
const RECORDS: usize = 3;
const ROOT: Type = Type::Record(0);

enum Type {
    Text,
    Long,
    Double,
    Flag,
    Record(usize),
    Optional(Box<Type>),
    List(Box<Type>),
    Map(Box<Type>),
}

/// Records that can refer to each other, and paths. A value of any format is modelled as JSON.
struct Model {
    format: Format,
    records: [[Type; NAMES.len()]; RECORDS],
    paths: Vec<String>,
}

fn random_type(rng: &mut Rng, within: usize) -> Type {
    let record = Type::Record(rng.usize(..RECORDS));
    let base = if rng.u8(..5) < 2 {
        record
    } else {
        rng.choice([Type::Text, Type::Long, Type::Double, Type::Flag]).unwrap()
    };
    // Only a field that can be empty may close a circle.
    match rng.u8(u8::from(matches!(base, Type::Record(index) if index <= within))..4) {
        0 => base,
        1 => Type::Optional(base.into()),
        2 => Type::List(base.into()),
        _ => Type::Map(base.into()),
    }
}

fn random_path(rng: &mut Rng) -> String {
    let name = rng.choice(NAMES).unwrap();
    let steps: String =
        (0..rng.u8(..4)).map(|_| rng.choice([".a", ".b", ".c", "[*]", "[*]"]).unwrap()).collect();
    if rng.u8(..5) == 0 { format!("$..{name}") } else { format!("$.{name}{steps}") }
}

fn members(value: &Value) -> impl Iterator<Item = (String, &Value)> {
    value.as_object().into_iter().flatten().map(|(name, value)| (name.clone(), value))
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

impl Model {
    fn new(rng: &mut Rng, format: Format) -> Self {
        let records = std::array::from_fn(|index| NAMES.map(|_| random_type(rng, index)));
        Self { format, records, paths: (0..rng.u8(1..5)).map(|_| random_path(rng)).collect() }
    }

    fn fields(&self, record: usize) -> impl Iterator<Item = (&'static str, &Type)> {
        NAMES.into_iter().zip(&self.records[record])
    }

    fn value(&self, rng: &mut Rng, kind: &Type, room: usize) -> Value {
        let len = rng.usize(..=room);
        match kind {
            Type::Text => (0..rng.usize(12..90)).map(|_| rng.alphanumeric()).collect::<String>().into(),
            Type::Long => rng.i64(1 << 56..).into(),
            Type::Double => (f64::from(rng.u32(1 << 30..)) + f64::from(rng.u8(..8) | 1) / 8.0).into(),
            Type::Flag => rng.bool().into(),
            Type::Record(index) => {
                self.fields(*index).map(|(name, kind)| (name, self.value(rng, kind, room))).collect()
            }
            Type::Optional(_) if len == 0 => Value::Null,
            Type::Optional(inner) => self.value(rng, inner, room - 1),
            Type::List(inner) => (0..len).map(|_| self.value(rng, inner, room - 1)).collect(),
            Type::Map(inner) => {
                NAMES[..len].iter().map(|name| (*name, self.value(rng, inner, room - 1))).collect()
            }
        }
    }

    fn is_masked(&self, place: &[&str]) -> bool {
        self.paths.iter().any(|path| match path.strip_prefix("$..") {
            Some(name) => place.contains(&name),
            None => {
                let path = path.replace("[*]", ".*");
                path.split('.')
                    .skip(1)
                    .enumerate()
                    .all(|(depth, step)| place.get(depth).is_some_and(|name| step == "*" || step == *name))
            }
        })
    }

    /// Returns the value as the manual describes it after masking, and collects the bytes that must be gone.
    fn expected(&self, kind: &Type, value: &Value, place: &[&str], secrets: &mut Vec<Vec<u8>>) -> Value {
        let is_masked = self.is_masked(place);
        let mut part =
            |kind, value, step: &str| self.expected(kind, value, &[place, &[step]].concat(), secrets);
        let (kept, replacement) = match kind {
            _ if value.is_null() => return Value::Null,
            Type::Optional(inner) => return self.expected(inner, value, place, secrets),
            Type::Record(index) => {
                let is_dropped = |kind: &Type| {
                    is_masked && self.format == Format::JsonSchema && matches!(kind, Type::Optional(_))
                };
                let all =
                    self.fields(*index).map(|(name, kind)| (kind, (name, part(kind, &value[name], name))));
                return all.filter(|(kind, _)| !is_dropped(kind)).map(|(_, field)| field).collect();
            }
            Type::List(inner) => (items(value).map(|item| part(inner, item, "")).collect(), json!([])),
            Type::Map(inner) => (
                members(value).map(|(name, value)| (name.clone(), part(inner, value, &name))).collect(),
                json!({}),
            ),
            Type::Text => (value.clone(), json!("***")),
            Type::Long | Type::Double => (value.clone(), json!(0)),
            Type::Flag => (value.clone(), json!(false)),
        };
        secrets.extend(self.bytes(kind, value).filter(|_| is_masked));
        if is_masked { replacement } else { kept }
    }

    fn bytes(&self, kind: &Type, value: &Value) -> Option<Vec<u8>> {
        match (kind, self.format) {
            (Type::Long | Type::Double, Format::JsonSchema) => Some(value.to_string().into()),
            (Type::Long, Format::Avro) => value.as_i64().map(zigzag),
            (Type::Long, _) => value.as_u64().map(varint),
            (Type::Double, _) => value.as_f64().map(|number| number.to_le_bytes().into()),
            _ => value.as_str().map(Vec::from),
        }
    }

    /// Checks a few records. `is_read_as` compares bytes with a model's value. Returns the number of masked values.
    fn check(
        &self,
        rng: &mut Rng,
        schema: &str,
        write: impl Fn(&Value) -> Vec<u8>,
        is_read_as: impl Fn(&[u8], &Value) -> bool,
    ) -> usize {
        register(Schema::new(self.format, schema));
        let masks = self.paths.join(" ");
        let mut count = 0;
        for _ in 0..4 {
            let value = self.value(rng, &ROOT, 3);
            let mut secrets = Vec::new();
            let expected = self.expected(&ROOT, &value, &[], &mut secrets);
            let original = write(&value);
            let stored = masked(&masks, &original);
            assert!(
                is_read_as(&stored, &expected),
                "{schema}\n{masks}\n{expected}\n{}",
                stored.escape_ascii()
            );
            for secret in &secrets {
                assert!(!stored.windows(secret.len()).any(|part| part == secret), "{schema}\n{masks}");
            }
            count += secrets.len();
            // Masks neither hide damage nor add any.
            let other = damaged(rng, &original);
            match verdict(&other) {
                Verdict::Accept => assert_eq!(verdict(masked(&masks, other)), Verdict::Accept),
                refusal => assert_eq!(judge_masked(&masks, &other), refusal),
            }
            drop(registry::take_reports());
        }
        count
    }

    fn avro_schema(&self, kind: &Type, defined: &mut [bool; RECORDS]) -> Value {
        match kind {
            Type::Text => json!("string"),
            Type::Long => json!("long"),
            Type::Double => json!("double"),
            Type::Flag => json!("boolean"),
            Type::Record(index) if std::mem::replace(&mut defined[*index], true) => {
                json!(format!("R{index}"))
            }
            Type::Record(index) => {
                let fields = self.fields(*index).map(|(name, kind)| (name, self.avro_schema(kind, defined)));
                avro_record(&format!("R{index}"), fields.collect())
            }
            Type::Optional(inner) => json!(["null", self.avro_schema(inner, defined)]),
            Type::List(inner) => json!({"type": "array", "items": self.avro_schema(inner, defined)}),
            Type::Map(inner) => json!({"type": "map", "values": self.avro_schema(inner, defined)}),
        }
    }

    fn avro(&self, kind: &Type, value: &Value) -> Avro {
        match kind {
            Type::Text => value.as_str().unwrap().into(),
            Type::Long => value.as_i64().unwrap().into(),
            Type::Double => value.as_f64().unwrap().into(),
            Type::Flag => value.as_bool().unwrap().into(),
            Type::Record(index) => Avro::Record(
                self.fields(*index)
                    .map(|(name, kind)| (name.into(), self.avro(kind, &value[name])))
                    .collect(),
            ),
            Type::Optional(_) if value.is_null() => Avro::Union(0, Avro::Null.into()),
            Type::Optional(inner) => Avro::Union(1, self.avro(inner, value).into()),
            Type::List(inner) => Avro::Array(items(value).map(|item| self.avro(inner, item)).collect()),
            Type::Map(inner) => {
                Avro::Map(members(value).map(|(name, value)| (name, self.avro(inner, value))).collect())
            }
        }
    }

    fn proto(&self, pool: &DescriptorPool, kind: &Type, value: &Value) -> Proto {
        match kind {
            Type::Text => Proto::String(value.as_str().unwrap().into()),
            Type::Long => Proto::I64(value.as_i64().unwrap()),
            Type::Double => Proto::F64(value.as_f64().unwrap()),
            Type::Flag => Proto::Bool(value.as_bool().unwrap()),
            Type::Record(index) => {
                let mut message = DynamicMessage::new(pool.get_message_by_name(&proto_type(kind)).unwrap());
                for (name, kind) in self.fields(*index).filter(|(name, _)| !value[name].is_null()) {
                    message.set_field_by_name(name, self.proto(pool, kind, &value[name]));
                }
                Proto::Message(message)
            }
            Type::Optional(inner) => self.proto(pool, inner, value),
            Type::List(inner) => {
                Proto::List(items(value).map(|item| self.proto(pool, inner, item)).collect())
            }
            Type::Map(inner) => Proto::Map(
                members(value)
                    .map(|(name, value)| (MapKey::String(name), self.proto(pool, inner, value)))
                    .collect(),
            ),
        }
    }
}

fn proto_type(kind: &Type) -> String {
    match kind {
        Type::Text => "string".into(),
        Type::Long => "int64".into(),
        Type::Double => "double".into(),
        Type::Flag => "bool".into(),
        Type::Record(index) => format!("R{index}"),
        Type::Optional(inner) => format!("optional {}", proto_type(inner)),
        Type::List(inner) => format!("repeated {}", proto_type(inner)),
        Type::Map(inner) => format!("map<string, {}>", proto_type(inner)),
    }
}

fn json_type(kind: &Type) -> Value {
    match kind {
        Type::Text => json!({"type": "string"}),
        Type::Long => json!({"type": "integer"}),
        Type::Double => json!({"type": "number"}),
        Type::Flag => json!({"type": "boolean"}),
        Type::Record(index) => json!({"$ref": format!("#/definitions/{index}")}),
        Type::Optional(inner) => json!({"oneOf": [{"type": "null"}, json_type(inner)]}),
        Type::List(inner) => json!({"type": "array", "items": json_type(inner)}),
        Type::Map(inner) => json!({"type": "object", "additionalProperties": json_type(inner)}),
    }
}

fn for_random_models(format: Format, check: impl Fn(Model, &mut Rng) -> usize) {
    let mut rng = random();
    let secrets: usize = (0..150).map(|_| check(Model::new(&mut rng, format), &mut rng)).sum();
    assert!(secrets > 300, "only {secrets} values were masked");
}

#[test]
fn avro_loses_exactly_its_masked_values() {
    for_random_models(Format::Avro, |model, rng| {
        let text = model.avro_schema(&ROOT, &mut [false; RECORDS]).to_string();
        let schema = apache_avro::Schema::parse_str(&text).unwrap();
        let write = |value: &Value| {
            GenericDatumWriter::builder(&schema)
                .build()
                .unwrap()
                .write_value_to_vec(model.avro(&ROOT, value))
                .unwrap()
        };
        model.check(rng, &text, write, |mut bytes, value| {
            let read = GenericDatumReader::builder(&schema).build().unwrap().read_value(&mut bytes).unwrap();
            read == model.avro(&ROOT, value) && bytes.is_empty()
        })
    });
}

#[test]
fn protobuf_loses_exactly_its_masked_values() {
    for_random_models(Format::Protobuf, |model, rng| {
        let mut text = "syntax = 'proto3';".to_owned();
        for index in 0..RECORDS {
            let fields = model.fields(index).zip([7, 1, 300, 2]);
            let fields =
                fields.map(|((name, kind), number)| format!("{} {name} = {number};", proto_type(kind)));
            text += &format!("message R{index} {{ {} }}", fields.collect::<String>());
        }
        let pool = pool(&text);
        let write = |value: &Value| {
            [vec![0], model.proto(&pool, &ROOT, value).as_message().unwrap().encode_to_vec()].concat()
        };
        let read = |bytes: &[u8]| {
            DynamicMessage::decode(pool.get_message_by_name("R0").unwrap(), &bytes[1..]).unwrap()
        };
        model.check(rng, &text, write, |bytes, value| read(bytes) == read(&write(value)))
    });
}

#[test]
fn json_loses_exactly_its_masked_values() {
    for_random_models(Format::JsonSchema, |model, rng| {
        let mut schema = json_type(&ROOT);
        for index in 0..RECORDS {
            let properties: Value = model.fields(index).map(|(name, kind)| (name, json_type(kind))).collect();
            let required: Value = model
                .fields(index)
                .filter(|(_, kind)| !matches!(kind, Type::Optional(_)))
                .map(|(name, _)| name)
                .collect();
            schema["definitions"][index.to_string()] =
                json!({"type": "object", "properties": properties, "required": required});
        }
        let validator = jsonschema::draft7::new(&schema).unwrap();
        let write = |value: &Value| value.to_string().into();
        model.check(rng, &schema.to_string(), write, |bytes, value| {
            serde_json::from_slice::<Value>(bytes).unwrap() == *value && validator.is_valid(value)
        })
    });
}
