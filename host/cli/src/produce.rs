//! `verbatim produce`: writes lines from stdin to an exact topic, at a chosen offset and leader epoch.
//!
//! The lines are sent in batches, with one request for each.

mod input;
mod lines;

use std::io::BufRead as _;
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use tokio_util::sync::CancellationToken;
use verbatim_admin::append::{Destination, Origin, Writer};
use verbatim_admin::connect::Bootstrap;

use self::input::Input;
use self::lines::Lines;
use super::Usage;
use super::output::{Output, print_error};
use super::signals::Signals;
use super::terminal::{self, print_message};
use super::values::timestamp;

/// The time after a signal for writing the lines that have been read.
const LAST_WRITES_MAX: Duration = Duration::from_secs(5);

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
    /// Text between the key and the value in each line; \t is a tab [default: records have no key]
    #[arg(long, short = 'K', value_parser = key_separator, value_name = "TEXT")]
    key_separator: Option<String>,
    /// Timestamp of all records, as milliseconds since 1970 or like 2026-01-31T12:00:00Z [default: the time of the write]
    #[arg(long, value_parser = timestamp, allow_negative_numbers = true, value_name = "TIME")]
    timestamp: Option<i64>,
    /// Refuse to write to a mirror's copy [default: ask at a terminal, and warn in a script]
    #[arg(long)]
    strict: bool,
    /// Write to a mirror's copy without a question
    #[arg(long, conflicts_with = "strict")]
    yes: bool,
    /// Only check the partition, the offset and the epoch, and count the lines; no module judges them
    #[arg(long)]
    dry_run: bool,
}

/// The result of the command.
#[derive(Debug, Serialize)]
struct Written<'a> {
    topic: &'a str,
    partition: i32,
    records: i64,
    first_offset: i64,
    end: i64,
    epoch: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    already_stored: Option<usize>,
}

impl Produce {
    pub(super) async fn run(self, bootstrap: &Bootstrap, output: Output) -> anyhow::Result<()> {
        let mut writer = Writer::open(bootstrap, self.destination()?, &print_message).await?;
        self.get_consent(writer.origin(), output)?;
        let mut signals = Signals::unless_ignored()?;
        let mut input = Input::start(Lines::new(self.key_separator.clone()))?;
        let stop = CancellationToken::new();
        let (result, signal) =
            until_signal(write_all(&mut input, &mut writer, &stop), &mut signals, &stop).await;
        let result =
            result.map_err(|error| self.with_progress(error, writer.confirmed(), input.lines.count()));
        let Some((name, code)) = signal else {
            result?;
            if self.dry_run && input.lines.count() == 0 {
                writer.check().await?;
            }
            return self.report(&writer, output);
        };
        if let bytes @ 1.. = input.lines.incomplete_bytes() {
            let line = input.lines.count().saturating_add(1);
            print_message(&format!(
                "{name} came within line {line}, whose first {bytes} bytes were not written"
            ));
        }
        if let Err(error) = result.and_then(|()| self.report(&writer, output)) {
            print_error(&error);
        }
        std::process::exit(code)
    }

