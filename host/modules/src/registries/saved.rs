//! A file for each schema and each list of ids or versions. A missing or damaged one is ignored.
//!
//! They serve while the registry does not answer. The saved versions of a subject are also the basis of its first listing after a restart.

use std::fs;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;
use verbatim_engine::Digest;

use crate::registries::api::Key;

pub(super) struct Saved(Option<PathBuf>);

impl Saved {
    pub(super) fn new(folder: Option<&Path>, registry: &str) -> Self {
        Self(folder.map(|folder| folder.join(Digest::of(registry.as_bytes()).to_string())))
    }

    pub(super) fn read<T: DeserializeOwned>(&self, key: &Key) -> Option<T> {
        let bytes = fs::read(self.0.as_ref()?.join(name(key))).ok()?;
        let (digest, json) = bytes.split_first_chunk()?;
        (Digest::of(json).as_bytes() == digest).then(|| serde_json::from_slice(json).ok())?
    }

    /// Saves an answer, or deletes it.
    pub(super) fn write<T: DeserializeOwned + Serialize + PartialEq>(&self, key: &Key, content: Option<&T>) {
        let Some(folder) = self.0.as_ref().filter(|_| self.read(key).as_ref() != content) else { return };
        let file = folder.join(name(key));
        let written = content.map_or_else(
            || fs::remove_file(&file),
            |content| {
                let json = serde_json::to_vec(content)?;
                let new = file.with_extension(std::process::id().to_string());
                fs::create_dir_all(folder)?;
                fs::write(&new, [Digest::of(&json).as_bytes(), json.as_slice()].concat())?;
                fs::rename(&new, &file)
            },
        );
        if let Err(error) = written {
            tracing::warn!(id = key.0, %error, "cannot save a schema: after a restart, it is known only if the registry answers");
        }
    }
}

fn name((id, scope): &Key) -> String {
    if scope.is_empty() { id.to_string() } else { format!("{id}-{}", Digest::of(scope.as_bytes())) }
}
