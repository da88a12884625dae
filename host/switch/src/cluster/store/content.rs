//! What a process has read of the topic of the gateways. Makes no request.

use std::collections::BTreeMap;

use bytes::Bytes;
use tokio::time::Instant;
use verbatim_client::table::{self, Position, Read};

/// The key prefixes for switches, for the copy of another cluster's rules, and for the registrations of gateways.
const PREFIX: &str = "switch/";
pub(crate) const STANDBY: &str = "switch/standby/";
pub(crate) const REGISTRATIONS: &str = "gateway/";
/// The key suffix of a registration that a command has written for a gateway which has yet to switch to this cluster.
/// -1 is below any revision.
pub(crate) const ANNOUNCED: &str = "/-1";
/// The beginning of the keys from gateways that have lost another cluster.
pub(crate) const LAST_REPORTS: &str = "switch/last/";
pub(crate) const OTHER_ERA: &str = "switch/other-era";
/// The key with which the operator has accepted a loss.
pub(crate) const ACCEPTED: &str = "switch/accepted";
/// The first key after all that begin with [`PREFIX`].
const AFTER_PREFIX: &str = "switch0";
/// The beginnings of the keys that change how writes are judged.
const JUDGING: [&str; 4] = ["module/", "rule/", "config/", "pattern/"];

#[derive(Debug, Default)]
pub(crate) struct Content {
    pub(crate) records: BTreeMap<String, Record>,
    pub(crate) position: Option<Position>,
    /// A time before which all acknowledged records are included, unless the leader lags.
    pub(crate) as_of: Option<Instant>,
    /// The end of the last read.
    pub(crate) read_at: Option<Instant>,
    /// The log start, when it was last asked for.
    pub(crate) start: i64,
    /// True if the leader may have acknowledged records that it does not serve yet.
    pub(crate) is_lagging: bool,
    /// True if the topic was deleted and created again.
    pub(crate) is_replaced: bool,
    /// The offset after the last record that changes how writes are judged.
    pub(crate) revision: i64,
    /// Rises with each change of a record outside of `switch/`.
    pub(crate) changes: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Record {
    pub(crate) offset: i64,
    pub(crate) read: Instant,
    pub(crate) value: Bytes,
}

/// The offset and the value of the last record of each key.
#[derive(Default)]
pub(super) struct Changes(BTreeMap<String, (i64, Option<Bytes>)>);

impl table::Changes for Changes {
    fn add(&mut self, offset: i64, key: String, value: Option<&[u8]>) {
        self.0.insert(key, (offset, value.map(Bytes::copy_from_slice)));
    }
}

impl Content {
    pub(super) fn apply(&mut self, Read { changes, is_whole, position }: Read<Changes>) {
        if is_whole {
            self.records.clear();
            self.revision = 0;
            self.changes += 1;
        }
        for (key, (offset, value)) in changes.0 {
            self.changes += u64::from(!key.starts_with(PREFIX));
            if JUDGING.iter().any(|kind| key.starts_with(kind)) {
                self.revision = self.revision.max(offset.saturating_add(1));
            }
            match value {
                Some(value) => self.records.insert(key, Record { offset, read: Instant::now(), value }),
                None => self.records.remove(&key),
            };
        }
        self.position = Some(position);
        self.read_at = Some(Instant::now());
    }

    pub(crate) fn under<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a String, &'a Record)> {
        self.records.range(prefix.to_owned()..).take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// Returns the records outside of `switch/`, without visiting the many inside it.
    pub(crate) fn settings(&self) -> impl Iterator<Item = (&String, &Record)> {
        self.records.range(..PREFIX.to_owned()).chain(self.records.range(AFTER_PREFIX.to_owned()..))
    }

    /// Returns the offset after the last record that was read.
    pub(crate) fn end(&self) -> i64 {
        self.position.map_or(0, |position| position.offset)
    }

    /// Returns true if nothing shows that a gateway has served this cluster.
    pub(crate) fn is_blank(&self) -> bool {
        self.position.is_some()
            && self
                .records
                .keys()
                .all(|key| [STANDBY, LAST_REPORTS, OTHER_ERA].iter().any(|own| key.starts_with(own)))
    }
}

/// Returns true for the key of a module, of a piece of its file, of its selection by a topic or a pattern, or of their format.
pub(crate) fn is_rule(key: &str) -> bool {
    JUDGING.iter().chain(&["module-piece/", "format"]).any(|kind| key.starts_with(kind))
}
