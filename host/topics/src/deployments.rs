//! The records about deployed modules in the topic `__verbatim`. Earlier releases skip them, because their keys are no topic ids.
//! Gateways keep the first three kinds in their own topic.
//!
//! | key | value |
//! |---|---|
//! | `module/NAME` | the `Deployment` that all hosts must have |
//! | `module-piece/SHA256/INDEX/NAME` | a piece of the module's file, written before the deployment that refers to it |
//! | `pattern/NAME/EXPRESSION` | a `Pattern` for future topics, written after the mark that stops earlier releases |
//! | `module-host/NODE/NAME` | the [`Report`] of a host on the deployment |

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use verbatim_batch::{Batch, BatchBuilder, NewRecord, frames};
use verbatim_engine::Digest;
use verbatim_protocol::clock::now_ms;

use crate::patterns::{self, Patterns};

/// The length of a piece in bytes, which is well below Kafka's default limit for a batch.
const PIECE_LEN: usize = 256 << 10;
const DEPLOYMENT: &str = "module/";
const PIECE: &str = "module-piece/";
const REPORT: &str = "module-host/";

/// A key and its value. `None` deletes the key.
pub type Entry = (String, Option<Bytes>);

/// A change of the module that all hosts of a cluster have under a name.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Distribution {
    /// Puts this file into service.
    Deploy(Vec<u8>),
    /// Returns to this earlier file.
    RollBack(Vec<u8>),
    /// Keeps the module. Hosts confirm this when they have applied the configs of the topics that select it.
    Confirm,
    /// Undoes all deployments of the name.
    Withdraw,
}

/// The module that all hosts of a cluster had under a name before the present one.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Previous {
    /// The present module is the first that was deployed.
    None,
    /// It was rolled back.
    RolledBack,
    /// Its file.
    File(Vec<u8>),
}

/// The module that all hosts must have under a name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Deployment {
    /// Differs for each command, so that hosts answer each one.
    pub id: String,
    pub file: File,
    /// The file that was deployed before. It is kept for a rollback.
    pub(crate) previous: Option<File>,
    pub is_rollback: bool,
}

/// Refers to the pieces of a module's file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct File {
    pub sha256: String,
    pieces: usize,
}

impl File {
    fn of(bytes: &[u8]) -> Self {
        Self { sha256: Digest::of(bytes).to_string(), pieces: bytes.len().div_ceil(PIECE_LEN) }
    }
}

/// The result of a deployment on one host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The id of the deployment.
    pub id: String,
    /// The reason why the host does not have the module.
    pub error: Option<String>,
}

/// The sum of these records.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct ModuleRecords {
    pub deployments: BTreeMap<String, Deployment>,
    pub patterns: Patterns,
    /// The pieces and reports by their keys.
    others: BTreeMap<String, Bytes>,
}

#[doc(hidden)]
impl ModuleRecords {
    pub fn apply(&mut self, (key, value): Entry) {
        match (key.strip_prefix(DEPLOYMENT), value) {
            // No host can match a deployment that is unreadable, so that none judges with another module.
            (Some(name), Some(value)) => {
                self.deployments.insert(name.to_owned(), serde_json::from_slice(&value).unwrap_or_default());
            }
            (Some(name), None) => drop(self.deployments.remove(name)),
            (None, value) if key.starts_with(patterns::PREFIX) => self.patterns.apply((key, value)),
            (None, Some(value)) => drop(self.others.insert(key, value)),
            (None, None) => drop(self.others.remove(&key)),
        }
    }

