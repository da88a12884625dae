//! `verbatim log repair`: restores a partition that is offline because of damaged files.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use serde::Serialize;
use verbatim_log::DiskIo;
use verbatim_log::repair::{Finding, Repair as Plan};

use super::output::Output;

#[derive(Debug, Args)]
pub(super) struct Repair {
    /// Folder of the partition, such as DATA/orders-0; DATA must not be in use by a host
    folder: PathBuf,
    /// Apply the repair; removed data is saved in files next to the log
    #[arg(long)]
    apply: bool,
    /// With --apply, also remove batches that have valid records but whose offsets cannot be determined
    #[arg(long, requires = "apply")]
    remove_sound: bool,
    /// Only show the damage, which is the default
    #[arg(long, conflicts_with = "apply")]
    dry_run: bool,
}

#[derive(Serialize)]
struct Line<'a> {
    file: String,
    position: u64,
    removed_bytes: u64,
    lost_bytes: u64,
    detail: &'a str,
}

#[derive(Serialize)]
struct Summary {
    damaged: usize,
    removed_bytes: u64,
    /// Flushed bytes that are missing from the files.
    lost_bytes: u64,
    applied: bool,
    saved: Vec<PathBuf>,
}

impl Repair {
    pub(super) fn run(self, output: Output) -> anyhow::Result<()> {
        let plan = Plan::examine(&self.folder, Arc::new(DiskIo))?;
        for finding in plan.findings() {
            let line = Line::new(finding);
            output.write("damage", &line, || line.text())?;
        }
        let damaged = plan.findings().len();
        let removed_bytes = plan.findings().iter().map(|finding| finding.removed).sum();
        let lost_bytes = plan.findings().iter().map(|finding| finding.lost).sum();
        let sound = plan.findings().iter().filter(|finding| finding.is_sound).count();
        anyhow::ensure!(
            sound == 0 || !self.apply || self.remove_sound,
            "nothing was changed: the repair would remove batches that have valid records but whose offsets cannot be determined; \
             to remove them as well, repeat the command with --remove-sound, batches=`{sound}`, folder=`{}`",
            self.folder.display()
        );
        let saved = if self.apply { plan.apply()? } else { Vec::new() };
        let summary = Summary { damaged, removed_bytes, lost_bytes, applied: self.apply, saved };
        output.write("repair", &summary, || summary.text())?;
        anyhow::ensure!(
            damaged == 0 || self.apply,
            "nothing was changed: repeat the command with --apply to repair the partition, damaged places=`{damaged}`, folder=`{}`",
            self.folder.display()
        );
        Ok(())
    }
}

impl<'a> Line<'a> {
    fn new(finding: &'a Finding) -> Self {
        let file = finding.file.file_name().map(|name| name.to_string_lossy().into_owned());
        let position = finding.position;
        let removed_bytes = finding.removed;
        let lost_bytes = finding.lost;
        let detail = finding.detail.as_str();
        Self { file: file.unwrap_or_default(), position, removed_bytes, lost_bytes, detail }
    }

    fn text(&self) -> String {
        let removed = match self.removed_bytes {
            0 => String::new(),
            bytes => format!(" ({bytes} bytes)"),
        };
        format!("{} position {}: {}{removed}", self.file, self.position, self.detail)
    }
}

impl Summary {
    fn text(&self) -> Vec<String> {
        if self.damaged == 0 {
            return vec!["no damage: all batches are kept".to_owned()];
        }
        let verb = if self.applied { "repaired" } else { "damaged" };
        let rest = if self.applied { "were removed" } else { "would be removed" };
        let damaged = self.damaged;
        let removed = self.removed_bytes;
        let mut lines =
            vec![format!("{verb} places: {damaged}; {removed} bytes {rest}, all other batches are kept")];
        if self.lost_bytes > 0 {
            lines.push(format!(
                "lost: {} flushed bytes are missing from the files and cannot be recovered",
                self.lost_bytes
            ));
        }
        lines.extend(self.saved.iter().map(|path| format!("saved the removed data: {}", path.display())));
        lines
    }
}
