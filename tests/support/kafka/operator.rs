//! The program that changes and inspects a cluster with Kafka's own clients. Its commands are documented in
//! `tests/tools/operator/Operator.java`.

use crate::java::{Dialogue, Pool};
use crate::{programs, run, tools, workspace};
use anyhow::{Context, anyhow};
use std::process::Command;
use std::sync::OnceLock;

static IDLE: Pool = Pool::new();

/// The running program, which closes its connections at once when it is dropped.
#[derive(Debug)]
pub struct Operator(Option<Dialogue>);

impl Operator {
    /// Starts the program for a cluster or a host.
    ///
    /// # Errors
    /// Fails if Kafka is missing, or if the program cannot be compiled without warnings.
    pub fn start(bootstrap: &str) -> anyhow::Result<Self> {
        static CLASS_PATH: OnceLock<Result<String, String>> = OnceLock::new();
        let class_path = CLASS_PATH.get_or_init(|| compile().map_err(|error| format!("{error:#}")));
        let class_path = class_path.as_ref().map_err(|error| anyhow!("{error}"))?;
        let mut command = Command::new("java");
        command.args([
            "-Xmx256m",
            "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1",
            "-Xlog:disable",
            &format!("-XX:SharedArchiveFile={}", workspace().join("target/tools/kafka/tool.jsa").display()),
            "-cp",
            class_path,
            "Operator",
        ]);
        let mut operator = Self(Some(IDLE.take_or(|| Ok(command))?));
        operator.run(&format!("connect {bootstrap}"))?;
        Ok(operator)
    }

    /// Runs commands in order, one for each line, and returns the result of the last one.
    ///
    /// # Errors
    /// Returns the error of the first command that fails or takes too long.
    pub fn run(&mut self, commands: &str) -> anyhow::Result<String> {
        let mut lines = commands.lines().map(str::trim).filter(|line| !line.is_empty());
        lines.try_fold(String::new(), |_, line| {
            let response = self.0.as_mut().context("no process")?.ask(line)?;
            response.strip_prefix("done ").map(str::to_owned).context(response)
        })
    }

    /// Does the same as [`Operator::run`] for a result that is a number.
    ///
    /// # Errors
    /// As [`Operator::run`].
    pub fn number(&mut self, commands: &str) -> anyhow::Result<i64> {
        Ok(self.run(commands)?.parse()?)
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        _ = self.0.take().map(|process| IDLE.put_after("close", process));
    }
}

/// Compiles the program with all of javac's checks, and returns its class path.
fn compile() -> anyhow::Result<String> {
    tools::find("kafka-server")?.context("Kafka is not installed")?;
    let classes = programs::profile_folder()?.join("operator");
    let libraries = workspace().join("target/tools/kafka/libs/*");
    let mut javac = Command::new("javac");
    // The libraries have faults of their own in their paths and annotations.
    javac
        .args(["-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC"])
        .args(["-Xlint:all,-path,-classfile", "-Werror", "-proc:none", "-d"])
        .arg(&classes)
        .arg("-cp")
        .arg(&libraries);
    run::run(javac.arg(workspace().join("tests/tools/operator/Operator.java")), b"")?.success()?;
    // The archive of classes applies only if the libraries come first.
    Ok(format!("{}:{}", libraries.display(), classes.display()))
}
