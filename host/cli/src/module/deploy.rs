//! `verbatim module deploy` and `remove`: add modules to a running host, apply them to topics, and remove them.

use std::path::PathBuf;

use clap::Args;

use super::super::control::Operation;
use super::super::control::client::{ModulesAddress, print_progress};
use super::super::output::Output;
use super::super::serve::ServeOptions;
use super::super::values;
use super::running::{bound, swapped};
use super::schema::SchemaFile;

#[derive(Debug, Args)]
pub(crate) struct Deploy {
    /// Module to deploy: a WebAssembly component, - for one on stdin, bundled:json-schema, bundled:schema-registry or bundled:redact
    file: PathBuf,
    /// Name by which topics select the module [default: the name in its description]
    #[arg(long)]
    name: Option<String>,
    /// Also apply it to the existing topics whose whole name matches one of these regular expressions; can be repeated
    #[arg(long, alias = "topic", value_name = "PATTERN,..")]
    topics: Vec<String>,
    /// Leave out the topics whose whole name matches one of these regular expressions
    #[arg(long, value_name = "PATTERN,..", requires = "topics")]
    exclude: Vec<String>,
    /// Keep --topics, --exclude and the keys, so that it also judges matching topics that are created later, from their first record
    #[arg(long, requires = "topics")]
    future_topics: bool,
    /// Key of the module to set on these topics; can be repeated
    #[arg(long, value_parser = values::property, value_name = "KEY=VALUE")]
    config: Vec<(String, String)>,
    #[command(flatten)]
    schema: SchemaFile,
    /// First let a new version judge live requests without effect; see `verbatim module swap --help`
    #[arg(long, value_name = "TIME|N")]
    shadow: Option<String>,
    /// Perform all checks, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Deploy it even if it cannot work on a topic, fails in the shadow run, or does not accept the keys that topics have now
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    host: ModulesAddress,
}

#[derive(Debug, Args)]
pub(crate) struct Remove {
    /// Name by which topics select the module
    name: String,
    /// Only take it off the existing and future topics whose whole name matches one of these regular expressions, and delete its keys there
    #[arg(long, alias = "topic", value_name = "PATTERN,..")]
    topics: Vec<String>,
    /// Leave out the topics whose whole name matches one of these regular expressions
    #[arg(long, value_name = "PATTERN,..", requires = "topics")]
    exclude: Vec<String>,
    /// Perform all checks, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    host: ModulesAddress,
}

impl Deploy {
    pub(crate) fn run(self, file: &ServeOptions, output: Output) -> anyhow::Result<()> {
        let config = self.schema.keys(&self.config)?;
        let Self { name, topics, exclude, future_topics, dry_run, force, .. } = self;
        let shadow = self.shadow.as_deref().map(bound).transpose()?;
        let module = super::read(&self.file)?;
        let ask = Operation::Deploy {
            name,
            length: u64::try_from(module.len())?,
            topics,
            exclude,
            future_topics,
            config,
            shadow,
            dry_run,
            force,
        };
        let done = self.host.request(file.data.as_deref(), ask, &module, print_progress(output))?;
        output.write("deployment", &done, || swapped(&done))
    }
}

impl Remove {
    pub(crate) fn run(self, file: &ServeOptions, output: Output) -> anyhow::Result<()> {
        let Self { name, topics, exclude, dry_run, .. } = self;
        let ask = Operation::Remove { name, topics, exclude, dry_run };
        let done = self.host.request(file.data.as_deref(), ask, &[], print_progress(output))?;
        output.write("removal", &done, || swapped(&done))
    }
}
