//! What the formats share: the check of a record's name, a reader of binary data, and the place of a fault.

use std::fmt::Display;

use json_validator::shortened;

/// The limit for a full name in a schema. Names are copied for each type that they contain.
pub(crate) const MAX_NAME_BYTES: usize = 512;

/// Checks the name of a record, if it has one, against the subjects of its schema.
pub(crate) type Admits<'a> = &'a dyn Fn(Option<&str>) -> Result<(), String>;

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

/// The bytes that have not been read yet.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    #[inline]
    pub(crate) fn take(&mut self, len: u64) -> Result<&'a [u8], Fault> {
        let taken = usize::try_from(len).ok().and_then(|len| self.0.split_off(..len));
        taken.ok_or_else(|| Fault::new(TRUNCATED))
    }

    /// Reads UTF-8 of this length.
    #[inline]
    pub(crate) fn text(&mut self, len: u64) -> Result<(), Fault> {
        let bytes = self.take(len)?;
        require(is_ascii(bytes) || str::from_utf8(bytes).is_ok(), "a string is not UTF-8")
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
        let (mut value, mut shift) = (0, 0);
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
