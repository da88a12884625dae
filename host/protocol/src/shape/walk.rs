//! Checks a message against its shape. Allocates memory only for errors.

pub(super) mod scan;

use std::ops::Range;

use super::{Field, Kind, Limits, Message, Problem, ShapeError};

/// The result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Walked {
    /// Size of the message in bytes.
    pub bytes: usize,
    /// Number of its array elements and tagged fields.
    pub elements: usize,
}

/// Checks the beginning of `body` and returns the size of the message.
///
/// # Errors
/// The first field that does not match the shape. The caller must check for remaining bytes.
pub fn walk(message: Message, version: i16, body: &[u8], limits: Limits) -> Result<Walked, ShapeError> {
    let walker = Walker { limit: limits.elements_max, ..Walker::new(message, version, body) }.run(message)?;
    Ok(Walked { bytes: walker.at(), elements: walker.elements })
}

/// Returns the positions of the lengths of all byte fields that are not null, in a message of this program.
pub(crate) fn lengths_of_bytes(
    message: Message,
    version: i16,
    body: &[u8],
) -> Result<Vec<Range<usize>>, ShapeError> {
    let walker = Walker { lengths: Some(Vec::new()), ..Walker::new(message, version, body) };
    Ok(walker.run(message)?.lengths.unwrap_or_default())
}

/// The places of a message that change with the addresses in it.
#[derive(Default)]
pub(super) struct Hosts {
    /// The fields with the name `host`, including their lengths.
    pub(super) fields: Vec<Range<usize>>,
    /// The position and the value of the size of the tagged field that contains them.
    pub(super) tag_size: Option<(Range<usize>, usize)>,
}

pub(super) fn hosts(message: Message, version: i16, body: &[u8]) -> Result<Hosts, ShapeError> {
    let walker = Walker { hosts: Some(Hosts::default()), ..Walker::new(message, version, body) };
    Ok(walker.run(message)?.hosts.unwrap_or_default())
}

/// The names of fields in a message, each with its position including any length.
pub(super) type Places = Vec<(&'static str, Range<usize>)>;

/// Returns the fields with these names, in the order of their ends.
pub(super) fn places(
    message: Message,
    version: i16,
    body: &[u8],
    wanted: &[&str],
) -> Result<Places, ShapeError> {
    Ok(Walker { wanted, ..Walker::new(message, version, body) }.run(message)?.places)
}

/// An array at the top of a message.
pub(super) struct Array {
    /// Includes its count.
    pub(super) place: Range<usize>,
    pub(super) kind: Kind,
    pub(super) elements: Vec<Range<usize>>,
}

/// Returns the first such array with one of these names, unless it is null.
pub(super) fn array(message: Message, version: i16, body: &[u8], names: &[&str]) -> Option<Array> {
    let mut walker = Walker::new(message, version, body);
    for field in message.fields.iter().filter(|field| field.tag.is_none() && field.exists(version)) {
        if let Kind::Array(&kind) = field.kind
            && names.contains(&field.name)
        {
            let start = walker.at();
            let count = walker.length(walker.flexible, Walker::i32, true).ok()??;
            let elements = (0..count).map(|_| walker.named("", kind, false).ok()).collect::<Option<_>>()?;
            return Some(Array { place: start..walker.at(), kind, elements });
        }
        walker.value(field.kind, true).ok()?;
    }
    None
}

struct Walker<'a> {
    rest: &'a [u8],
    total: usize,
    version: i16,
    flexible: bool,
    elements: usize,
    limit: usize,
    /// Collects the result of [`lengths_of_bytes`].
    lengths: Option<Vec<Range<usize>>>,
    /// Collects the result of [`hosts`].
    hosts: Option<Hosts>,
    /// The argument and the result of [`places`].
    wanted: &'a [&'a str],
    places: Places,
}

/// An error while it is returned through the levels of the message. Each level adds its name to the path.
struct Fault {
    path: String,
    offset: usize,
    problem: Problem,
}

impl Fault {
    fn inside(mut self, name: &str) -> Self {
        let dot = if self.path.is_empty() || self.path.starts_with('[') { "" } else { "." };
        self.path = format!("{name}{dot}{}", self.path);
        self
    }
}

impl From<Fault> for ShapeError {
    fn from(fault: Fault) -> Self {
        Self { field: fault.path, offset: fault.offset, problem: fault.problem }
    }
}

