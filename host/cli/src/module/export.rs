//! `verbatim module export`: writes a bundled module to a file, to inspect it or to use it in a broker that embeds
//! the engine.

use std::path::{Path, PathBuf};

use clap::Args;

use super::super::budgets::Budgets;
use super::super::output::Output;

/// Write a module that is bundled with this command to a file
#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Name of the module: `exact-mirroring`, `json-schema`, `redact` or `schema-registry`
    name: String,
    /// File to write
    #[arg(short = 'o', long, value_name = "FILE")]
    out: PathBuf,
}

impl Export {
    pub(super) fn run(self, output: Output) -> anyhow::Result<()> {
        let bundled = format!("bundled:{}", self.name);
        let bundled = Path::new(&bundled);
        let component = super::read(bundled)?;
        super::build::write(
            &component,
            &super::load(bundled, &component, Budgets::default())?,
            &self.out,
            output,
        )
    }
}
