//! The sources of a module's bytes: a file, or this software itself.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use verbatim_engine::MAX_MODULE_LEN;

/// The prefix of the names of bundled modules, which can be used in place of a file: `bundled:redact`.
const BUNDLED: &str = "bundled:";

/// Returns the bytes of the module in this file, or of `bundled:exact-mirroring`, `bundled:json-schema`, `bundled:redact` or
/// `bundled:schema-registry`.
///
/// # Errors
/// Returns errors of the operating system. Also fails if the path is not a regular file, if the file exceeds the
/// maximum size of a module, or if no bundled module has this name or it was not built into this software.
pub fn read(file: &Path) -> io::Result<Cow<'static, [u8]>> {
    let Some(name) = file.to_str().and_then(|file| file.strip_prefix(BUNDLED)) else {
        return read_file(file).map(Cow::Owned);
    };
    let bundled = match name {
        "exact-mirroring" => verbatim_artifact::exact_mirroring(),
        "json-schema" => verbatim_artifact::json_schema(),
        "redact" => verbatim_artifact::redact(),
        "schema-registry" => verbatim_artifact::schema_registry(),
        _ => {
            let text = format!(
                "there is no bundled module `{name}`, expected `exact-mirroring`, `json-schema`, `redact` or `schema-registry`"
            );
            return Err(io::Error::new(io::ErrorKind::NotFound, text));
        }
    };
    bundled.map(Cow::Borrowed).map_err(io::Error::other)
}

fn read_file(file: &Path) -> io::Result<Vec<u8>> {
    let invalid = |text| io::Error::new(io::ErrorKind::InvalidInput, text);
    // Check this first, because opening a pipe would wait for a writer.
    if !std::fs::metadata(file)?.is_file() {
        return Err(invalid("not a regular file".to_owned()));
    }
    let most = u64::try_from(MAX_MODULE_LEN).unwrap_or(u64::MAX);
    let mut bytes = Vec::new();
    File::open(file)?.take(most.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() > MAX_MODULE_LEN {
        return Err(invalid(format!(
            "the file exceeds the maximum size of a module, expected at most {MAX_MODULE_LEN} bytes"
        )));
    }
    Ok(bytes)
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn endless_and_large_files_are_not_read() {
        let large = tempfile::NamedTempFile::new().unwrap();
        large.as_file().set_len(1 << 30).unwrap();
        for (file, expected) in [
            (Path::new("/dev/zero"), "not a regular file"),
            (Path::new("/"), "not a regular file"),
            (large.path(), "at most"),
        ] {
            let error = read(file).map_err(|error| error.to_string()).unwrap_err();
            assert!(error.contains(expected), "{}: {error}", file.display());
        }
    }

    #[test]
    fn only_existing_bundled_modules_can_be_read() {
        for name in ["exact-mirroring", "json-schema", "redact", "schema-registry"] {
            let name = format!("{BUNDLED}{name}");
            assert!(read(Path::new(&name)).is_ok_and(|bytes| bytes.starts_with(b"\0asm")), "{name}");
        }
        let unknown = read(Path::new("bundled:unknown")).map_err(|error| error.to_string());
        assert!(unknown.is_err_and(|text| text.contains("`unknown`")));
    }
}