impl<'a> Walker<'a> {
    fn new(message: Message, version: i16, body: &'a [u8]) -> Self {
        let flexible = version >= message.flexible_from;
        let total = body.len();
        Self {
            rest: body,
            total,
            version,
            flexible,
            elements: 0,
            limit: usize::MAX,
            lengths: None,
            hosts: None,
            wanted: &[],
            places: Vec::new(),
        }
    }

    fn run(mut self, message: Message) -> Result<Self, ShapeError> {
        self.fields(message.fields)?;
        Ok(self)
    }

    fn at(&self) -> usize {
        self.total.saturating_sub(self.rest.len())
    }

    fn fault(&self, problem: Problem) -> Fault {
        Fault { path: String::new(), offset: self.at(), problem }
    }

    fn fields(&mut self, fields: &'static [Field]) -> Result<(), Fault> {
        let version = self.version;
        for field in fields.iter().filter(|field| field.tag.is_none() && field.exists(version)) {
            let place = self.named(field.name, field.kind, version >= field.nullable_from)?;
            if let Some(hosts) = self.hosts.as_mut().filter(|_| field.name == "host") {
                hosts.fields.push(place);
            }
        }
        if self.flexible { self.tags(fields) } else { Ok(()) }
    }

    /// Checks a field, and returns its position.
    #[inline]
    fn named(&mut self, name: &'static str, kind: Kind, nullable: bool) -> Result<Range<usize>, Fault> {
        let start = self.at();
        self.value(kind, nullable).map_err(|fault| fault.inside(name))?;
        if self.wanted.contains(&name) {
            self.places.push((name, start..self.at()));
        }
        Ok(start..self.at())
    }

    fn value(&mut self, kind: Kind, nullable: bool) -> Result<(), Fault> {
        match kind {
            Kind::Fixed(bytes) => self.take(bytes).map(drop),
            Kind::Struct(fields) => self.fields(fields),
            Kind::Maybe(fields) => match self.number()?.map(u8::cast_signed) {
                [1] => self.fields(fields),
                [-1] if nullable => Ok(()),
                [found] => Err(self.fault(Problem::Presence { found })),
            },
            Kind::Str | Kind::OldStr => {
                let compact = self.flexible && matches!(kind, Kind::Str);
                let Some(length) = self.length(compact, Self::i16, nullable)? else { return Ok(()) };
                let text = self.take(length)?;
                std::str::from_utf8(text).map(drop).map_err(|_| self.fault(Problem::Utf8))
            }
            Kind::Bytes => {
                let start = self.at();
                let Some(length) = self.length(self.flexible, Self::i32, nullable)? else { return Ok(()) };
                let field = start..self.at();
                if let Some(lengths) = &mut self.lengths {
                    lengths.push(field);
                }
                self.take(length).map(drop)
            }
            Kind::Array(element) => self.array(*element, nullable),
        }
    }

    fn array(&mut self, element: Kind, nullable: bool) -> Result<(), Fault> {
        let Some(count) = self.length(self.flexible, Self::i32, nullable)? else { return Ok(()) };
        let each = self.least(element).max(1);
        self.count(count, each)?;
        for index in 0..count {
            self.value(element, false).map_err(|fault| fault.inside(&format!("[{index}]")))?;
        }
        Ok(())
    }

    /// Checks an announced count against the remaining bytes and the limit of the message.
    fn count(&mut self, count: usize, each: usize) -> Result<(), Fault> {
        if count > self.rest.len() / each {
            let count = u64::try_from(count).unwrap_or(u64::MAX);
            return Err(self.fault(Problem::Count { count, each, left: self.rest.len() }));
        }
        self.elements = self.elements.saturating_add(count);
        if self.elements > self.limit {
            return Err(self.fault(Problem::TooMany { limit: self.limit }));
        }
        Ok(())
    }

