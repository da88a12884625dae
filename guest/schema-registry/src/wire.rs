//! What the formats share: the type of a record, reading and writing binary data, and the place of a fault.

use std::fmt::Display;

use json_validator::shortened;

/// The limit for a full name in a schema. Names are copied for each type that they contain.
pub(crate) const MAX_NAME_BYTES: usize = 512;

/// The limit for a key or value, which leaves most of the module's memory to the schemas.
pub(crate) const MAX_BYTES: usize = 16 << 20;

/// A type that a whole key or value can have: a branch of Avro's union, a Protobuf message, or else the schema.
#[derive(Clone, Copy)]
pub(crate) struct Root<'a> {
    /// Distinguishes the roots of a schema.
    pub(crate) index: usize,
    /// The node of the schema's shape at which paths begin.
    pub(crate) node: usize,
    pub(crate) name: Option<&'a str>,
}

/// The type of a key or value, another one that it could have, and its data.
pub(crate) type Selected<'a> = (Root<'a>, Option<Root<'a>>, &'a [u8]);

/// What is wrong with binary data, and where. It is one pointer, so that results stay in registers.
pub(crate) struct Fault(Box<(&'static str, Vec<String>)>);

impl Fault {
    #[cold]
    pub(crate) fn new(cause: &'static str) -> Self {
        Self(Box::new((cause, Vec::new())))
    }

    /// Adds the field or index within which the fault was found.
    #[cold]
    pub(crate) fn within(mut self, step: &dyn Display) -> Self {
        self.0.1.push(format!("/{step}"));
        self
    }

    /// Returns a sentence without its subject, and without any data.
    pub(crate) fn explained(self, format: &str) -> String {
        let (cause, steps) = *self.0;
        let place: String = steps.into_iter().rev().collect();
        format!("at \"{}\" is not valid {format}: {cause}", shortened(&place))
    }
}

/// Fails with this cause unless the condition holds.
#[inline]
pub(crate) fn require(condition: bool, cause: &'static str) -> Result<(), Fault> {
    if condition { Ok(()) } else { Err(Fault::new(cause)) }
}

const TRUNCATED: &str = "the data ends too early";

/// Returns true for ASCII. On wasm32, the standard library reads only four bytes at a time.
#[inline]
fn is_ascii(bytes: &[u8]) -> bool {
    let (words, rest) = bytes.as_chunks();
    let (blocks, words) = words.as_chunks();
    let word = u64::from_ne_bytes;
    let bits = blocks.iter().fold(0, |bits, &[a, b, c, d]| bits | word(a) | word(b) | word(c) | word(d));
    let bits = words.iter().fold(bits, |bits, &one| bits | word(one));
    rest.iter().fold(bits, |bits, &byte| bits | u64::from(byte)) & word([0x80; 8]) == 0
}

/// Encodes what [`Reader::varint`] reads.
pub(crate) fn varint(number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::encode_varint(number, &mut bytes);
    bytes
}

/// Encodes what [`Reader::zigzag`] reads.
pub(crate) fn zigzag(number: i64) -> Vec<u8> {
    varint(((number << 1) ^ (number >> 63)).cast_unsigned())
}

/// The bytes that have not been read yet.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    #[inline]
    pub(crate) fn take(&mut self, len: u64) -> Result<&'a [u8], Fault> {
        let taken = usize::try_from(len).ok().and_then(|len| self.0.split_off(..len));
        taken.ok_or_else(|| Fault::new(TRUNCATED))
    }

    /// Returns what has been read since these bytes were left.
    pub(crate) fn since(&self, start: &'a [u8]) -> &'a [u8] {
        start.get(..start.len().saturating_sub(self.0.len())).unwrap_or_default()
    }

    /// Reads UTF-8 of this length.
    #[inline]
    pub(crate) fn text(&mut self, len: u64) -> Result<&'a [u8], Fault> {
        let bytes = self.take(len)?;
        require(is_ascii(bytes) || str::from_utf8(bytes).is_ok(), "a string is not UTF-8").map(|()| bytes)
    }

    /// Reads an unsigned integer that has seven bits in each byte.
    #[inline]
    pub(crate) fn varint(&mut self) -> Result<u64, Fault> {
        match *self.0 {
            [byte @ ..0x80, ref rest @ ..] => {
                self.0 = rest;
                Ok(byte.into())
            }
            _ => self.long_varint(),
        }
    }

    fn long_varint(&mut self) -> Result<u64, Fault> {
        let mut value = 0;
        let mut shift = 0;
        loop {
            let &byte = self.0.split_off_first().ok_or_else(|| Fault::new(TRUNCATED))?;
            require(shift < 63 || byte <= 1, "an integer has more than 64 bits")?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
            shift += 7;
        }
    }

    /// Reads a signed integer, whose lowest bit is its sign.
    #[inline]
    pub(crate) fn zigzag(&mut self) -> Result<i64, Fault> {
        self.varint().map(|bits| (bits >> 1).cast_signed() ^ -(bits & 1).cast_signed())
    }
}
