//! The encoding that a schema prescribes, with all names resolved.

use std::sync::Arc;

use crate::mask::annotation::Annotation;

/// The encoding of a value. Each but `Null` and `Empty` takes at least one byte, which limits the loops of a walk.
#[derive(Clone)]
#[repr(u8)]
pub(super) enum Type {
    Null,
    /// Another type without bytes, such as a record of nothing but nulls.
    Empty,
    Boolean,
    Int(Logical),
    Long(Logical),
    Float,
    Double,
    Fixed(u64, Logical),
    Bytes(Logical),
    String(Logical),
    /// The symbols, and the index of the default.
    Enum(Arc<[String]>, usize),
    Array(Arc<Type>),
    Map(Arc<Type>),
    Union(Arc<[Type]>),
    /// An index into [`Layout::records`].
    Record(usize),
}

/// The logical types for which a reader refuses some values. Only replacements must respect them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Logical {
    None,
    Uuid,
    Decimal {
        precision: u16,
        scale: u16,
    },
    BigDecimal,
    /// A time of day, in units of which a second has this many.
    Time(u32),
    /// An index into [`Layout::annotations`].
    Annotated(u32),
}

pub(super) struct Field {
    pub(super) name: String,
    pub(super) aliases: Vec<String>,
    pub(super) tags: Vec<String>,
    pub(super) encoding: Type,
}

pub(super) struct Record {
    pub(super) name: String,
    pub(super) tags: Vec<String>,
    /// Those that are not empty.
    pub(super) fields: Vec<Field>,
}

pub(super) struct Layout {
    pub(super) root: Type,
    /// The name that serializers use for the subject: one for each branch of a union, or else one.
    pub(super) names: Vec<String>,
    pub(super) records: Vec<Record>,
    pub(super) annotations: Vec<Annotation>,
    /// An upper estimate of its bytes.
    pub(super) weight: usize,
}

impl Type {
    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Self::Null | Self::Empty)
    }
}

impl Layout {
    pub(super) fn fields(&self, record: usize) -> &[Field] {
        self.records.get(record).map_or(&[], |record| &record.fields)
    }
}
