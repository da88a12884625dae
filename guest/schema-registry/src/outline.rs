//! What masks need to know about a schema of any format. Only a topic with masks builds it.

use verbatim_kit::registry::{self, Format};

use crate::mask::plan::{Plan, Replace, Summary};
use crate::mask::selector::Selector;
use crate::mask::shape::Shape;
use crate::{avro, json, protobuf, schema};

pub(crate) struct Outline {
    pub(crate) shape: Shape,
    types: Types,
}

/// The details of each node of the shape.
enum Types {
    Avro(avro::Types),
    Protobuf(protobuf::Types),
    Json(json::Types),
}

pub(crate) enum AnyPlan {
    Binary(Plan),
    Json(json::Plan),
}

impl Outline {
    pub(crate) fn new(source: &registry::Schema) -> Result<Self, String> {
        let mut shape = Shape::default();
        let types = schema::read(source, || match source.format {
            Format::Avro => avro::Types::new(source, &mut shape).map(Types::Avro),
            Format::Protobuf => protobuf::Types::new(source, &mut shape).map(Types::Protobuf),
            _ => json::Types::new(source, &mut shape).map(Types::Json),
        })?;
        Ok(Self { shape, types })
    }

    pub(crate) fn plan(
        &self,
        root: usize,
        selector: &Selector<'_>,
        formats: bool,
    ) -> Result<(AnyPlan, Summary), String> {
        let binary = |replace: Replace<'_>| {
            Plan::new(&self.shape, root, selector, replace)
                .map(|(plan, summary)| (AnyPlan::Binary(plan), summary))
        };
        match &self.types {
            Types::Avro(types) => binary(&|node, replacement| types.masked(node, replacement)),
            Types::Protobuf(types) => binary(&|node, replacement| types.masked(node, replacement)),
            Types::Json(types) => json::Plan::new(&self.shape, types, selector, formats)
                .map(|(plan, summary)| (AnyPlan::Json(plan), summary)),
        }
    }
}
