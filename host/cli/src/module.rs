//! `verbatim module`: creates, builds, inspects, exports, tests and measures modules, and deploys them to a running host or gateway.

use std::borrow::Cow;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::{env, io};

use anyhow::Context as _;
use clap::Subcommand;
use verbatim_admin::connect::Bootstrap;
use verbatim_engine::{Compiler, Inspection, MAX_MODULE_LEN, Module as Loaded};
use verbatim_modules::ModulesConfig;

use super::budgets::Budgets;
use super::output::Output;
use super::serve::ServeOptions;
use super::{Usage, terminal};

mod bench;
mod build;
mod component;
mod deploy;
mod export;
mod inspect;
mod new;
mod running;
mod samples;
mod schema;
mod templates;
mod test;

/// The size in bytes from which on the machine code of a module is kept for later commands, because compiling takes seconds.
const CACHED_LEN_MIN: usize = 1 << 20;

/// Returns the broker that has the topic with sample records.
type Broker<'a> = &'a dyn Fn() -> Result<Bootstrap, Usage>;

#[derive(Debug, Subcommand)]
pub(super) enum Module {
    /// Check a module, and show its description or all its problems
    ///
    /// The exit code is 1 if the module cannot be used.
    Inspect(inspect::Inspect),
    /// Create the project of a new rule or admission module, with an example and its test
    New(new::New),
    /// Build a module from its project
    Build(build::Build),
    /// Wrap a core module, produced by any compiler, as a component
    Wrap(build::Wrap),
    /// Write a module that is bundled with this command to a file
    Export(export::Export),
    /// Test a module with suites and scenarios
    ///
    /// The exit code is 0 if all tests pass, 1 if a test fails, and 2 if the arguments are invalid.
    Test(test::Test),
    /// Measure the cost of judging with a module, compared with the built-in rules
    Bench(bench::Bench),
    /// Add a module to a running host or gateway or replace it, and apply it to topics
    ///
    /// In a cluster, all hosts or gateways follow. Repeating the command does no harm.
    Deploy(deploy::Deploy),
    /// Let the verdicts of a watched module take effect
    Enforce(deploy::Mode),
    /// Let a module only count what it would refuse or change, as after `deploy --watch`
    Watch(deploy::Mode),
    /// Take a module off topics, or remove it from a running host or gateway
    Remove(deploy::Remove),
    /// Replace a module of a running host or gateway without interruption
    Swap(running::Swap),
    /// Show the modules that a running host or gateway has in service
    Status(running::Status),
    /// Restore the previous module of a running host or gateway
    Rollback(running::Rollback),
    /// List the swaps of a running host or gateway with their outcomes
    History(running::History),
    /// Compile the module on stdin for the parent process
    #[command(hide = true)]
    Compile,
}

impl Module {
    pub(super) fn run(
        self,
        serve: &ServeOptions,
        budgets: Budgets,
        broker: Broker<'_>,
        output: Output,
    ) -> anyhow::Result<()> {
        match self {
            Self::Inspect(inspect) => inspect.run(budgets, output),
            Self::New(new) => new.run(output),
            Self::Build(build) => build.run(budgets, output),
            Self::Wrap(wrap) => wrap.run(budgets, output),
            Self::Export(export) => export.run(output),
            Self::Test(test) => test.run(budgets, broker, output),
            Self::Bench(bench) => bench.run(budgets, broker, output),
            Self::Deploy(deploy) => deploy.run(serve, output),
            Self::Enforce(mode) => mode.run(false, serve, output),
            Self::Watch(mode) => mode.run(true, serve, output),
            Self::Remove(remove) => remove.run(serve, output),
            Self::Swap(swap) => swap.run(serve, output),
            Self::Status(status) => status.run(serve, output),
            Self::Rollback(rollback) => rollback.run(serve, output),
            Self::History(history) => history.run(serve, output),
            Self::Compile => Ok(Compiler::answer(&mut io::stdin().lock(), &mut terminal::results())?),
        }
    }
}

/// Reads the bytes of a module from a file, from this program or from stdin.
fn read(file: &Path) -> Result<Cow<'static, [u8]>, Usage> {
    let read = if is_stdin(file) {
        read_stdin(MAX_MODULE_LEN).map(Cow::Owned)
    } else {
        verbatim_modules::read(file)
    };
    read.map_err(|error| Usage(format!("cannot read the module, file=`{}`: {error}", file.display())))
}

fn is_stdin(file: &Path) -> bool {
    file == Path::new("-") && !file.exists()
}

/// Reads stdin, which is the only way into a container without a shell.
fn read_stdin(bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    io::stdin().lock().take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
    match bytes.len() {
        0 => {
            Err(io::Error::other("stdin is empty; `kubectl exec` and `docker exec` pass it on only with -i"))
        }
        length if length > bytes_max => Err(io::Error::other(format!("it has more than {bytes_max} bytes"))),
        _ => Ok(bytes),
    }
}

/// Compiles and checks a module that was read from this file.
fn load(file: &Path, bytes: &[u8], budgets: Budgets) -> anyhow::Result<Loaded> {
    load_with(file, bytes, &budgets.config(None)?)
}

fn load_with(file: &Path, bytes: &[u8], config: &ModulesConfig) -> anyhow::Result<Loaded> {
    let cache = cache().filter(|_| bytes.len() >= CACHED_LEN_MIN);
    let engine = config.engine(cache.as_deref()).or_else(|_| config.engine(None))?;
    Loaded::load(&engine, bytes).with_context(|| format!("cannot use the module, file=`{}`", file.display()))
}

/// Returns the folder for compiled modules in the user's cache.
pub(super) fn cache() -> Option<PathBuf> {
    let folder = |name| env::var_os(name).map(PathBuf::from).filter(|folder| folder.is_absolute());
    Some(folder("XDG_CACHE_HOME").or_else(|| Some(folder("HOME")?.join(".cache")))?.join("verbatim/compiled"))
}

/// Returns the name, version and digest of a module.
fn title(inspection: &Inspection) -> String {
    let Inspection { description, digest, .. } = inspection;
    format!("module {} {} sha256:{}", description.name, description.version, digest)
}
