//! `verbatim replay`: produces the records that a migration has saved.

use std::path::PathBuf;

use clap::Args;
use verbatim_admin::connect::Bootstrap;
use verbatim_admin::stranded::{Replayed, check_replay, replay};

use super::output::{Output, table};

#[derive(Debug, Args)]
pub(super) struct Replay {
    /// File with one JSON object on each line: topic, partition (a number), timestamp (a number), key, value and headers
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Only check the file, its partitions and the permission to write, and count the records
    #[arg(long)]
    dry_run: bool,
}

impl Replay {
    pub(super) async fn run(self, bootstrap: &Bootstrap, output: Output) -> anyhow::Result<()> {
        if self.dry_run {
            let counted = check_replay(bootstrap, &self.file).await?;
            return output.write_all("replayable", &counted, || rows(&counted, "WOULD WRITE"));
        }
        let replayed = replay(bootstrap, &self.file).await?;
        output.write_all("replayed", &replayed, || rows(&replayed, "RECORDS"))
    }
}

fn rows(replayed: &[Replayed], column: &str) -> Vec<String> {
    let row = |one: &Replayed| vec![one.topic.clone(), one.partition.to_string(), one.records.to_string()];
    let heading = ["TOPIC", "PARTITION", column].map(str::to_owned).to_vec();
    table(&Vec::from_iter([heading].into_iter().chain(replayed.iter().map(row))))
}
