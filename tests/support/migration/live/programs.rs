//! Compiles the programs that `tests/tools/live/README.md` describes.

use crate::{programs, run, tools, workspace};
use anyhow::{Context as _, anyhow};
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

/// A client library.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// Kafka's own clients, and Kafka Streams.
    Java,
    /// librdkafka, through Python.
    Librdkafka,
    /// franz-go.
    FranzGo,
}

impl Family {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Java, Self::Librdkafka, Self::FranzGo];

    pub(super) fn command(self) -> anyhow::Result<Command> {
        match self {
            Self::Java => java("Live"),
            Self::Librdkafka => {
                let python = tools::python("live.py")?.context("no Python")?;
                let mut command = Command::new(python.program());
                command.args(python.script());
                Ok(command)
            }
            Self::FranzGo => Ok(Command::new(compiled()?.join("go-live"))),
        }
    }
}

/// Returns the command that runs a class of `tests/tools/live`.
pub fn java(class: &str) -> anyhow::Result<Command> {
    let mut command = Command::new("java");
    command.args(["-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xlog:disable"]);
    command.args(
        ["showDateTime=true", "dateTimeFormat=HH:mm:ss.SSS"]
            .map(|option| format!("-Dorg.slf4j.simpleLogger.{option}")),
    );
    command.args(["-cp", &format!("{}:{}", libraries().display(), compiled()?.display()), class]);
    Ok(command)
}

fn compiled() -> anyhow::Result<&'static PathBuf> {
    static COMPILED: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let folder = COMPILED.get_or_init(|| compile().map_err(|error| format!("{error:#}")));
    folder.as_ref().map_err(|error| anyhow!("{error}"))
}

pub(super) fn are_installed() -> anyhow::Result<bool> {
    for tool in ["kafka-server", "streams-count", "go-client", "go", "kcat"] {
        if tools::find(tool)?.is_none() {
            return Ok(false);
        }
    }
    Ok(tools::python("live.py")?.is_some())
}

fn libraries() -> PathBuf {
    workspace().join("target/tools/applications/*")
}

fn compile() -> anyhow::Result<PathBuf> {
    let folder = programs::profile_folder()?.join("live");
    let sources = workspace().join("tests/tools");
    let mut javac = Command::new("javac");
    let mut go = Command::new("go");
    javac.args([
        "-J-XX:TieredStopAtLevel=1",
        "-J-XX:+UseSerialGC",
        "-Xlint:all,-path,-classfile",
        "-Werror",
        "-proc:none",
    ]);
    javac.arg("-d").arg(&folder).arg("-cp").arg(libraries()).args([
        "live/Join.java",
        "live/Live.java",
        "live/Numbers.java",
        "live/Pipeline.java",
    ]);
    go.args(["build", "-C", "go", "-buildvcs=false", "-o"]).arg(folder.join("go-live")).arg("./live");
    for mut compiler in [javac, go] {
        run::run(compiler.current_dir(&sources), b"")?.success()?;
    }
    Ok(folder)
}
