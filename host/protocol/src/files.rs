//! Files as people save and name them.

use std::fs::File;
use std::io::{self, BufRead, Read as _};
use std::path::{Path, PathBuf};

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// The size limit of [`read_text`] in MiB. Parsing a text can take twenty times its size.
const MIB_MAX: u32 = 16;
/// The number of bytes after which a file is refused if it cannot be a text.
const HEAD_LEN: u64 = 4096;

/// Reads a text file in UTF-8 or UTF-16, with or without a byte order mark, or else in Latin-1, which Java expects.
///
/// # Errors
/// The file cannot be read, is not a text in one of these encodings, or is larger than 16 MiB.
/// The error contains nothing of the file.
pub fn read_text(file: &Path) -> io::Result<String> {
    read_text_within(file, MIB_MAX)
}

/// Works like [`read_text`] with another size limit.
///
/// # Errors
/// The same as those of [`read_text`].
pub fn read_text_within(file: &Path, mib_max: u32) -> io::Result<String> {
    let file = File::open(file)?;
    let len_max = u64::from(mib_max) << 20;
    let not_text =
        || io::Error::new(io::ErrorKind::InvalidData, "it is not a text in UTF-8, UTF-16 or Latin-1");
    if file.metadata()?.len() > len_max {
        return Err(too_large("it", mib_max));
    }
    let mut limited = file.take(len_max + 1);
    let mut bytes = Vec::new();
    limited.by_ref().take(HEAD_LEN).read_to_end(&mut bytes)?;
    // This is a null character in each of the encodings.
    if bytes.windows(3).any(|three| three == [0; 3]) {
        return Err(not_text());
    }
    limited.read_to_end(&mut bytes)?;
    if limited.limit() == 0 {
        return Err(too_large("it", mib_max));
    }
    decode(&bytes).ok_or_else(not_text)
}

/// Returns the lines of an input without their ends. A line beyond the size limit is an error, after which the caller must stop.
pub fn lines_within(mut input: impl BufRead, mib_max: u32) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    let len_max = u64::from(mib_max) << 20;
    let mut next = move || {
        let mut line = Vec::new();
        if input.by_ref().take(len_max + 2).read_until(b'\n', &mut line)? == 0 {
            return Ok(None);
        }
        if line.pop_if(|last| *last == b'\n').is_some() {
            line.pop_if(|last| *last == b'\r');
        }
        if line.len() as u64 > len_max { Err(too_large("a line", mib_max)) } else { Ok(Some(line)) }
    };
    std::iter::from_fn(move || next().transpose())
}

fn too_large(what: &str, mib_max: u32) -> io::Error {
    let text = format!(
        "{what} is larger than the limit of {mib_max} MiB; check that this is the right file, or shorten it"
    );
    io::Error::new(io::ErrorKind::FileTooLarge, text)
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
        let plain = "a=\u{e9}\r\n";
        let marked = "\u{feff}a=\u{e9}\r\n";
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
    fn a_line_may_reach_the_limit_but_not_exceed_it() {
        let longest = vec![b'a'; 1 << 20];
        let input = [&longest[..], b"\r\n\nb\n", &longest[..], b"c"].concat();
        let lens = lines_within(input.as_slice(), 1).map(|line| line.ok().map(|line| line.len()));
        assert_eq!(Vec::from_iter(lens), [Some(1 << 20), Some(0), Some(1), None]);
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
