//! The records about deployed modules in the topic `__verbatim`. Earlier releases skip them, because their keys are no topic ids.
//!
//! | key | value |
//! |---|---|
//! | `module/NAME` | the [`Deployment`] that all hosts must have |
//! | `module-piece/SHA256/INDEX/NAME` | a piece of the module's file, written before the deployment that refers to it |
//! | `module-host/NODE/NAME` | the [`Report`] of a host on the deployment |

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use verbatim_batch::{Batch, BatchBuilder, NewRecord, frames};
use verbatim_engine::Digest;

use crate::clock::now_ms;
use crate::errors::ApiError;

/// The length of a piece in bytes, which is well below Kafka's default limit for a batch.
const PIECE_LEN: usize = 256 << 10;
const DEPLOYMENT: &str = "module/";
const PIECE: &str = "module-piece/";
const REPORT: &str = "module-host/";

/// A key and its value. `None` deletes the key.
pub(crate) type Entry = (String, Option<Bytes>);

/// The module that all hosts must have under a name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Deployment {
    /// Differs for each command, so that hosts try again if it is repeated.
    pub(crate) id: String,
    pub(crate) sha256: String,
    pieces: usize,
}

/// The result of a deployment on one host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The id of the deployment.
    pub(crate) id: String,
    /// The reason why the host does not have the module.
    pub(crate) error: Option<String>,
}

/// The sum of these records.
#[derive(Clone, Debug, Default)]
pub(crate) struct ModuleRecords {
    pub(crate) deployments: BTreeMap<String, Deployment>,
    /// The pieces and reports by their keys.
    others: BTreeMap<String, Bytes>,
}

impl ModuleRecords {
    pub(super) fn apply(&mut self, (key, value): Entry) {
        match (key.strip_prefix(DEPLOYMENT), value) {
            // No host can match a deployment that is unreadable, so that none judges with another module.
            (Some(name), Some(value)) => {
                self.deployments.insert(name.to_owned(), serde_json::from_slice(&value).unwrap_or_default());
            }
            (Some(name), None) => drop(self.deployments.remove(name)),
            (None, Some(value)) => drop(self.others.insert(key, value)),
            (None, None) => drop(self.others.remove(&key)),
        }
    }

    /// Returns the file of a deployment, if it is complete and intact.
    pub(crate) fn file(&self, name: &str, deployment: &Deployment) -> Option<Vec<u8>> {
        let mut file = Vec::new();
        for index in 0..deployment.pieces {
            file.extend_from_slice(self.others.get(&piece_key(name, &deployment.sha256, index))?);
        }
        (Digest::of(&file).to_string() == deployment.sha256).then_some(file)
    }

    pub(crate) fn report(&self, name: &str, node: i32) -> Option<Report> {
        serde_json::from_slice(self.others.get(&report_key(name, node))?).ok()
    }

    /// Returns the names on which a host has reported.
    pub(crate) fn reported(&self, node: i32) -> Vec<String> {
        let prefix = report_key("", node);
        self.others.keys().filter_map(|key| key.strip_prefix(&prefix)).map(str::to_owned).collect()
    }

    /// Returns the id and the records of a deployment of this file, or those that withdraw the name, in the order of writing.
    pub(crate) fn deploying(&self, name: &str, file: Option<&[u8]>) -> (Option<String>, Vec<Entry>) {
        let deployment = file.map(|file| Deployment {
            id: uuid::Uuid::new_v4().to_string(),
            sha256: Digest::of(file).to_string(),
            pieces: file.len().div_ceil(PIECE_LEN),
        });
        let sha256 = deployment.as_ref().map_or("", |deployment| &deployment.sha256);
        let pieces = file.unwrap_or_default().chunks(PIECE_LEN).enumerate();
        let mut entries: Vec<Entry> = pieces
            .map(|(index, piece)| (piece_key(name, sha256, index), Some(Bytes::copy_from_slice(piece))))
            .collect();
        entries.push((format!("{DEPLOYMENT}{name}"), deployment.as_ref().map(json)));
        // These include the pieces of interrupted deployments.
        let is_obsolete = |key: &&String| {
            let parts: Vec<&str> = key.strip_prefix(PIECE).unwrap_or_default().splitn(3, '/').collect();
            matches!(parts[..], [digest, _, owner] if owner == name && digest != sha256)
        };
        entries.extend(self.others.keys().filter(is_obsolete).map(|key| (key.clone(), None)));
        (deployment.map(|deployment| deployment.id), entries)
    }
}

/// Returns the record with a host's report, or the one that deletes it.
pub(crate) fn reporting(name: &str, node: i32, report: Option<&Report>) -> Entry {
    (report_key(name, node), report.map(json))
}

/// Encodes a record as a batch.
pub(super) fn batch((key, value): &Entry) -> Result<Vec<u8>, ApiError> {
    let record = NewRecord { value: value.as_deref(), ..NewRecord::new(0, now_ms()).key(key.as_bytes()) };
    BatchBuilder::new(0).record(record).build().map_err(|error| ApiError::storage(error.to_string()))
}

/// Returns these records among fetched batches, which have been found to be readable.
pub(super) fn parse(batches: &[u8]) -> Vec<Entry> {
    let batches = frames(batches).filter_map(|frame| Batch::parse(frame.bytes()).ok());
    let records = batches.filter_map(|batch| batch.plain_records()).flatten().flatten();
    let entries = records.filter_map(|record| {
        let key = std::str::from_utf8(record.key?).ok()?;
        let is_ours = [DEPLOYMENT, PIECE, REPORT].iter().any(|prefix| key.starts_with(prefix));
        is_ours.then(|| (key.to_owned(), record.value.map(Bytes::copy_from_slice)))
    });
    entries.collect()
}

fn json(value: &impl Serialize) -> Bytes {
    // A structure of strings and numbers can always be converted.
    serde_json::to_vec(value).unwrap_or_default().into()
}

fn piece_key(name: &str, sha256: &str, index: usize) -> String {
    format!("{PIECE}{sha256}/{index}/{name}")
}

fn report_key(name: &str, node: i32) -> String {
    format!("{REPORT}{node}/{name}")
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn deploy(records: &mut ModuleRecords, name: &str, file: Option<&[u8]>) {
        for entry in records.deploying(name, file).1 {
            parse(&batch(&entry).unwrap()).into_iter().for_each(|entry| records.apply(entry));
        }
    }

    fn file(records: &ModuleRecords, name: &str) -> Option<Vec<u8>> {
        records.file(name, records.deployments.get(name)?)
    }

    #[test]
    fn a_file_is_restored_from_its_pieces_and_leaves_none_behind() {
        let (mut records, large) = (ModuleRecords::default(), vec![7; 2 * PIECE_LEN + 1]);
        deploy(&mut records, "a", Some(&large));
        deploy(&mut records, "b", Some(&large));
        deploy(&mut records, "a", Some(b"small"));
        assert_eq!((file(&records, "a").unwrap(), file(&records, "b").unwrap()), (b"small".to_vec(), large));
        assert_eq!(records.others.len(), 4);
        records.others.values_mut().for_each(|piece| *piece = Bytes::from_static(b"other"));
        assert_eq!(file(&records, "a"), None, "a damaged file");
        deploy(&mut records, "a", None);
        deploy(&mut records, "b", None);
        assert!(records.others.is_empty() && records.deployments.is_empty());
    }
}
