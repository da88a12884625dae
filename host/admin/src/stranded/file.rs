//! Reads a file with records line by line, so that it may have any size.

use std::fs::File;
use std::io::{BufRead, BufReader, Read as _, Seek as _};
use std::path::Path;

use anyhow::{Context as _, anyhow};
use verbatim_protocol::files::{decode, lines_within, read_text_within};

use super::line::Line;

/// The maximum size in MiB of a line, and of an input that must be kept in memory.
const MIB_MAX: u32 = 1024;

type Lines<'a> = Box<dyn Iterator<Item = anyhow::Result<(usize, Line)>> + Send + Sync + 'a>;

/// A file whose records can be read several times.
pub(super) struct RecordFile<'a> {
    path: &'a Path,
    content: Content,
}

enum Content {
    /// A regular file with its length. Lines that are added later have not been checked.
    Stored(File, u64),
    /// The text of a pipe, which can be read only once, or of a file in UTF-16.
    Loaded(String),
}

impl<'a> RecordFile<'a> {
    pub(super) fn open(path: &'a Path) -> anyhow::Result<Self> {
        let content = || {
            if path.is_file() {
                let file = File::open(path)?;
                let mut head = Vec::new();
                (&file).take(8).read_to_end(&mut head)?;
                if !head.contains(&0) {
                    return file.metadata().map(|metadata| Content::Stored(file, metadata.len()));
                }
            }
            read_text_within(path, MIB_MAX).map(Content::Loaded)
        };
        Ok(Self { path, content: content().with_context(|| unreadable(path))? })
    }

    /// Returns the records from the beginning, each with the number of its line. The caller must stop at an error.
    pub(super) fn lines(&self) -> anyhow::Result<Lines<'_>> {
        let input: Box<dyn BufRead + Send + Sync> = match &self.content {
            Content::Stored(file, len) => {
                let mut reader = BufReader::new(file);
                reader.rewind().with_context(|| unreadable(self.path))?;
                Box::new(reader.take(*len))
            }
            Content::Loaded(text) => Box::new(text.as_bytes()),
        };
        Ok(Box::new((1..).zip(lines_within(input, MIB_MAX)).filter_map(|(number, bytes)| {
            let text = bytes.map_err(|error| error.to_string());
            let text =
                text.and_then(|bytes| decode(&bytes).ok_or_else(|| "the line is not a text".to_owned()));
            let line = text.and_then(|text| Line::parse(&text)).transpose()?;
            let placed = |problem| anyhow!("{problem}, file=`{}`, line=`{number}`", self.path.display());
            Some(line.map(|line| (number, line)).map_err(placed))
        })))
    }
}

fn unreadable(path: &Path) -> String {
    format!("cannot read the records, file=`{}`", path.display())
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::super::line::Data;
    use super::*;

    #[test]
    fn texts_stay_readable_and_other_bytes_survive() {
        let text = r#"{"topic":"a","partition":1,"offset":7,"timestamp":5,"key":"kä\n","value":{"base64":"/wA="},"headers":[{"key":"h","value":null}]}"#;
        let file = tempfile::NamedTempFile::new().unwrap();
        let of = |text: &str| {
            std::fs::write(file.path(), text)?;
            RecordFile::open(file.path())?.lines()?.collect::<anyhow::Result<Vec<_>>>()
        };
        let (number, line) = of(&format!("\u{feff}\r\n{text} \r\n")).unwrap().remove(0);
        assert_eq!((number, &line.value), (2, &Some(Data(vec![0xff, 0]))));
        assert_eq!(serde_json::to_string(&line).unwrap(), text);
        for (wrong, expected) in [
            (text.replace(r#""value":{"base64":"/wA="},"#, ""), "missing field `value`"),
            (text.replace("/wA=", "?"), "line=`1`"),
            (text.replace(":5,", ":-5,"), "milliseconds"),
            (text.replace(r#""key":"kä"#, r#""kye":"kä"#), "unknown field `kye`"),
        ] {
            let error = of(&wrong).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
