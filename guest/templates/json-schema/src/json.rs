//! Parses JSON within limits, so that no value exhausts the rule's memory.

use serde_json::Value;

const MAX_BYTES: usize = 4 << 20;
/// A parsed element needs up to 400 bytes, however short its text is.
const MAX_ELEMENTS: usize = 100_000;

/// Returns the JSON, or the end of a sentence about the text. serde_json limits the nesting to 127 levels.
pub fn parse(text: &[u8]) -> Result<Value, String> {
    if text.len() > MAX_BYTES {
        return Err(format!("has more than {MAX_BYTES} bytes"));
    }
    if text.len() > MAX_ELEMENTS && elements(text) > MAX_ELEMENTS {
        return Err(format!("has more than {MAX_ELEMENTS} elements"));
    }
    serde_json::from_slice(text).map_err(|error| format!("cannot be read as JSON: {error}"))
}

/// Counts the items of all arrays and the members of all objects. An empty array or object counts as one.
fn elements(text: &[u8]) -> usize {
    let (mut bytes, mut in_string, mut count) = (text.iter(), false, 0);
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => in_string = !in_string,
            b'[' | b'{' | b',' if !in_string => count += 1,
            _ => {}
        }
    }
    count
}
