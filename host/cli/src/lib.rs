//! The command line, with one file per subcommand.
//!
//! Options are read from flags, then from environment variables (`VERBATIM_` and the flag's name), then from the file
//! given by `--config-file`; otherwise their defaults apply. Results are written to stdout, logs to stderr. Exit
//! codes: 0 for success, 1 for a failure, 2 for invalid arguments or configuration.

mod budgets;
mod client;
mod cluster;
mod control;
mod demo;
mod exposure;
mod file;
mod gateway;
mod generate;
mod health;
mod log_dump;
mod log_repair;
mod logging;
mod migrate;
mod mirror;
mod module;
mod output;
mod produce;
mod progress;
mod promote;
mod remedies;
mod replay;
mod serve;
mod signals;
mod suspension;
mod terminal;
mod text;
mod topic;
mod values;
mod verify;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use verbatim_admin::Usage;
use verbatim_admin::connect::Side;

use client::{Client, ClientProperties, FurtherNames, GlobalOptions, NamedProperties};
use file::Settings;
use output::Output;
use terminal::LogFormat;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The help heading of options that all commands accept.
const GENERAL: &str = "General options";

/// Moves Kafka topics to any cluster with the same offsets, and lets WebAssembly rules judge what producers write.
#[derive(Debug, Parser)]
#[command(name = "verbatim", version = verbatim_monitor::release::NAME.as_str())]
struct Cli {
    /// TOML file with values for options that are set neither by a flag nor by an environment variable
    #[arg(long, global = true, env = "VERBATIM_CONFIG_FILE", value_name = "FILE", help_heading = GENERAL)]
    config_file: Option<PathBuf>,
    /// Format of the logs on stderr [default: text]
    #[arg(long, global = true, env = "VERBATIM_LOG_FORMAT", value_enum, help_heading = GENERAL)]
    log_format: Option<LogFormat>,
    /// Format of the results on stdout [default: text]
    #[arg(long, global = true, env = "VERBATIM_OUTPUT", value_enum, help_heading = GENERAL)]
    output: Option<Output>,
    /// Broker that `topic`, `cluster`, `promote`, `produce`, `replay`, `gateway` and `module --topic` connect to, and the default target of other commands
    /// [default: bootstrap.servers in --command-config, or 127.0.0.1:9092]
    #[arg(long, alias = "bootstrap-servers", global = true, env = "VERBATIM_BOOTSTRAP_SERVER", value_name = "HOST:PORT,..", help_heading = GENERAL)]
    bootstrap_server: Option<String>,
    /// File with Kafka client properties for that broker and for the target of `migrate`, `mirror` and `verify`
    #[arg(long, global = true, env = "VERBATIM_COMMAND_CONFIG", value_name = "FILE", help_heading = GENERAL)]
    command_config: Option<ClientProperties>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Demonstrate the main features in about a second, without any setup
    ///
    /// The demo mirrors a topic, moves a consumer to the copy, and compares both sides. It uses temporary data and
    /// leaves no files behind.
    Demo(demo::Demo),
    /// Move topics and consumer groups to another Kafka cluster with the same offsets, or back
    ///
    /// The command checks both clusters, copies and verifies, waits for your confirmation, and cuts over. If it is
    /// interrupted, the same command continues. The exit code is 0 only if nothing is missing.
    Migrate(Box<migrate::Migrate>),
    /// Produce the records in a file of `migrate --save-stranded`
    Replay(replay::Replay),
    /// Run a host
    Serve(Box<serve::Serve>),
    /// Forward the clients of a Kafka cluster, and let rules judge what they write
    ///
    /// The cluster is that of --bootstrap-server, and --command-config has the gateway's own login. Clients connect to --listen instead
    /// of the cluster. `verbatim module deploy --gateway PORT` adds a rule.
    Gateway(Box<gateway::Gateway>),
    /// Check that a host or a gateway on this machine works
    ///
    /// The exit code is 0 if it does, and 1 otherwise. With the configuration file and environment variables of the
    /// host, the command finds it without options. In the container image, it also finds a gateway.
    Health(health::Health),
    /// Create, describe, list or delete topics
    #[command(subcommand)]
    Topic(topic::Topic),
    /// Show the state of copies in a Kafka cluster, elect leaders for them, or take a host out of the cluster
    #[command(subcommand)]
    Cluster(cluster::Cluster),
    /// Copy topics with the same offsets: into any Kafka cluster, or byte for byte into a host
    Mirror(Box<mirror::Mirror>),
    /// Compare topics of two clusters batch by batch
    ///
    /// The exit code is 0 if all topics are equal, 1 if there is a difference, and 2 if this could not be determined.
    Verify(Box<verify::Verify>),
    /// Convert copies into normal topics that any producer can write to
    Promote(promote::Promote),
    /// Write lines from stdin to an exact topic, at a chosen offset and leader epoch
    Produce(produce::Produce),
    /// Inspect or repair the folder of a partition
    #[command(subcommand)]
    Log(log_dump::Log),
    /// Create, inspect, test and measure modules, and deploy them to a running host or gateway
    #[command(subcommand)]
    Module(module::Module),
    /// Print a script that completes commands in a shell
    Completions(generate::Completions),
    /// Write the man pages of all commands to a folder
    Man(generate::Man),
}

