//! Says what the masks of a deployment do to a topic's recent records. Asks no module.

use verbatim_harness::{Fate, Sample};

/// The bytes that a key and a masked value must share. Fewer would match by chance.
const SHARED_LEN: usize = 6;
const SHARED_LEN_MIN: usize = 4;
/// The limits for the bytes of a key and of a value that are searched.
const KEY_LEN_MAX: usize = 256;
const VALUE_LEN_MAX: usize = 64 << 10;

/// What one path has done alone.
pub(super) struct Tried<'a> {
    pub(super) topic: &'a str,
    pub(super) path: &'a str,
    pub(super) changed: usize,
    pub(super) all: usize,
    /// The rule's notes on the latest version of the subject, if it has seen one.
    pub(super) notes: Option<&'a [String]>,
    pub(super) remedy: &'a str,
}

impl Tried<'_> {
    pub(super) fn line(&self) -> Option<String> {
        let Self { topic, path, changed, all, remedy, .. } = *self;
        match self.notes.and_then(|notes| lacking(notes, path)) {
            _ if changed > 0 => {
                Some(format!("note: {path} matches in {changed} of {all} recent records of {topic}"))
            }
            Some(note) => Some(format!("warning: {path} matches nothing on {topic}: {note}")),
            None if all == 0 && self.notes.is_some() => None,
            None if all == 0 => {
                Some(format!("note: {topic} has no recent records on which {path} could be tried"))
            }
            None => {
                Some(format!("warning: {path} matches nothing in {all} recent records of {topic}{remedy}"))
            }
        }
    }
}

/// Returns the note which says that the schema lacks a path.
pub(super) fn lacking<'a>(notes: &'a [String], path: &str) -> Option<&'a String> {
    notes.iter().find(|note| note.ends_with(&format!(" has no field {path}")))
}

/// Returns true if a mask has taken data out of a value that the record's key has too.
pub(super) fn is_also_in_key(original: &Sample, fate: &Fate) -> bool {
    let Fate::Changed(masked) = fate else { return false };
    let Some((key, before)) = masked.key.as_deref().zip(original.value.as_deref()) else { return false };
    let after = masked.value.as_deref().unwrap_or_default();
    if before.len().max(after.len()) > VALUE_LEN_MAX || key.len() < SHARED_LEN_MIN {
        return false;
    }
    let has = |value: &[u8], piece: &[u8]| value.windows(piece.len()).any(|part| part == piece);
    // Quotes, lengths and ids surround the data.
    let is_text = |piece: &&[u8]| piece.iter().all(|byte| *byte >= b' ' && !b"\"{}:,".contains(byte));
    let mut pieces = key.windows(SHARED_LEN.min(key.len())).take(KEY_LEN_MAX).filter(is_text);
    pieces.any(|piece| has(before, piece) && !has(after, piece))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_has_masked_data_is_noticed() {
        for (key, expected) in [
            ("ann@shop.example", true),
            (r#"{"mail":"ann@shop.example"}"#, true),
            ("order-1001", false),
            ("ann", false),
        ] {
            let mut original = Sample::new(Some(br#"{"id":"order-1001","mail":"ann@shop.example"}"#.into()));
            original.key = Some(key.into());
            let mut masked = original.clone();
            masked.value = Some(br#"{"id":"order-1001","mail":"***"}"#.into());
            assert_eq!(is_also_in_key(&original, &Fate::Changed(masked)), expected, "{key}");
        }
    }
}
