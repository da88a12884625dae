//! Writes a copy of a text or of binary data in which some parts are replaced.

use std::ops::Range;

use crate::wire::MAX_BYTES;

pub(crate) struct Output<'a> {
    original: &'a [u8],
    /// The end of what has been copied or replaced.
    done: usize,
    bytes: &'a mut Vec<u8>,
}

impl<'a> Output<'a> {
    /// Begins a copy at the end of `bytes`.
    pub(crate) fn new(original: &'a [u8], bytes: &'a mut Vec<u8>) -> Self {
        Self { original, done: 0, bytes }
    }

    /// Replaces a part, which must follow those that were replaced before.
    pub(crate) fn replace(&mut self, part: Range<usize>, replacement: &[u8]) {
        append(self.bytes, self.original.get(self.done..part.start).unwrap_or_default());
        append(self.bytes, replacement);
        self.done = part.end;
    }

    pub(crate) fn finish(self) {
        append(self.bytes, self.original.get(self.done..).unwrap_or_default());
    }
}

/// Returns true if a masked value must be refused. Replacements can be far longer than the originals.
pub(crate) fn is_too_long(bytes: &[u8]) -> bool {
    bytes.len() > MAX_BYTES + 1024
}

/// Appends to a masked value, unless it is too long already.
pub(crate) fn append(bytes: &mut Vec<u8>, more: &[u8]) {
    if !is_too_long(bytes) {
        bytes.extend_from_slice(more);
    }
}