    fn destination(&self) -> anyhow::Result<Destination<'_>> {
        let Self { partition, offset, epoch, timestamp, dry_run, .. } = *self;
        let numbers = [("partition", partition.into()), ("offset", offset), ("epoch", epoch.into())];
        if let Some((flag, number)) = numbers.into_iter().find(|(_, number)| *number < 0) {
            return Err(Usage(format!("--{flag} must be 0 or more, {flag}=`{number}`")).into());
        }
        Ok(Destination { topic: &self.topic, partition, offset, epoch, timestamp, dry_run })
    }

    /// Warns if the topic is a copy, and asks or refuses if it can or must.
    fn get_consent(&self, origin: Origin, output: Output) -> anyhow::Result<()> {
        let topic = &self.topic;
        anyhow::ensure!(
            !(self.strict && origin == Origin::Unknown),
            "--strict cannot tell whether the topic is a mirror's copy; grant this user DescribeConfigs on it, topic=`{topic}`"
        );
        if origin != Origin::Mirror {
            return Ok(());
        }
        let danger = format!(
            "topic `{topic}` is a mirror's copy; a record that its source lacks stops the mirror until the whole copy is deleted"
        );
        anyhow::ensure!(!self.strict, "{danger}; write to the source, or promote the copy first");
        print_message(&format!("warning: {danger}"));
        if self.yes || self.dry_run || output != Output::Text {
            return Ok(());
        }
        let Some(keyboard) = terminal::keyboard() else { return Ok(()) };
        print_message("Write to it anyway? [y/N]");
        let answer = keyboard.lines().next().transpose()?.unwrap_or_default();
        anyhow::ensure!(["y", "yes"].contains(&answer.trim().to_lowercase().as_str()), "nothing was written");
        Ok(())
    }

    /// Adds to an error what has become of the lines that were read.
    fn with_progress(&self, error: anyhow::Error, confirmed: i64, read: i64) -> anyhow::Error {
        if self.dry_run || read == 0 {
            return error;
        }
        let lines = |first: i64, last: i64| match first == last {
            true => format!("line {first}"),
            false => format!("lines {first} to {last}"),
        };
        let stored = (confirmed > 0).then(|| format!("stored: {}", lines(1, confirmed)));
        let open =
            (read > confirmed).then(|| format!("read, but not acknowledged: {}", lines(confirmed + 1, read)));
        anyhow::anyhow!("{error:#}\n{}", Vec::from_iter(stored.into_iter().chain(open)).join("; "))
    }

    fn report(&self, writer: &Writer<'_>, output: Output) -> anyhow::Result<()> {
        let written = Written {
            topic: &self.topic,
            partition: self.partition,
            records: writer.confirmed(),
            first_offset: self.offset,
            end: writer.end(),
            epoch: self.epoch,
            already_stored: Some(writer.already_stored()).filter(|records| *records > 0),
        };
        match self.dry_run {
            true => output.write("producible", &written, || written.text("would write")),
            false => output.write("produced", &written, || written.text("wrote")),
        }
    }
}

impl Written<'_> {
    fn text(&self, verb: &str) -> String {
        let place = format!("{}-{}", self.topic, self.partition);
        let repeated = match self.already_stored {
            None => String::new(),
            Some(1) => "; 1 was already stored".to_owned(),
            Some(records) => format!("; {records} were already stored"),
        };
        match self.records {
            0 => format!("{verb} no records to {place}, which ends at {}", self.end),
            1 => format!(
                "{verb} 1 record to {place} at offset {} under epoch {}, the partition ends at {}{repeated}",
                self.first_offset, self.epoch, self.end
            ),
            records => format!(
                "{verb} {records} records to {place} at offsets {}..={} under epoch {}, the partition ends at {}{repeated}",
                self.first_offset,
                self.first_offset.saturating_add(records).saturating_sub(1),
                self.epoch,
                self.end
            ),
        }
    }
}

async fn write_all(
    input: &mut Input,
    writer: &mut Writer<'_>,
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    while let Some(lines) = input.next(stop).await? {
        writer.write(&lines).await?;
    }
    Ok(())
}

/// Returns the result of the work, and the name and exit code of a signal that has come. A signal cancels `stop`, and leaves the
/// work a few seconds, unless a second one follows.
async fn until_signal(
    work: impl Future<Output = anyhow::Result<()>>,
    signals: &mut Signals,
    stop: &CancellationToken,
) -> (anyhow::Result<()>, Option<(&'static str, i32)>) {
    let mut work = pin!(work);
    let signal = tokio::select! {
        biased;
        signal = signals.next_with_code() => signal,
        result = &mut work => return (result, None),
    };
    stop.cancel();
    let result = tokio::select! {
        result = tokio::time::timeout(LAST_WRITES_MAX, work) => result.ok(),
        _ = signals.next() => None,
    };
    let unanswered =
        || Err(anyhow::anyhow!("{} has ended the command before the host has answered", signal.0));
    (result.unwrap_or_else(unanswered), Some(signal))
}

fn key_separator(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.contains('\n') {
        return Err("expected at least one character, and no line feed");
    }
    Ok(text.replace("\\t", "\t"))
}
