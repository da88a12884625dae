//! A file for each schema, which is read only while the registry does not answer. A missing or damaged one is ignored.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use verbatim_engine::Digest;

use super::api::Source;

type Content = (Source, BTreeSet<String>);

pub(super) struct Saved(Option<PathBuf>);

impl Saved {
    pub(super) fn new(folder: Option<&Path>, registry: &str) -> Self {
        Self(folder.map(|folder| folder.join(Digest::of(registry.as_bytes()).to_string())))
    }

    pub(super) fn read(&self, id: u32) -> Option<Content> {
        let bytes = fs::read(self.0.as_ref()?.join(id.to_string())).ok()?;
        let (digest, json) = bytes.split_first_chunk()?;
        (Digest::of(json).as_bytes() == digest).then(|| serde_json::from_slice(json).ok())?
    }

    /// Saves a schema with its subjects, or deletes it.
    pub(super) fn write(&self, id: u32, content: Option<&Content>) {
        let Some(folder) = self.0.as_ref().filter(|_| self.read(id).as_ref() != content) else { return };
        let file = folder.join(id.to_string());
        let written = content.map_or_else(
            || fs::remove_file(&file),
            |content| {
                let (json, new) =
                    (serde_json::to_vec(content)?, file.with_extension(std::process::id().to_string()));
                fs::create_dir_all(folder)?;
                fs::write(&new, [Digest::of(&json).as_bytes(), json.as_slice()].concat())?;
                fs::rename(&new, &file)
            },
        );
        if let Err(error) = written {
            tracing::warn!(id, %error, "cannot save a schema: after a restart, it is known only if the registry answers");
        }
    }
}
