//! Data folders of brokers: new ones, as created by `kafka-storage format`, and copies.
//!
//! This Java program takes a second of CPU time, and always creates the same small files for a node id and release.
//! Therefore, each test process runs it only once for each of them, and copies the result for further folders.

use super::CLUSTER_ID;
use crate::tools::Tool;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

/// The contents of a data folder: the paths and contents of its files.
#[derive(Debug, Clone)]
pub struct Data(Arc<Vec<(PathBuf, Vec<u8>)>>);

impl Data {
    /// Reads the data folder of a stopped broker.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn read(folder: &Path) -> anyhow::Result<Self> {
        let mut files = Vec::new();
        let mut folders = vec![folder.to_owned()];
        while let Some(next) = folders.pop() {
            for entry in fs::read_dir(next)? {
                let path = entry?.path();
                if path.is_dir() {
                    folders.push(path);
                } else {
                    files.push((path.strip_prefix(folder)?.to_owned(), fs::read(path)?));
                }
            }
        }
        Ok(Self(Arc::new(files)))
    }

    pub(super) fn write(&self, folder: &Path) -> anyhow::Result<()> {
        self.0.iter().try_for_each(|(path, bytes)| {
            let path = folder.join(path);
            fs::create_dir_all(path.parent().unwrap_or(folder))?;
            Ok(fs::write(path, bytes)?)
        })
    }
}

/// The program, the node id, whether the node is a controller, and the release.
type Kind = (PathBuf, usize, bool, Option<String>);

/// The formatted folders.
static FORMATTED: Mutex<BTreeMap<Kind, Data>> = Mutex::new(BTreeMap::new());

/// Formats the empty data folder of a broker with the settings in the file `properties`. The features have the levels of
/// `release`, or the latest ones.
///
/// # Errors
/// Fails if the program fails or if files cannot be written.
pub(super) fn format(
    storage: &Tool,
    (id, is_controller, release): (usize, bool, Option<&str>),
    properties: &Path,
    folder: &Path,
) -> anyhow::Result<()> {
    let kind = (storage.program().to_owned(), id, is_controller, release.map(ToOwned::to_owned));
    // The lock is held while the program runs, so that tests that need the same folder wait for its result.
    let mut formatted = FORMATTED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(data) = formatted.get(&kind).cloned() {
        drop(formatted);
        return data.write(folder);
    }
    let properties = properties.display().to_string();
    let release = release.map(|release| ["--release-version", release]);
    let fixed = ["format", "--cluster-id", CLUSTER_ID, "--config", &properties];
    storage.succeed(&[&fixed[..], release.as_ref().map_or(&[], |release| &release[..])].concat())?;
    formatted.insert(kind, Data::read(folder)?);
    Ok(())
}
