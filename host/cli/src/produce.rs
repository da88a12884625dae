//! `verbatim produce`: writes lines from stdin to an exact topic, at a chosen offset and leader epoch.
//!
//! The command is intended for experiments. The lines are sent in batches, with one request for each.

use anyhow::Context as _;
use clap::Args;
use serde::Serialize;
use verbatim_admin::append::Appender;
use verbatim_admin::connect::{Bootstrap, connect};
use verbatim_protocol::files::lines_within;

use super::Usage;
use super::output::Output;

/// The maximum number of lines in a batch.
const LINES_MAX: usize = 1_000;
/// The maximum size of the lines in a batch; the last line may exceed it.
const BYTES_MAX: usize = 512 * 1024;
/// The maximum size of a line in MiB, which is more than a host accepts by default.
const LINE_MIB_MAX: u32 = 128;

#[derive(Debug, Args)]
pub(super) struct Produce {
    /// Topic to write to, which must have produce.at.offset=true
    #[arg(long, alias = "topics", value_name = "NAME")]
    topic: String,
    /// Partition to write to
    #[arg(long, default_value_t = 0, allow_negative_numbers = true, value_name = "N")]
    partition: i32,
    /// Offset of the first line
    #[arg(long, allow_negative_numbers = true, value_name = "N")]
    offset: i64,
    /// Leader epoch of all lines
    #[arg(long, allow_negative_numbers = true, value_name = "N")]
    epoch: i32,
    /// Only check the partition, the offset and the epoch, and count the lines; no module judges them
    #[arg(long)]
    dry_run: bool,
}

/// The result of the command.
#[derive(Debug, Serialize)]
struct Written {
    topic: String,
    partition: i32,
    records: i64,
    first_offset: i64,
    end: i64,
    epoch: i32,
}

impl Produce {
    pub(super) async fn run(self, bootstrap: &Bootstrap, output: Output) -> anyhow::Result<()> {
        let numbers =
            [("partition", self.partition.into()), ("offset", self.offset), ("epoch", self.epoch.into())];
        if let Some((flag, number)) = numbers.into_iter().find(|(_, number)| *number < 0) {
            return Err(Usage(format!("--{flag} must be 0 or more, {flag}=`{number}`")).into());
        }
        let broker = connect(bootstrap).await?;
        let target = Appender::find(&broker, &self.topic, self.partition, self.epoch).await?;
        let mut position = target.position().await?;
        if self.dry_run {
            target.check_write(&position, self.offset).await?;
        }
        let mut next = self.offset;
        let mut lines = lines_within(std::io::stdin().lock(), LINE_MIB_MAX);
        loop {
            let batch = next_lines(&mut lines)?;
            let Some(count) = i64::try_from(batch.len()).ok().filter(|count| *count > 0) else { break };
            if !self.dry_run {
                position = target.write(&position, next, &batch).await?;
            }
            next = next.checked_add(count).context("the offset is too large")?;
        }
        let written = Written {
            topic: self.topic,
            partition: self.partition,
            records: next.saturating_sub(self.offset),
            first_offset: self.offset,
            end: position.end,
            epoch: self.epoch,
        };
        match self.dry_run {
            true => output.write("producible", &written, || written.text("would write")),
            false => output.write("produced", &written, || written.text("wrote")),
        }
    }
}

impl Written {
    fn text(&self, verb: &str) -> String {
        let place = format!("{}-{}", self.topic, self.partition);
        match self.records {
            0 => format!("{verb} no records to {place}, which ends at {}", self.end),
            1 => format!(
                "{verb} 1 record to {place} at offset {} under epoch {}, the partition ends at {}",
                self.first_offset, self.epoch, self.end
            ),
            records => format!(
                "{verb} {records} records to {place} at offsets {}..={} under epoch {}, the partition ends at {}",
                self.first_offset,
                self.first_offset.saturating_add(records).saturating_sub(1),
                self.epoch,
                self.end
            ),
        }
    }
}

fn next_lines(lines: &mut impl Iterator<Item = std::io::Result<Vec<u8>>>) -> anyhow::Result<Vec<String>> {
    let (mut batch, mut bytes) = (Vec::new(), 0_usize);
    while batch.len() < LINES_MAX && bytes < BYTES_MAX {
        let Some(line) = lines.next() else { break };
        let line =
            String::from_utf8(line.context("cannot read stdin")?).context("cannot read stdin as UTF-8")?;
        bytes = bytes.saturating_add(line.len());
        batch.push(line);
    }
    Ok(batch)
}
