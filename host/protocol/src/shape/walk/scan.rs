//! Follows a response that arrives in pieces, and leaves the contents of its byte fields to the caller.

use std::ops::Range;

use super::{Fault, Walker};
use crate::shape::{Field, Kind, Message, Problem, RESPONSE_HEADER, ShapeError, write};

/// The position in a response.
#[derive(Debug)]
pub struct Scan {
    message: Message,
    version: i16,
    /// What is still to come, with the next step last.
    steps: Vec<Step>,
    outline: Vec<u8>,
}

/// What [`Scan::advance`] has passed.
#[derive(Debug, Default)]
pub struct Scanned {
    /// The number of bytes.
    pub bytes: usize,
    /// The names and positions of the wanted fields among them.
    pub places: Vec<(&'static str, Range<usize>)>,
    /// The size of the contents that follow, if the last bytes are the length of a byte field.
    pub contents: usize,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Value { name: &'static str, kind: Kind, nullable: bool },
    Elements { kind: Kind, left: usize },
    Tags(&'static [Field]),
}

impl Scan {
    pub(in crate::shape) fn of_response(message: Message, version: i16) -> Self {
        let steps = [message.fields, RESPONSE_HEADER.fields].map(|fields| unnamed(Kind::Struct(fields)));
        Self { message, version, steps: steps.into(), outline: Vec::new() }
    }

    /// Passes the complete fields at the beginning of `bytes`, but no contents of a byte field. The next call gets what follows those.
    pub fn advance(&mut self, bytes: &[u8], wanted: &[&str]) -> Result<Scanned, ShapeError> {
        let mut scanned = Scanned::default();
        let mut walker = Walker { wanted, ..Walker::new(self.message, self.version, bytes) };
        while scanned.contents == 0
            && let Some(step) = self.steps.pop()
        {
            match self.take(step, &mut walker) {
                Ok(None) => self.outline.extend(bytes.get(scanned.bytes..walker.at()).unwrap_or_default()),
                Ok(Some(contents)) => {
                    write::length(Some(0), size_of::<i32>(), walker.flexible, &mut self.outline);
                    scanned.contents = contents;
                }
                Err(Fault { problem: Problem::Short { .. } | Problem::Count { .. }, .. }) => {
                    self.steps.push(step);
                    break;
                }
                Err(fault) => return Err(fault.into()),
            }
            scanned.bytes = walker.at();
            scanned.places.append(&mut walker.places);
        }
        Ok(scanned)
    }

    /// Returns the response with empty byte fields, unless it is incomplete.
    pub fn into_outline(self) -> Option<Vec<u8>> {
        self.steps.is_empty().then_some(self.outline)
    }

    /// Returns the size of the contents if the step is a byte field. A step that fails has added no other.
    fn take(&mut self, step: Step, walker: &mut Walker<'_>) -> Result<Option<usize>, Fault> {
        match step {
            Step::Value { kind: Kind::Bytes, nullable, .. } => {
                return walker.length(walker.flexible, Walker::i32, nullable);
            }
            Step::Value { kind: Kind::Array(&kind), nullable, .. } => {
                let count = walker.length(walker.flexible, Walker::i32, nullable)?;
                self.steps.extend(count.map(|left| Step::Elements { kind, left }));
            }
            Step::Value { kind: Kind::Struct(fields), .. } => {
                let version = self.version;
                self.steps.extend(walker.flexible.then_some(Step::Tags(fields)));
                let present = fields.iter().filter(|field| field.tag.is_none() && field.exists(version));
                self.steps.extend(present.rev().map(|&Field { name, kind, nullable_from, .. }| {
                    Step::Value { name, kind, nullable: version >= nullable_from }
                }));
            }
            Step::Value { name, kind, nullable } => walker.named(name, kind, nullable).map(drop)?,
            Step::Elements { left: 0, .. } => {}
            Step::Elements { kind, left } => {
                self.steps.extend([Step::Elements { kind, left: left - 1 }, unnamed(kind)])
            }
            Step::Tags(fields) => walker.tags(fields)?,
        }
        Ok(None)
    }
}

fn unnamed(kind: Kind) -> Step {
    Step::Value { name: "", kind, nullable: false }
}
