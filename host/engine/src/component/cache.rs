//! The cache folder for compiled modules, with one file per module and version of this software.

use std::fs::{self, DirBuilder, File, Metadata};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::SystemTime;

use rustix::process::geteuid;
use wasmtime::component::Component;

use super::LoadError;
use super::machine_code::MachineCode;
use crate::Digest;

/// The size limit of the cache, in which a rule with an interpreter takes about 50 MB. The least recently used files are removed first.
const MAX_BYTES: u64 = 1 << 30;
const MAX_FILES: usize = 256;

#[derive(Debug)]
pub(super) struct Cache {
    folder: PathBuf,
    hits: AtomicUsize,
    misses: AtomicUsize,
}

impl Cache {
    /// Opens the folder, or creates it with access for this user only.
    pub(super) fn open(folder: &Path) -> Result<Self, LoadError> {
        let refused = |text: &dyn std::fmt::Display| LoadError::Engine {
            text: format!(
                "the folder of compiled modules cannot be used, folder=`{}`: {text}",
                folder.display()
            ),
        };
        DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(|error| refused(&error))?;
        let folder = fs::canonicalize(folder).map_err(|error| refused(&error))?;
        is_ours(&fs::metadata(&folder).map_err(|error| refused(&error))?).map_err(|text| refused(&text))?;
        Ok(Self { folder, hits: AtomicUsize::new(0), misses: AtomicUsize::new(0) })
    }

    /// Returns how many modules were found in the cache, and how many had to be compiled.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.hits.load(Relaxed), self.misses.load(Relaxed))
    }

    /// Returns the module if its machine code is in the cache and undamaged.
    pub(super) fn get(&self, engine: &wasmtime::Engine, module: Digest) -> Option<Component> {
        let kept = read(&self.file(engine, module)).and_then(|bytes| MachineCode::read(bytes, module));
        let component = kept.and_then(|code| code.load(engine).ok());
        let count = if component.is_some() { &self.hits } else { &self.misses };
        count.fetch_add(1, Relaxed);
        component
    }

    /// Stores a module's machine code. If this fails, the next start compiles the module again.
    pub(super) fn put(&self, engine: &wasmtime::Engine, module: Digest, code: &MachineCode) {
        let file = self.file(engine, module);
        let new = file.with_extension(format!("{}.tmp", std::process::id()));
        if fs::write(&new, code.as_bytes()).and_then(|()| fs::rename(&new, file)).is_err() {
            // If the removal fails too, the file will eventually be among the oldest ones.
            let _ = fs::remove_file(&new);
        }
        self.make_room();
    }

    /// Returns the file name, which covers everything that the machine code depends on: the module, and the
    /// compiler's version and settings.
    fn file(&self, engine: &wasmtime::Engine, module: Digest) -> PathBuf {
        let mut hasher = DefaultHasher::new();
        engine.precompile_compatibility_hash().hash(&mut hasher);
        self.folder.join(format!("{module}-{:016x}", hasher.finish()))
    }

    fn make_room(&self) {
        let Ok(entries) = fs::read_dir(&self.folder) else { return };
        let file = |entry: fs::DirEntry| {
            let metadata = entry.metadata().ok().filter(Metadata::is_file)?;
            Some((metadata.modified().ok()?, metadata.len(), entry.path()))
        };
        let mut files: Vec<_> = entries.flatten().filter_map(file).collect();
        files.sort_unstable_by(|one, other| other.cmp(one));
        let mut total = 0_u64;
        for (place, (_, len, file)) in files.into_iter().enumerate() {
            total = total.saturating_add(len);
            if total > MAX_BYTES || place >= MAX_FILES {
                let _ = fs::remove_file(file);
            }
        }
    }
}

fn read(file: &Path) -> Option<Vec<u8>> {
    let open = File::open(file).ok()?;
    if open.metadata().ok()?.len() > MAX_BYTES {
        return None;
    }
    // Records the last use, by which `make_room` chooses files.
    let _ = open.set_modified(SystemTime::now());
    fs::read(file).ok()
}

/// Checks that only this user can write to the folder, because the host executes its content.
fn is_ours(folder: &Metadata) -> Result<(), String> {
    let owner = folder.uid();
    let we = geteuid().as_raw();
    if owner != we {
        return Err(format!("expected this process's user {we}, owner=`{owner}`"));
    }
    let mode = folder.mode() & 0o777;
    if mode & 0o022 != 0 {
        return Err(format!("other users can write to it, mode=`{mode:03o}`"));
    }
    Ok(())
}
