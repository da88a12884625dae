//! `verbatim module deploy`, `enforce`, `watch` and `remove`: add modules to a running host, apply them to topics, and remove them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use serde_json::Value;

use super::super::control::Operation;
use super::super::control::client::{ModulesAddress, print_progress};
use super::super::output::Output;
use super::super::serve::ServeOptions;
use super::super::values;
use super::running::{bound, swapped};
use super::schema::SchemaFile;
use crate::control::client::WARNING;
use crate::{Usage, terminal};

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
    /// Field to mask on these topics in addition to others, such as $.card or $.age=18; for bundled:schema-registry and bundled:redact; can be repeated
    #[arg(long, value_name = "PATH[=REPLACEMENT]", requires = "topics")]
    mask: Vec<String>,
    /// Field to store in plain text on these topics; can be repeated
    #[arg(long, value_name = "PATH", requires = "topics")]
    unmask: Vec<String>,
    /// Only count what it would refuse or change on these topics, until `verbatim module enforce`
    #[arg(long, requires = "topics")]
    watch: bool,
    /// First let a new version judge live requests without effect; see `verbatim module swap --help`
    #[arg(long, value_name = "TIME|N")]
    shadow: Option<String>,
    /// Perform all checks, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Stop at a warning of a loss, of refused records or of a protection that ends; it also fails a dry run
    #[arg(long, conflicts_with = "force")]
    strict: bool,
    /// Do not ask, and deploy it even if it cannot work on a topic, fails in the shadow run, or does not accept the keys that topics have now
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

#[derive(Debug, Args)]
pub(crate) struct Mode {
    /// Name by which topics select the module
    name: String,
    /// Only on the topics and patterns that these regular expressions cover [default: all of the module]
    #[arg(long, alias = "topic", value_name = "PATTERN,..")]
    topics: Vec<String>,
    /// Perform all checks, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask, and go on even if the module cannot work on a topic
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    host: ModulesAddress,
}

impl Deploy {
    pub(crate) fn run(self, file: &ServeOptions, output: Output) -> anyhow::Result<()> {
        if let Some(list) = self
            .mask
            .iter()
            .find(|mask| mask.split_once('=').is_some_and(|(_, rest)| rest.replace(' ', "").contains(",$")))
        {
            return Err(Usage(format!(
                "a replacement would include the next path: repeat --mask for each one, mask=`{list}`"
            ))
            .into());
        }
        let config = self.schema.keys(&self.config)?;
        let overridden = Vec::from_iter(repeated(&config).map(|key| {
            format!(
                "--config sets {key} more than once, and only the last value counts: write a list with commas"
            )
        }));
        anyhow::ensure!(
            !self.strict || overridden.is_empty(),
            "nothing was changed, because --strict stops at this: {}",
            overridden.join("; ")
        );
        let shadow = self.shadow.as_deref().map(bound).transpose()?;
        let module = super::read(&self.file)?;
        let Self { future_topics, watch, strict, dry_run, force, .. } = self;
        let length = u64::try_from(module.len())?;
        let done = after_consent(dry_run || force, output, |is_preview, progress| {
            overridden.iter().for_each(|text| progress(&format!("{WARNING}{text}")));
            let ask = Operation::Deploy {
                name: self.name.clone(),
                length,
                topics: self.topics.clone(),
                exclude: self.exclude.clone(),
                future_topics,
                config: config.clone(),
                masks: self.masks(),
                watch,
                strict,
                shadow: shadow.filter(|_| !is_preview),
                dry_run: dry_run || is_preview,
                force,
            };
            self.host.clone().request(file.data.as_deref(), ask, &module, progress)
        })?;
        output.write("deployment", &done, || swapped(&done))
    }

    /// Returns each path with its replacement. Paths may be listed with commas, as in the keys of `redact`.
    fn masks(&self) -> Vec<(String, String)> {
        let masks = self.mask.iter().map(|mask| mask.split_once('=').unwrap_or((mask, "auto")));
        let all = self.unmask.iter().map(|path| (path.as_str(), "off")).chain(masks);
        all.flat_map(|(paths, replacement)| {
            let replacement = if replacement.trim().is_empty() { "\"\"" } else { replacement.trim() };
            paths.split(',').map(move |path| (path.trim().to_owned(), replacement.to_owned()))
        })
        .collect()
    }
}

impl Mode {
    pub(crate) fn run(self, watch: bool, file: &ServeOptions, output: Output) -> anyhow::Result<()> {
        let Self { name, topics, dry_run, force, host } = self;
        let done = after_consent(dry_run || force, output, |is_preview, progress| {
            let ask = Operation::Mode {
                name: name.clone(),
                topics: topics.clone(),
                watch,
                dry_run: dry_run || is_preview,
                force,
            };
            host.clone().request(file.data.as_deref(), ask, &[], progress)
        })?;
        output.write("deployment", &done, || swapped(&done))
    }
}

/// Returns the keys whose values a later one replaces.
fn repeated(config: &[(String, String)]) -> impl Iterator<Item = &String> {
    let last = BTreeMap::from_iter(config.iter().cloned());
    config.iter().filter(move |(key, value)| last.get(key) != Some(value)).map(|(key, _)| key)
}

/// Makes a request. At a terminal, a preview comes first, and the operator is asked if it has warned.
fn after_consent(
    has_consent: bool,
    output: Output,
    request: impl Fn(bool, &mut dyn FnMut(&str)) -> anyhow::Result<Value>,
) -> anyhow::Result<Value> {
    let mut shown = BTreeSet::new();
    let mut print = print_progress(output);
    if !has_consent && output == Output::Text && terminal::is_interactive() {
        request(true, &mut |line| {
            if shown.insert(line.to_owned()) {
                print(line)
            }
        })?;
        if shown.iter().any(|line| line.starts_with(WARNING)) {
            print("Go on in spite of the warnings? [y/N]");
            let answer = std::io::stdin().lines().next().transpose()?.unwrap_or_default();
            anyhow::ensure!(
                ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()),
                "nothing was changed"
            );
        }
    }
    request(false, &mut |line| {
        if shown.insert(line.to_owned()) {
            print(line)
        }
    })
}

impl Remove {
    pub(crate) fn run(self, file: &ServeOptions, output: Output) -> anyhow::Result<()> {
        let Self { name, topics, exclude, dry_run, .. } = self;
        let ask = Operation::Remove { name, topics, exclude, dry_run };
        let done = self.host.request(file.data.as_deref(), ask, &[], print_progress(output))?;
        output.write("removal", &done, || swapped(&done))
    }
}
