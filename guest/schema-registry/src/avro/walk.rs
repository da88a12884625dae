//! Checks that bytes are exactly one value, and masks it on the way. Its time is linear in their number.

use super::layout::{Layout, Type};
use crate::mask::output::Output;
use crate::mask::plan::{Action, KEEP, Parts};
use crate::wire::{Fault, Reader, require, zigzag};

/// The limit for records, arrays and maps within each other.
const MAX_DEPTH: u32 = 128;
/// The limit for items that take no bytes. A few bytes could otherwise fill the memory of each consumer.
const MAX_EMPTY_ITEMS: u64 = 1 << 20;

pub(super) const NO_BRANCH: &str = "the union has no such branch";

/// Checks the data, and applies the actions of a plan to the output.
pub(super) fn walk<'a>(
    layout: &'a Layout,
    data: &'a [u8],
    actions: &'a [Action],
    output: Option<Output<'a>>,
) -> Result<(), Fault> {
    let mut walk = Walk { layout, reader: Reader(data), len: data.len(), empty_items: 0, actions, output };
    // The serializers write these without a length.
    if let (Type::Bytes(_), Some(Action::Replace(bytes))) = (&layout.root, actions.first()) {
        let mut content = Reader(bytes);
        content.varint()?;
        walk.reader.0 = &[];
        walk.replace(data.len(), content.0);
    } else if !matches!(layout.root, Type::Bytes(_)) {
        walk.masked(&layout.root, 0, 0)?;
        require(walk.reader.0.is_empty(), "bytes follow the end of the data")?;
    }
    walk.output.into_iter().for_each(Output::finish);
    Ok(())
}

struct Walk<'a> {
    layout: &'a Layout,
    reader: Reader<'a>,
    len: usize,
    empty_items: u64,
    actions: &'a [Action],
    output: Option<Output<'a>>,
}

impl<'a> Walk<'a> {
    /// Reads a value, and applies the action with this number if there is one.
    #[inline]
    fn masked(&mut self, encoding: &Type, action: usize, depth: u32) -> Result<(), Fault> {
        match self.actions.get(action) {
            None => self.value(encoding, depth),
            Some(action) => self.apply(encoding, action, depth),
        }
    }

    fn apply(&mut self, encoding: &Type, action: &Action, depth: u32) -> Result<(), Fault> {
        let left = self.reader.0.len();
        let parts = match action {
            Action::Replace(bytes) => return self.value(encoding, depth).map(|()| self.replace(left, bytes)),
            Action::Descend(parts) => parts,
        };
        match encoding {
            Type::Union(branches) => {
                let (index, branch) = self.branch(branches)?;
                self.masked(branch, parts.edge(index), depth)
            }
            Type::Array(item) if depth < MAX_DEPTH => self.blocks(item, false, Some(parts), depth + 1),
            Type::Map(item) if depth < MAX_DEPTH => self.blocks(item, true, Some(parts), depth + 1),
            Type::Record(index) if depth < MAX_DEPTH => {
                self.layout.fields(*index).iter().zip(&parts.edges).try_for_each(|(field, action)| {
                    self.masked(&field.encoding, *action, depth + 1)
                        .map_err(|fault| fault.within(&field.name))
                })
            }
            _ => self.value(encoding, depth),
        }
    }

    /// Replaces what has been read since this many bytes were left.
    fn replace(&mut self, left: usize, bytes: &[u8]) {
        if let Some(output) = &mut self.output {
            output.replace(self.len - left..self.len - self.reader.0.len(), bytes);
        }
    }

    #[inline]
    fn branch<'t>(&mut self, branches: &'t [Type]) -> Result<(usize, &'t Type), Fault> {
        let index = usize::try_from(self.reader.zigzag()?).ok();
        index.and_then(|index| Some((index, branches.get(index)?))).ok_or_else(|| Fault::new(NO_BRANCH))
    }

    #[inline]
    fn value(&mut self, mut encoding: &Type, depth: u32) -> Result<(), Fault> {
        while let Type::Union(branches) = encoding {
            (_, encoding) = self.branch(branches)?;
        }
        match encoding {
            Type::Null | Type::Empty | Type::Union(_) => Ok(()),
            Type::Boolean => require(matches!(self.reader.take(1)?, [0 | 1]), "a boolean is neither 0 nor 1"),
            Type::Int(_) => {
                let before = self.reader.0.len();
                let fits = self.reader.varint()? <= u32::MAX.into() && before - self.reader.0.len() <= 5;
                require(fits, "an int has more than 32 bits")
            }
            Type::Long(_) => self.reader.varint().map(drop),
            Type::Float => self.reader.take(4).map(drop),
            Type::Double => self.reader.take(8).map(drop),
            Type::Fixed(len, _) => self.reader.take(*len).map(drop),
            Type::Bytes(_) => self.length().and_then(|len| self.reader.take(len)).map(drop),
            Type::String(_) => self.string().map(drop),
            Type::Enum(symbols, _) => require(
                self.reader.zigzag()?.cast_unsigned() < symbols.len() as u64,
                "the enum has no such symbol",
            ),
            _ if depth == MAX_DEPTH => Err(Fault::new("it has more than 128 levels")),
            Type::Array(item) => self.blocks(item, false, None, depth + 1),
            Type::Map(item) => self.blocks(item, true, None, depth + 1),
            Type::Record(index) => self.record(*index, depth + 1),
        }
    }

    fn record(&mut self, index: usize, depth: u32) -> Result<(), Fault> {
        for field in self.layout.fields(index) {
            self.value(&field.encoding, depth).map_err(|fault| fault.within(&field.name))?;
        }
        Ok(())
    }

    fn blocks(&mut self, item: &Type, is_map: bool, parts: Option<&Parts>, depth: u32) -> Result<(), Fault> {
        let mut index = 0_usize;
        loop {
            let left = self.reader.0.len();
            let count = self.reader.zigzag()?;
            if count == 0 {
                return Ok(());
            }
            // A negative count is followed by the size of the block, by which a reader may skip it.
            let size = if count < 0 { Some(self.length()?) } else { None };
            if size.is_some() && parts.is_some() {
                // Masks change the size, which is optional.
                self.replace(left, &zigzag(count.wrapping_neg()));
            }
            let before = self.reader.0.len();
            if !is_map && item.is_empty() {
                self.empty_items += count.unsigned_abs();
                require(
                    self.empty_items <= MAX_EMPTY_ITEMS,
                    "it has more than 1048576 items without content",
                )?;
            } else {
                for _ in 0..count.unsigned_abs() {
                    // The keys of a map are data, so the place has the number of the entry.
                    let key = if is_map { self.string() } else { Ok(&[][..]) };
                    key.and_then(|key| {
                        self.masked(item, parts.map_or(KEEP, |parts| parts.entry(key)), depth)
                    })
                    .map_err(|fault| fault.within(&{ index }))?;
                    index += 1;
                }
            }
            let read = (before - self.reader.0.len()) as u64;
            require(size.is_none_or(|size| size == read), "a block does not have its stated size")?;
        }
    }

    #[inline]
    fn string(&mut self) -> Result<&'a [u8], Fault> {
        self.length().and_then(|len| self.reader.text(len))
    }

    #[inline]
    fn length(&mut self) -> Result<u64, Fault> {
        u64::try_from(self.reader.zigzag()?).map_err(|_| Fault::new("a length is negative"))
    }
}