impl Command {
    fn further_names(&self) -> FurtherNames {
        match self {
            Self::Gateway(gateway) => gateway.further_names(),
            Self::Migrate(migrate) => migrate.further_names(),
            _ => FurtherNames::default(),
        }
    }
}

/// Runs the command and returns its exit code.
pub fn run() -> ExitCode {
    reuse_large_buffers();
    let matches = values::path::expand_arguments(Cli::command()).get_matches();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let is_server = matches!(cli.command, Command::Serve(_) | Command::Gateway(_));
    let checked = cli.command.further_names().check(&matches).map_err(anyhow::Error::from);
    match checked.and_then(|()| execute(cli, is_server)) {
        Ok(code) => code,
        Err(error) => {
            let code = ExitCode::from(if error.is::<Usage>() { 2 } else { 1 });
            if is_server {
                output::print_error_unless_blocked(error)
            } else {
                output::print_error(&error)
            }
            code
        }
    }
}

fn execute(cli: Cli, is_server: bool) -> anyhow::Result<ExitCode> {
    let settings = Settings::read(cli.config_file.as_deref())?;
    let output = cli.output.or(settings.output).unwrap_or_default();
    let log_format = cli.log_format.or(settings.log_format).unwrap_or_default();
    // The logs of hosts that a command runs for itself are of little interest to its user.
    let level = match cli.command {
        Command::Demo(_) => "error",
        Command::Migrate(_) if terminal::shows_messages() => progress::WITH_WARNINGS,
        Command::Migrate(_) => progress::WITH_STEPS,
        _ => "info",
    };
    let _logging = logging::start(log_format, level, is_server)?;
    // A probe must not fail because of a login that it does not use.
    if let Command::Health(health) = &cli.command
        && let Some(code) = health.of_gateway(output)?
    {
        return Ok(code);
    }
    let further = cli.command.further_names();
    let in_file = match cli.command {
        Command::Gateway(_) => settings.gateway.further_names(),
        _ => FurtherNames::default(),
    };
    let address = further.source.or(cli.bootstrap_server);
    let address = address.or(in_file.source).or(settings.bootstrap_server);
    let files = cluster::file_options(cli.config_file.as_deref(), cli.command_config.as_ref());
    let global = |properties| NamedProperties::new("command-config", properties);
    let named = further.properties.or_else(|| global(cli.command_config));
    let named = named.or(in_file.properties).or_else(|| global(settings.command_config));
    let client = named.map(|named| Client::read(Some(&named.properties), named.option));
    let client = client.transpose()?.unwrap_or_default();
    let bootstrap = |place| client.bootstrap_or_local(place, Side::CLUSTER, address.as_deref());
    let target = GlobalOptions { client: &client, address: address.as_deref() };
    // These cannot be undone.
    if matches!(cli.command, Command::Promote(_) | Command::Topic(topic::Topic::Delete { .. })) {
        block_on(client.check_unambiguous(address.as_deref()))?;
    }
    let done = match cli.command {
        Command::Demo(demo) => demo.run(),
        Command::Verify(verify) => return verify.run(settings.verify, target, output),
        Command::Health(health) => return health.run(&settings.serve, &client.security, output),
        Command::Cluster(cluster) => {
            return cluster.run(&settings.serve, &bootstrap("cluster")?, &files, output);
        }
        Command::Completions(completions) => completions.run(Cli::command()),
        Command::Man(man) => man.run(Cli::command()),
        Command::Serve(serve) => serve.run(settings.serve, settings.budgets, &client.security, output),
        Command::Gateway(gateway) => gateway.run(settings.gateway, settings.budgets, target, output),
        Command::Mirror(mirror) => mirror.run(settings.mirror, settings.budgets, target, output),
        Command::Migrate(migrate) => migrate.run(target, output),
        Command::Replay(replay) => block_on(replay.run(&bootstrap("replay")?, output)),
        Command::Topic(topic) => block_on(topic.run(&bootstrap("topic")?, output)),
        Command::Promote(promote) => block_on(promote.run(&bootstrap("promote")?, output)),
        Command::Produce(produce) => block_on(produce.run(&bootstrap("produce")?, output)),
        Command::Log(log) => log.run(output),
        Command::Module(module) => {
            module.run(&settings.serve, settings.budgets, &|| bootstrap("module"), output)
        }
    };
    done.map(|()| ExitCode::SUCCESS)
}

