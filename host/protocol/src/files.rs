//! Files as people save and name them.

use std::io;
use std::path::{Path, PathBuf};

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// Reads a text file in UTF-8 or UTF-16, with or without a byte order mark, or else in Latin-1, which Java expects.
///
/// # Errors
/// The file cannot be read, or is not a text in one of these encodings. The error contains nothing of the file.
pub fn read_text(file: &Path) -> io::Result<String> {
    decode(&std::fs::read(file)?).ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidData, "it is not a text in UTF-8, UTF-16 or Latin-1")
    })
}

/// Decodes a text by the rules of [`read_text`].
#[must_use]
pub fn decode(bytes: &[u8]) -> Option<String> {
    let encoding = Encoding::for_bom(bytes).map(|(encoding, _)| encoding).or(match bytes {
        // Such files begin with an ASCII character.
        [1..=0x7f, 0, ..] => Some(UTF_16LE),
        [0, 1..=0x7f, ..] => Some(UTF_16BE),
        _ => None,
    });
    let text = match encoding.unwrap_or(UTF_8).decode_without_bom_handling_and_without_replacement(bytes) {
        Some(text) => text,
        None if encoding.is_none() => encoding_rs::mem::decode_latin1(bytes),
        None => return None,
    };
    // A conversion can add a second mark.
    (!text.contains('\0')).then(|| text.trim_start_matches('\u{feff}').to_owned())
}

/// Replaces a leading `~` by the home folder, like a shell. The path remains as it is if it exists in this form, or if there is no
/// home folder.
#[must_use]
pub fn expand_home(path: &Path) -> PathBuf {
    match (path.strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) if !path.exists() => home.join(rest),
        _ => path.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_usual_encodings_give_the_same_text() {
        let (plain, marked) = ("a=\u{e9}\r\n", "\u{feff}a=\u{e9}\r\n");
        for text in [plain, marked] {
            let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [text.as_bytes(), &little, &big, b"a=\xe9\r\n"] {
                assert_eq!(decode(bytes).as_deref(), Some(plain), "{bytes:?}");
            }
        }
        assert_eq!(decode(b"").as_deref(), Some(""));
        // UTF-32, half a character, and the beginning of a key store.
        for bytes in [&b"\xff\xfe\0\0a\0\0\0"[..], b"\xff\xfea", b"\xfe\xed\xfe\xed\0\0\0\x02"] {
            assert_eq!(decode(bytes), None, "{bytes:?}");
        }
    }

    #[test]
    fn only_a_leading_tilde_is_the_home_folder() {
        let home = std::env::home_dir().unwrap_or_else(|| "~".into());
        assert_eq!(expand_home(Path::new("~/a")), home.join("a"));
        for path in ["a/~/b", "./~/a", "~a"] {
            assert_eq!(expand_home(Path::new(path)), Path::new(path));
        }
    }
}
