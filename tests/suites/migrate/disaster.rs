//! Records that only the old cluster has.

use anyhow::ensure;
use std::collections::BTreeSet;
use std::fs;
use verbatim_tests::kafka::target::User;
use verbatim_tests::migration::{Applications, Clusters, Ledger, Mode, Record};
use verbatim_tests::run;

pub(super) fn stranded_records_are_saved_and_replayed(
    clusters: &Clusters,
    mode: Mode,
    topic: &str,
) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let mut ledger = Ledger::default();
    let mut late = Ledger::default();
    let migrate = |options: &str, code| {
        clusters.migrate(mode, topic, &format!("--yes --quiet-ms 1000 {options}"))?.end(code)
    };
    old.run(&format!("create {topic} 2 1"))?;
    Applications::start(old, topic, "first", "idempotent transactional classic")?.stop(&mut ledger)?;
    migrate("", 0)?;
    let stranded = Applications::start(old, topic, "late", "idempotent transactional")?.stop(&mut late)?;
    Applications::start(new, topic, "second", "idempotent transactional classic")?.stop(&mut ledger)?;
    migrate("", 1)?.says(&["--back --dry-run"])?;

    let file = format!("{topic}.jsonl");
    let ended = migrate("--back", 1)?;
    let shown = ended.says(&["--save-stranded", "--replace"])?.last("migration-plan")?["stranded"].as_array();
    let shown: u64 = shown.into_iter().flatten().filter_map(|one| one["records"].as_u64()).sum();
    ensure!(usize::try_from(shown)? == stranded, "not {stranded} records: {ended}");
    migrate(&format!("--back --replace {topic}"), 1)?.says(&["exist nowhere else"])?;
    migrate(&format!("--back --save-stranded {file}"), 1)?.says(&["--replace"])?;
    migrate(&format!("--back --save-stranded {file} --replace {topic}"), 0)?;
    let file = clusters.folder().join(file);
    let mut saved = BTreeSet::new();
    for line in fs::read_to_string(&file)?.lines() {
        let line: serde_json::Value = serde_json::from_str(line)?;
        let record = ["partition", "offset", "value"].map(|key| line.get(key));
        saved.insert(serde_json::from_value::<Record>(serde_json::json!(record))?);
    }
    ensure!(saved == late.acknowledged.iter().cloned().collect(), "the file has {saved:?}");
    Applications::start(old, topic, "third", "classic")?.drain(&mut ledger)?;
    ledger.check()?;

    run::run(old.verbatim(User::Limited, "replay")?.arg(&file), b"")?.success()?;
    Applications::start(old, topic, "fourth", "classic")?.drain(&mut late)?;
    let values = |records: &[Record]| {
        let mut records = records.to_vec();
        records.sort();
        Vec::from_iter(records.into_iter().map(|(partition, _, value)| (partition, value)))
    };
    let replayed: Vec<_> = late.read.values().flat_map(|records| values(records)).collect();
    ensure!(replayed == values(&late.acknowledged), "the consumer has read {replayed:?}");
    Ok(())
}
