//! Checks that bytes are exactly one value. It allocates nothing, and its time is linear in their number.

use super::layout::{Layout, Type};
use crate::wire::{Fault, Reader, require};

/// The limit for records, arrays and maps within each other.
const MAX_DEPTH: u32 = 128;
/// The limit for items that take no bytes. A few bytes could otherwise fill the memory of each consumer.
const MAX_EMPTY_ITEMS: u64 = 1 << 20;

pub(super) fn walk(layout: &Layout, payload: &[u8]) -> Result<(), Fault> {
    let mut walk = Walk { layout, reader: Reader(payload), empty_items: 0 };
    walk.value(&layout.root, 0)?;
    require(walk.reader.0.is_empty(), "bytes follow the end of the data")
}

struct Walk<'a> {
    layout: &'a Layout,
    reader: Reader<'a>,
    empty_items: u64,
}

impl Walk<'_> {
    #[inline]
    fn value(&mut self, mut encoding: &Type, depth: u32) -> Result<(), Fault> {
        while let Type::Union(branches) = encoding {
            let branch = usize::try_from(self.reader.zigzag()?).ok().and_then(|index| branches.get(index));
            encoding = branch.ok_or_else(|| Fault::new("the union has no such branch"))?;
        }
        match encoding {
            Type::Empty | Type::Union(_) => Ok(()),
            Type::Boolean => require(matches!(self.reader.take(1)?, [0 | 1]), "a boolean is neither 0 nor 1"),
            Type::Int => {
                let before = self.reader.0.len();
                let fits = self.reader.varint()? <= u32::MAX.into() && before - self.reader.0.len() <= 5;
                require(fits, "an int has more than 32 bits")
            }
            Type::Long => self.reader.varint().map(drop),
            Type::Fixed(len) => self.reader.take(*len).map(drop),
            Type::Bytes => self.length().and_then(|len| self.reader.take(len)).map(drop),
            Type::String => self.string(),
            Type::Enum(symbols) => {
                require(self.reader.zigzag()?.cast_unsigned() < *symbols, "the enum has no such symbol")
            }
            _ if depth == MAX_DEPTH => Err(Fault::new("it has more than 128 levels")),
            Type::Array(item) => self.blocks(item, false, depth + 1),
            Type::Map(item) => self.blocks(item, true, depth + 1),
            Type::Record(index) => self.record(*index, depth + 1),
        }
    }

    fn record(&mut self, index: usize, depth: u32) -> Result<(), Fault> {
        for (name, encoding) in self.layout.records.get(index).map_or(&[][..], Vec::as_slice) {
            self.value(encoding, depth).map_err(|fault| fault.within(name))?;
        }
        Ok(())
    }

    fn blocks(&mut self, item: &Type, is_map: bool, depth: u32) -> Result<(), Fault> {
        let mut index = 0_usize;
        loop {
            let count = self.reader.zigzag()?;
            if count == 0 {
                return Ok(());
            }
            // A negative count is followed by the size of the block, by which a reader may skip it.
            let size = if count < 0 { Some(self.length()?) } else { None };
            let before = self.reader.0.len();
            if !is_map && matches!(item, Type::Empty) {
                self.empty_items += count.unsigned_abs();
                require(
                    self.empty_items <= MAX_EMPTY_ITEMS,
                    "it has more than 1048576 items without content",
                )?;
            } else {
                for _ in 0..count.unsigned_abs() {
                    // The keys of a map are data, so the place has the number of the entry.
                    let key = if is_map { self.string() } else { Ok(()) };
                    key.and_then(|()| self.value(item, depth)).map_err(|fault| fault.within(&{ index }))?;
                    index += 1;
                }
            }
            let read = (before - self.reader.0.len()) as u64;
            require(size.is_none_or(|size| size == read), "a block does not have its stated size")?;
        }
    }

    #[inline]
    fn string(&mut self) -> Result<(), Fault> {
        self.length().and_then(|len| self.reader.text(len))
    }

    #[inline]
    fn length(&mut self) -> Result<u64, Fault> {
        u64::try_from(self.reader.zigzag()?).map_err(|_| Fault::new("a length is negative"))
    }
}
