//! `verbatim completions` and `verbatim man`: files for the shell and for `man`, generated from the definition of the
//! command line, so that they always match the program.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;
use clap_complete::Shell;

use super::terminal;

#[derive(Debug, Args)]
pub(super) struct Completions {
    /// Shell to complete commands in
    #[arg(value_name = "SHELL")]
    shell: Shell,
}

impl Completions {
    pub(super) fn run(self, mut command: clap::Command) -> anyhow::Result<()> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut command, "verbatim", &mut script);
        Ok(terminal::show_file(&String::from_utf8(script)?)?)
    }
}

#[derive(Debug, Args)]
pub(super) struct Man {
    /// Folder to write the pages to; created if it does not exist
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

impl Man {
    pub(super) fn run(self, command: clap::Command) -> anyhow::Result<()> {
        let shown = self.folder.display();
        std::fs::create_dir_all(&self.folder).with_context(|| format!("cannot create the folder {shown}"))?;
        clap_mangen::generate_to(command, &self.folder).with_context(|| format!("cannot write to {shown}"))
    }
}