    fn tags(&mut self, fields: &'static [Field]) -> Result<(), Fault> {
        let count = self.varint().map_err(|fault| fault.inside("tagged_fields"))?;
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        self.count(count, 2).map_err(|fault| fault.inside("tagged_fields"))?;
        let mut before = None;
        for _ in 0..count {
            let tag = self.varint().map_err(|fault| fault.inside("tagged_fields"))?;
            if let Some(before) = before.filter(|before| *before >= tag) {
                return Err(self.fault(Problem::TagOrder { tag, before }).inside("tagged_fields"));
            }
            before = Some(tag);
            match fields.iter().find(|field| field.tag == Some(tag)) {
                Some(field) => self.known_tag(field, tag).map_err(|fault| fault.inside(field.name))?,
                None => self.unknown_tag().map_err(|fault| fault.inside(&format!("tag_{tag}")))?,
            }
        }
        Ok(())
    }

    /// Checks a known tag. The decoder reads its contents and ignores its size, so both must match exactly.
    fn known_tag(&mut self, field: &'static Field, tag: u32) -> Result<(), Fault> {
        if !field.exists(self.version) {
            return Err(self.fault(Problem::TagVersion { tag, version: self.version }));
        }
        let before = self.at();
        let stated = self.tag_size()?;
        let start = self.at();
        self.value(field.kind, self.version >= field.nullable_from)?;
        if let Some(hosts) = &mut self.hosts
            && hosts.fields.last().is_some_and(|host| host.start > start)
        {
            hosts.tag_size = Some((before..start, stated));
        }
        let held = self.at().saturating_sub(start);
        if held == stated { Ok(()) } else { Err(self.fault(Problem::TagSize { stated, held })) }
    }

    fn unknown_tag(&mut self) -> Result<(), Fault> {
        let size = self.tag_size()?;
        self.take(size).map(drop)
    }

    fn tag_size(&mut self) -> Result<usize, Fault> {
        self.varint().map(|size| usize::try_from(size).unwrap_or(usize::MAX))
    }

    /// Reads a length: compact (incremented by one, 0 means null) or plain (-1 means null).
    fn length(
        &mut self,
        compact: bool,
        plain: fn(&mut Self) -> Result<i64, Fault>,
        nullable: bool,
    ) -> Result<Option<usize>, Fault> {
        let length = if compact { i64::from(self.varint()?) - 1 } else { plain(self)? };
        match usize::try_from(length) {
            Ok(length) => Ok(Some(length)),
            Err(_) if length == -1 && nullable => Ok(None),
            Err(_) => {
                let least = if nullable { -1 } else { 0 };
                Err(self.fault(Problem::Negative { length, least }))
            }
        }
    }

    fn take(&mut self, bytes: usize) -> Result<&'a [u8], Fault> {
        let Some((head, rest)) = self.rest.split_at_checked(bytes) else {
            let needed = u64::try_from(bytes).unwrap_or(u64::MAX);
            return Err(self.fault(Problem::Short { needed, left: self.rest.len() }));
        };
        self.rest = rest;
        Ok(head)
    }

    fn number<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        let Some((head, rest)) = self.rest.split_first_chunk::<N>() else {
            let needed = u64::try_from(N).unwrap_or(u64::MAX);
            return Err(self.fault(Problem::Short { needed, left: self.rest.len() }));
        };
        self.rest = rest;
        Ok(*head)
    }

    fn i16(&mut self) -> Result<i64, Fault> {
        self.number().map(|bytes| i64::from(i16::from_be_bytes(bytes)))
    }

    fn i32(&mut self) -> Result<i64, Fault> {
        self.number().map(|bytes| i64::from(i32::from_be_bytes(bytes)))
    }

    fn varint(&mut self) -> Result<u32, Fault> {
        let mut value = 0_u32;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.number::<1>()?;
            if shift == 28 && byte > 0x0f {
                return Err(self.fault(Problem::Varint));
            }
            value |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                break;
            }
        }
        Ok(value)
    }

    /// Returns the minimum size of a value of this type in this version.
    fn least(&self, kind: Kind) -> usize {
        match kind {
            Kind::Fixed(bytes) => bytes,
            Kind::OldStr => 2,
            Kind::Str if !self.flexible => 2,
            Kind::Bytes | Kind::Array(_) if !self.flexible => 4,
            Kind::Str | Kind::Bytes | Kind::Array(_) | Kind::Maybe(_) => 1,
            Kind::Struct(fields) => fields
                .iter()
                .filter(|field| field.tag.is_none() && field.exists(self.version))
                .map(|field| self.least(field.kind))
                .fold(usize::from(self.flexible), usize::saturating_add),
        }
    }
}