/// Lets glibc reuse the memory of large frames. It returns a freed block to the kernel unless it has freed a larger one before
/// (`M_MMAP_THRESHOLD` in mallopt(3)), and getting new pages for each frame would cost as much as receiving it.
fn reuse_large_buffers() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(24 << 20)));
}

/// Runs the future of a client command to completion.
fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the runtime")?.block_on(work)
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use std::ffi::OsStr;
    use std::fs;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_that_changes_something_has_a_dry_run() {
        let reading = "health verify describe list status history dump inspect test bench compile";
        let only_own_files = "demo new build wrap export completions man";
        let exempt = [reading, only_own_files].join(" ");
        let mut commands = vec![Cli::command()];
        while let Some(command) = commands.pop() {
            commands.extend(command.get_subcommands().cloned());
            let is_exempt =
                command.has_subcommands() || exempt.split(' ').any(|name| name == command.get_name());
            let has_one = command.get_arguments().any(|argument| argument.get_long() == Some("dry-run"));
            assert!(has_one || is_exempt, "{command} lacks --dry-run");
        }
    }

    /// Each key in the configuration files of earlier versions is still the name of a flag and of a variable.
    #[test]
    fn options_keep_their_names() {
        let command = Cli::command();
        let check = |command: &clap::Command, prefix: &str, key: &str| {
            let argument = command.get_arguments().find(|argument| argument.get_long() == Some(key));
            let variable = format!("{prefix}{}", key.replace('-', "_").to_uppercase());
            assert_eq!(argument.and_then(clap::Arg::get_env), Some(OsStr::new(&variable)), "--{key}");
        };
        let mut checked = 0;
        let versions = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/kept")).unwrap();
        let folders = versions.map(|version| version.unwrap().path());
        for file in folders.flat_map(|folder| ["verbatim.toml", "member.toml"].map(|name| folder.join(name)))
        {
            let text = fs::read_to_string(file).unwrap_or_default();
            for (name, value) in toml::from_str::<toml::Table>(&text).unwrap() {
                let name = if name == "budgets" { "serve".to_owned() } else { name };
                let (Some(inner), Some(table)) = (command.find_subcommand(&name), value.as_table()) else {
                    check(&command, "VERBATIM_", &name);
                    continue;
                };
                let prefix = match name.as_str() {
                    "serve" => "VERBATIM_".to_owned(),
                    other => format!("VERBATIM_{}_", other.to_uppercase()),
                };
                // The mirrors inside a host have no flags.
                for key in table.keys().filter(|key| *key != "mirror") {
                    check(inner, &prefix, key);
                    checked += 1;
                }
            }
        }
        assert!(checked > 70, "only {checked} options were checked");
    }

    /// A new option cannot lack the forms that the others of its kind have.
    #[test]
    fn all_options_of_a_kind_accept_the_same_forms() {
        let command = values::path::expand_arguments(Cli::command());
        let home = std::env::home_dir().unwrap().join("x");
        let mut checked = 0;
        for table in ["serve", "gateway", "mirror", "verify"] {
            for argument in command.find_subcommand(table).unwrap().get_arguments() {
                let key = argument.get_long().unwrap();
                let kind = argument.get_value_names().unwrap_or_default();
                let (text, shown) = match kind.first().map_or("", |kind| kind.as_str()) {
                    "BYTES" => ("1.5MB", "1500000"),
                    "MS" => ("1h", "3600000"),
                    "FILE" | "DIR" => ("~/x", home.to_str().unwrap()),
                    _ if key == "module" => continue,
                    kind if kind.ends_with(",..")
                        || matches!(argument.get_action(), clap::ArgAction::Append) =>
                    {
                        ("a=b", "a=b")
                    }
                    _ => continue,
                };
                let matches =
                    command.clone().try_get_matches_from(["verbatim", table, &format!("--{key}={text}")]);
                let mut found = vec![format!("{:?}", Cli::from_arg_matches(&matches.unwrap()).unwrap())];
                let lists = (text == shown).then(|| format!("['{text}']"));
                for value in lists.into_iter().chain([format!("'{text}'")]) {
                    let table = if key.starts_with("module-") { "budgets" } else { table };
                    found.push(format!(
                        "{:?}",
                        toml::from_str::<Settings>(&format!("{table}.{key} = {value}")).unwrap()
                    ));
                }
                assert!(found.iter().all(|found| found.contains(shown)), "{table} --{key}: {found:?}");
                checked += 1;
            }
        }
        assert!(checked > 50, "only {checked} options were checked");
    }
}