    /// Returns the bytes of a file, if they are complete and intact.
    pub fn bytes(&self, name: &str, file: &File) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        for index in 0..file.pieces {
            bytes.extend_from_slice(self.others.get(&piece_key(name, &file.sha256, index))?);
        }
        (File::of(&bytes) == *file).then_some(bytes)
    }

    pub fn previous(&self, name: &str) -> Previous {
        match self.deployments.get(name) {
            Some(Deployment { is_rollback: true, .. }) => Previous::RolledBack,
            Some(Deployment { previous: Some(file), .. }) => {
                self.bytes(name, file).map_or(Previous::None, Previous::File)
            }
            _ => Previous::None,
        }
    }

    pub fn report(&self, name: &str, node: i32) -> Option<Report> {
        serde_json::from_slice(self.others.get(&report_key(name, node))?).ok()
    }

    /// Returns the names on which a host has reported.
    pub fn reported(&self, node: i32) -> Vec<String> {
        let prefix = report_key("", node);
        self.others.keys().filter_map(|key| key.strip_prefix(&prefix)).map(str::to_owned).collect()
    }

    /// Returns the id of the deployment that results from a change, and the records in the order of writing.
    pub fn changing(&self, name: &str, change: &Distribution) -> (Option<String>, Vec<Entry>) {
        let id = uuid::Uuid::new_v4().to_string();
        let current = self.deployments.get(name).cloned();
        let (deployment, bytes) = match change {
            Distribution::Deploy(bytes) => {
                let file = File::of(bytes);
                let deployment = match current {
                    Some(same) if same.file == file => Deployment { id, ..same },
                    _ => Deployment { id, file, previous: current.map(|one| one.file), is_rollback: false },
                };
                (Some(deployment), &bytes[..])
            }
            Distribution::RollBack(bytes) => (
                Some(Deployment { id, file: File::of(bytes), previous: None, is_rollback: true }),
                &bytes[..],
            ),
            Distribution::Confirm => (current.map(|same| Deployment { id, ..same }), &[][..]),
            Distribution::Withdraw => (None, &[][..]),
        };
        let files = deployment.iter().flat_map(|one| std::iter::once(&one.file).chain(&one.previous));
        let needed: Vec<&str> = files.map(|file| file.sha256.as_str()).collect();
        let key = |index| piece_key(name, needed.first().unwrap_or(&""), index);
        let pieces = bytes.chunks(PIECE_LEN).enumerate().map(|(index, piece)| (key(index), piece));
        let missing = pieces.filter(|(key, piece)| self.others.get(key).is_none_or(|known| known != piece));
        let mut entries: Vec<Entry> =
            missing.map(|(key, piece)| (key, Some(Bytes::copy_from_slice(piece)))).collect();
        entries.push((format!("{DEPLOYMENT}{name}"), deployment.as_ref().map(json)));
        // These include the pieces of interrupted deployments. A confirmation keeps them, because another host may be writing them.
        let cleans = !matches!(change, Distribution::Confirm);
        let is_obsolete = |key: &&String| {
            let parts: Vec<&str> = key.strip_prefix(PIECE).unwrap_or_default().splitn(3, '/').collect();
            matches!(parts[..], [digest, _, owner] if cleans && owner == name && !needed.contains(&digest))
        };
        entries.extend(self.others.keys().filter(is_obsolete).map(|key| (key.clone(), None)));
        (deployment.map(|deployment| deployment.id), entries)
    }
}

/// Returns the record with a host's report, or the one that deletes it.
pub fn reporting(name: &str, node: i32, report: Option<&Report>) -> Entry {
    (report_key(name, node), report.map(json))
}

/// Encodes a record as a batch.
pub fn batch((key, value): &Entry) -> Result<Vec<u8>, String> {
    let record = NewRecord { value: value.as_deref(), ..NewRecord::new(0, now_ms()).key(key.as_bytes()) };
    BatchBuilder::new(0).record(record).build().map_err(|error| error.to_string())
}

/// Returns these records among fetched batches, which have been found to be readable.
pub fn parse(batches: &[u8]) -> Vec<Entry> {
    let batches = frames(batches).filter_map(|frame| Batch::parse(frame.bytes()).ok());
    let records = batches.filter_map(|batch| batch.plain_records()).flatten().flatten();
    let entries = records.filter_map(|record| {
        let key = std::str::from_utf8(record.key?).ok()?;
        let is_ours =
            [DEPLOYMENT, PIECE, REPORT, patterns::PREFIX].iter().any(|prefix| key.starts_with(prefix));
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

    fn change(records: &mut ModuleRecords, name: &str, change: &Distribution) {
        for entry in records.changing(name, change).1 {
            parse(&batch(&entry).unwrap()).into_iter().for_each(|entry| records.apply(entry));
        }
    }

    /// Returns the current file and the previous one.
    fn files(records: &ModuleRecords, name: &str) -> [Option<Vec<u8>>; 2] {
        let Deployment { file, previous, .. } = records.deployments.get(name).unwrap();
        [Some(file), previous.as_ref()].map(|file| records.bytes(name, file?))
    }

    #[test]
    fn two_files_are_restored_from_their_pieces_and_leave_none_behind() {
        let mut records = ModuleRecords::default();
        let large = vec![7; 2 * PIECE_LEN + 1];
        let small = vec![1];
        change(&mut records, "b", &Distribution::Deploy(large.clone()));
        for file in [&vec![0], &large, &small, &small] {
            change(&mut records, "a", &Distribution::Deploy(file.clone()));
        }
        change(&mut records, "a", &Distribution::Confirm);
        assert_eq!(files(&records, "a"), [Some(small), Some(large.clone())]);
        assert_eq!(records.others.len(), 7);
        change(&mut records, "a", &Distribution::RollBack(large.clone()));
        assert_eq!(files(&records, "a"), [Some(large.clone()), None]);
        records.others.values_mut().for_each(|piece| *piece = Bytes::from_static(b"other"));
        assert_eq!(files(&records, "a"), [None, None], "a damaged file");
        change(&mut records, "a", &Distribution::Deploy(large.clone()));
        assert_eq!(files(&records, "a"), [Some(large), None], "a repaired file");
        change(&mut records, "a", &Distribution::Withdraw);
        change(&mut records, "b", &Distribution::Withdraw);
        assert!(records.others.is_empty() && records.deployments.is_empty());
    }
}
