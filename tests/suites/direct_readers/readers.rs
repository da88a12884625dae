//! The programs that show partitions as a client sees them. `tests/tools/readers/README.md` describes their interface.

use super::side::{Name, Side};
use super::topics::Topic;
use anyhow::ensure;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use verbatim_tests::tools::{self, Tool};

pub(super) const COMMITTED: &str = "read_committed";
const UNCOMMITTED: &str = "read_uncommitted";

const OLD_PYTHON: &str = "kafka-python-2.0";
const CLIENTS: [&str; 8] =
    ["java", "librdkafka", "franz-go", "sarama", "kafka-go", "kafkajs", "kafka-python", OLD_PYTHON];

/// The time limit for a partition in seconds.
const PATIENCE: &str = "30";

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(super) struct Record {
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) key: Option<String>,
    pub(super) value: Option<String>,
    pub(super) bytes: usize,
    headers: String,
}

#[derive(Serialize)]
pub(super) struct Query<'a> {
    topic: &'a str,
    partition: i32,
    last: i64,
    times: &'a [i64],
}

impl<'a> Query<'a> {
    pub(super) fn new((topic, partition): Name<'a>, last: Option<&Record>, times: &'a [i64]) -> Self {
        Self { topic, partition, last: last.map_or(-1, |record| record.offset), times }
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct View {
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) found: Vec<i64>,
    pub(super) records: Vec<Record>,
    pub(super) error: Option<String>,
}

pub(super) struct Reader {
    pub(super) name: &'static str,
    tool: Tool,
}

impl Reader {
    pub(super) fn isolation_levels(&self) -> &[&str] {
        if self.name == OLD_PYTHON { &[UNCOMMITTED] } else { &[COMMITTED, UNCOMMITTED] }
    }

    /// Returns true if the client hands transaction markers to the application.
    pub(super) fn delivers_markers(&self) -> bool {
        ["kafka-go", OLD_PYTHON].contains(&self.name)
    }

    /// Returns true if the client lacks codecs, or fails on some compacted logs.
    pub(super) fn is_limited(&self) -> bool {
        self.delivers_markers() || self.name == "kafkajs"
    }

    pub(super) fn read(
        &self,
        side: &Side,
        isolation: &str,
        queries: &[Query<'_>],
    ) -> anyhow::Result<Vec<View>> {
        let arguments = [&side.kafka.bootstrap(), isolation, PATIENCE];
        let output = self.tool.succeed_with(&arguments, &serde_json::to_vec(queries)?)?;
        let views: Vec<View> = serde_json::from_str(&output)?;
        ensure!(views.len() == queries.len(), "{} has answered {} queries", self.name, views.len());
        Ok(views)
    }
}

pub(super) struct Readers {
    reference: Reader,
    pub(super) all: Vec<Reader>,
}

impl Readers {
    /// Returns the installed readers, or `None` without the one for Java.
    pub(super) fn find() -> anyhow::Result<Option<Self>> {
        let Some(tool) = tools::find("reader-java")? else { return Ok(None) };
        let all = tools::families(&CLIENTS, |name| tools::find(&format!("reader-{name}")))?;
        let all = all.into_iter().map(|(name, tool)| Reader { name, tool }).collect();
        Ok(Some(Self { reference: Reader { name: "java", tool }, all }))
    }

    /// Returns the committed records of all partitions according to Java.
    pub(super) fn committed(&self, side: &Side, topics: &[Topic]) -> anyhow::Result<Vec<View>> {
        let queries: Vec<_> =
            topics.iter().flat_map(Topic::names).map(|name| Query::new(name, None, &[])).collect();
        self.reference.read(side, COMMITTED, &queries)
    }
}

/// Checks that two sequences are equal, and names their first difference.
pub(super) fn same_records<'a>(
    expected: impl IntoIterator<Item = &'a Record>,
    found: impl IntoIterator<Item = &'a Record>,
) -> anyhow::Result<()> {
    let mut found = found.into_iter();
    for expected in expected.into_iter().map(Some).chain([None]) {
        let found = found.next();
        ensure!(found == expected, "found {found:?}, expected {expected:?}");
    }
    Ok(())
}

/// Returns the offsets of the source's records that a copy lacks, if it has a later record with their key.
pub(super) fn replaced(source: &[Record], copy: &[Record]) -> BTreeSet<i64> {
    let mut last = BTreeMap::new();
    last.extend(copy.iter().map(|record| (&record.key, record.offset)));
    let lacking =
        source.iter().filter(|one| copy.binary_search_by_key(&one.offset, |own| own.offset).is_err());
    lacking.filter(|one| last.get(&one.key) > Some(&one.offset)).map(|one| one.offset).collect()
}

#[test]
fn the_last_record_of_a_key_is_never_replaced() {
    let record = |(offset, key): (i64, &str)| Record {
        offset,
        timestamp: 0,
        key: Some(key.to_owned()),
        value: None,
        bytes: 0,
        headers: String::new(),
    };
    let source = [(0, "a"), (1, "a"), (2, "b"), (3, "c"), (4, "a"), (5, "b")].map(record);
    assert_eq!(replaced(&source, &[(0, "a"), (2, "b"), (4, "a")].map(record)), BTreeSet::from([1]));
}
