//! The encoding that a schema prescribes, with all names resolved.

use std::collections::BTreeMap;

use apache_avro::Schema;
use apache_avro::schema::RecordSchema;

/// The encoding of a value. Each but `Empty` takes at least one byte, which limits the loops of a walk.
#[derive(Clone)]
pub(super) enum Type {
    /// A null, or a record of nothing but nulls.
    Empty,
    Boolean,
    Int,
    Long,
    Fixed(u64),
    Bytes,
    String,
    /// An enum with this many symbols.
    Enum(u64),
    Array(Box<Type>),
    Map(Box<Type>),
    Union(Vec<Type>),
    /// An index into [`Layout::records`].
    Record(usize),
}

pub(super) struct Layout {
    pub(super) root: Type,
    /// The fields of each record that are not empty, with their names.
    pub(super) records: Vec<Vec<(String, Type)>>,
    /// An upper estimate of its bytes.
    pub(super) weight: usize,
}

type Named = BTreeMap<String, Type>;

impl Layout {
    pub(super) fn new(references: &[Schema], root: &Schema) -> Result<Self, String> {
        let (mut layout, mut named) =
            (Self { root: Type::Empty, records: Vec::new(), weight: 0 }, Named::new());
        for schema in references.iter().chain([root]) {
            layout.root = layout.add(schema, &mut named)?;
        }
        Ok(layout)
    }

    fn add(&mut self, schema: &Schema, named: &mut Named) -> Result<Type, String> {
        self.weight += 128;
        let encoding = match schema {
            Schema::Null => Type::Empty,
            Schema::Boolean => Type::Boolean,
            Schema::Int => Type::Int,
            Schema::Long => Type::Long,
            Schema::Float => Type::Fixed(4),
            Schema::Double => Type::Fixed(8),
            Schema::Bytes => Type::Bytes,
            Schema::String => Type::String,
            Schema::Fixed(fixed) if fixed.size == 0 => Type::Empty,
            Schema::Fixed(fixed) => Type::Fixed(fixed.size as u64),
            Schema::Enum(choice) => Type::Enum(choice.symbols.len() as u64),
            Schema::Array(array) => Type::Array(Box::new(self.add(&array.items, named)?)),
            Schema::Map(map) => Type::Map(Box::new(self.add(&map.types, named)?)),
            Schema::Union(union) => Type::Union(
                union.variants().iter().map(|branch| self.add(branch, named)).collect::<Result<_, _>>()?,
            ),
            Schema::Record(record) => self.add_record(record, named)?,
            Schema::Ref { name } => {
                return named
                    .get(&name.fullname(None))
                    .cloned()
                    .ok_or_else(|| format!("lacks the type {name}"));
            }
            _ => return Err("has an unknown type".to_owned()),
        };
        named.extend(schema.name().map(|name| (name.fullname(None), encoding.clone())));
        Ok(encoding)
    }

    fn add_record(&mut self, record: &RecordSchema, named: &mut Named) -> Result<Type, String> {
        // Its fields can refer to it.
        let index = self.records.len();
        self.records.push(Vec::new());
        named.insert(record.name.fullname(None), Type::Record(index));
        let mut fields = Vec::new();
        for field in &record.fields {
            self.weight += field.name.len();
            match self.add(&field.schema, named)? {
                Type::Empty => {}
                encoding => fields.push((field.name.clone(), encoding)),
            }
        }
        let encoding = if fields.is_empty() { Type::Empty } else { Type::Record(index) };
        if let Some(slot) = self.records.get_mut(index) {
            *slot = fields;
        }
        Ok(encoding)
    }
}
