//! Reads the fields of a metadata record without trusting its lengths.

use uuid::Uuid;

/// The remaining bytes of a record. All reads fail if the record is too short.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fields<'a>(&'a [u8]);

/// The record ends within a field, or a field is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Malformed;

pub(super) type Read<T> = Result<T, Malformed>;

impl<'a> Fields<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    pub(super) fn take(&mut self, length: usize) -> Read<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(Malformed)?;
        self.0 = rest;
        Ok(taken)
    }

    fn number<const N: usize>(&mut self) -> Read<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk::<N>().ok_or(Malformed)?;
        self.0 = rest;
        Ok(*taken)
    }

    pub(super) fn i8(&mut self) -> Read<i8> {
        self.number().map(i8::from_be_bytes)
    }

    pub(super) fn i16(&mut self) -> Read<i16> {
        self.number().map(i16::from_be_bytes)
    }

    pub(super) fn u16(&mut self) -> Read<u16> {
        self.number().map(u16::from_be_bytes)
    }

    pub(super) fn i32(&mut self) -> Read<i32> {
        self.number().map(i32::from_be_bytes)
    }

    pub(super) fn i64(&mut self) -> Read<i64> {
        self.number().map(i64::from_be_bytes)
    }

    pub(super) fn f64(&mut self) -> Read<f64> {
        self.number().map(f64::from_be_bytes)
    }

    pub(super) fn bool(&mut self) -> Read<bool> {
        self.i8().map(|byte| byte != 0)
    }

    pub(super) fn uuid(&mut self) -> Read<Uuid> {
        self.number().map(Uuid::from_bytes)
    }

    /// Reads an unsigned varint of at most five bytes.
    pub(super) fn varint(&mut self) -> Read<u32> {
        let mut value = 0_u32;
        for shift in (0..35).step_by(7) {
            let [byte] = self.number()?;
            let bits = u32::from(byte & 0x7f);
            let shifted = bits.checked_shl(shift).filter(|shifted| shifted >> shift == bits);
            value |= shifted.ok_or(Malformed)?;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(Malformed)
    }

    /// Reads a length, which is stored plus one. Zero means null.
    fn length(&mut self) -> Read<Option<usize>> {
        let stored = self.varint()?;
        stored.checked_sub(1).map(|length| usize::try_from(length).map_err(|_| Malformed)).transpose()
    }

    pub(super) fn bytes(&mut self) -> Read<Vec<u8>> {
        let length = self.length()?.ok_or(Malformed)?;
        self.take(length).map(<[u8]>::to_vec)
    }

    pub(super) fn nullable_string(&mut self) -> Read<Option<String>> {
        let Some(length) = self.length()? else { return Ok(None) };
        let text = std::str::from_utf8(self.take(length)?).map_err(|_| Malformed)?;
        Ok(Some(text.to_owned()))
    }

    pub(super) fn string(&mut self) -> Read<String> {
        self.nullable_string()?.ok_or(Malformed)
    }

    /// Reads an array. Null counts as empty.
    pub(super) fn array<T>(&mut self, element: impl Fn(&mut Self) -> Read<T>) -> Read<Vec<T>> {
        let count = self.length()?.unwrap_or(0);
        // Every element has at least one byte, so the memory is limited by the size of the record.
        if count > self.0.len() {
            return Err(Malformed);
        }
        (0..count).map(|_| element(self)).collect()
    }

    /// Reads the tagged fields at the end of a struct as pairs of tag and content.
    pub(super) fn tags(&mut self) -> Read<Vec<(u32, Self)>> {
        let count = self.varint()?;
        let mut tags = Vec::new();
        for _ in 0..count {
            let tag = self.varint()?;
            let length = usize::try_from(self.varint()?).map_err(|_| Malformed)?;
            tags.push((tag, Self(self.take(length)?)));
        }
        Ok(tags)
    }
}
