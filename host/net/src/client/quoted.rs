//! Texts of other systems in error messages.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD_NO_PAD;

use crate::properties::Secret;

/// The maximum length of such a text.
const TEXT_CHARS_MAX: usize = 500;
/// Replaces a text that repeats the client's secret.
const REPEATS_SECRET: &str = "its response repeats the client's secret and is therefore omitted";

/// Shortens a text, which may have any length.
pub(super) fn short(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}

impl Secret {
    /// Shortens the text of a server that has received this secret, or replaces it if it contains the secret.
    pub(super) fn removed_from(&self, text: &str) -> String {
        let secret = self.0.trim();
        let usual = text.replace('-', "+").replace('_', "/");
        let is_contained = !secret.is_empty()
            && (text.contains(secret) || (0..3).any(|before| usual.contains(&encoded(secret, before))));
        if is_contained { REPEATS_SECRET.to_owned() } else { short(text) }
    }
}

/// Returns the characters that a secret always has in Base64 if this number of bytes precedes it.
fn encoded(secret: &str, before: usize) -> String {
    let bytes = [vec![0; before], secret.as_bytes().to_vec()].concat();
    let text = BASE64_STANDARD_NO_PAD.encode(&bytes);
    // The other characters also depend on the bytes around the secret.
    let characters = (before * 8).div_ceil(6)..bytes.len() * 8 / 6;
    text.get(characters).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_secrets_are_omitted() {
        let secret = Secret("hunter2+secret".to_owned());
        let encode = |text: &str| BASE64_STANDARD_NO_PAD.encode(text);
        for text in [
            "wrong: \0alice\0hunter2+secret".to_owned(),
            encode("\0alice\0hunter2+secret"),
            encode("n,,\u{1}auth=Bearer hunter2+secret\u{1}\u{1}"),
            encode("\0bob\0hunter2+secret\0"),
        ] {
            assert_eq!(secret.removed_from(&text), REPEATS_SECRET, "{text}");
        }
        assert_eq!(secret.removed_from("unknown user"), "unknown user");
        assert_eq!(secret.removed_from(&"x".repeat(9_999)).len(), TEXT_CHARS_MAX);
        assert_eq!(Secret::default().removed_from("unknown user"), "unknown user");
    }
}
