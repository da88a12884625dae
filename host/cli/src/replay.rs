//! `verbatim replay`: produces the records that a migration has saved.

use std::path::PathBuf;

use clap::Args;
use verbatim_admin::connect::Bootstrap;
use verbatim_admin::stranded::{Replayed, replay};

use super::output::{Output, table};

#[derive(Debug, Args)]
pub(super) struct Replay {
    /// File with one JSON object on each line: topic, partition (a number), timestamp (a number), key, value and headers
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

impl Replay {
    pub(super) async fn run(self, bootstrap: &Bootstrap, output: Output) -> anyhow::Result<()> {
        let replayed = replay(bootstrap, &self.file).await?;
        let row =
            |one: &Replayed| vec![one.topic.clone(), one.partition.to_string(), one.records.to_string()];
        let heading = ["TOPIC", "PARTITION", "RECORDS"].map(str::to_owned).to_vec();
        output.write_all("replayed", &replayed, || {
            table(&Vec::from_iter([heading].into_iter().chain(replayed.iter().map(row))))
        })
    }
}
