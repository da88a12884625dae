//! Tools of other projects. They are searched for in `target/tools/bin`, where `make tools` installs them, then in
//! the PATH.
//!
//! A test without its tool prints SKIPPED with the reason, or NOT RUN if only a part needs the tool. With
//! `VERBATIM_REQUIRE_TOOLS=1`, which make sets, it fails. Search for tools in the test's own thread, which has its name.

use crate::java;
use crate::run::{Output, run};
use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::process::Command;

thread_local! {
    /// The part of the test for which tools are being searched.
    static PART: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// An installed program.
#[derive(Debug, Clone)]
pub struct Tool {
    program: PathBuf,
    script: Option<PathBuf>,
    /// The main class of a Java program that a running process can execute.
    class: Option<String>,
}

impl Tool {
    /// Returns the path of the program, for tests that start it themselves.
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// Returns the script that the program runs, if there is one, for tests that start it themselves.
    pub fn script(&self) -> Option<&Path> {
        self.script.as_deref()
    }

    /// Runs the tool with arguments and input.
    ///
    /// # Errors
    /// Fails if the tool cannot be started or does not end in time. The exit status is part of the output.
    pub fn output(&self, arguments: &[&str], input: &[u8]) -> anyhow::Result<Output> {
        match &self.class {
            Some(class) => java::run(class, arguments, input),
            None => run(Command::new(&self.program).args(&self.script).args(arguments), input),
        }
    }

    /// Runs the tool with arguments and returns its standard output.
    ///
    /// # Errors
    /// Fails if the tool fails.
    pub fn succeed(&self, arguments: &[&str]) -> anyhow::Result<String> {
        self.output(arguments, b"")?.success()
    }

    /// Runs the tool with arguments and input, and returns its standard output.
    ///
    /// # Errors
    /// Fails if the tool fails.
    pub fn succeed_with(&self, arguments: &[&str], input: &[u8]) -> anyhow::Result<String> {
        self.output(arguments, input)?.success()
    }

    /// Runs the tool and parses each line of its standard output as JSON.
    ///
    /// # Errors
    /// Fails if the tool fails or prints anything else.
    pub fn json_lines(&self, arguments: &[&str]) -> anyhow::Result<Vec<serde_json::Value>> {
        let text = self.succeed(arguments)?;
        text.lines()
            .map(|line| serde_json::from_str(line).map_err(|error| anyhow::anyhow!("{error} in {line:?}")))
            .collect()
    }
}

/// Finds a tool by name. If the tool is missing, announces that the test is skipped and returns `None`.
///
/// # Errors
/// Fails if the tool is missing and tools are required.
pub fn find(name: &str) -> anyhow::Result<Option<Tool>> {
    let own = crate::workspace().join("target/tools/bin").join(name);
    if own.is_file() {
        return Ok(Some(Tool { program: own, script: None, class: java::class_of(name) }));
    }
    let folders = std::env::var_os("PATH").unwrap_or_default();
    let program = std::env::split_paths(&folders).map(|folder| folder.join(name)).find(|path| path.is_file());
    found(name, program.map(|program| Tool { program, script: None, class: None }))
}

/// Finds one of Kafka's tools by its class in the package `org.apache.kafka.tools`, also if it has no command.
///
/// # Errors
/// Fails if Kafka is missing and tools are required.
pub fn of_kafka(class: &str) -> anyhow::Result<Option<Tool>> {
    let class = Some(format!("org.apache.kafka.tools.{class}"));
    Ok(find("java-runner")?.map(|runner| Tool { class, ..runner }))
}

/// Finds a script in `tests/tools/python`, which is run with the Python installation that has the Kafka clients.
///
/// # Errors
/// Fails if this installation is missing and tools are required.
pub fn python(script: &str) -> anyhow::Result<Option<Tool>> {
    let program = crate::workspace().join("target/tools/python/bin/python");
    let script = crate::workspace().join("tests/tools/python").join(script);
    found("python", program.is_file().then_some(Tool { program, script: Some(script), class: None }))
}

/// Returns true if a path exists in `target/tools`, for suites that are run by a script. Otherwise, the test is
/// skipped.
///
/// # Errors
/// Fails if the path is missing and tools are required.
pub fn fetched(path: &str) -> anyhow::Result<bool> {
    let program = crate::workspace().join("target/tools").join(path);
    Ok(found(path, program.exists().then_some(Tool { program, script: None, class: None }))?.is_some())
}

/// Runs a part of a test, or its search for tools. A missing tool is announced as an omission of this part only.
pub fn for_part<T>(part: &str, run: impl FnOnce() -> T) -> T {
    let outer = PART.replace(Some(part.to_owned()));
    let result = run();
    PART.set(outer);
    result
}

/// Returns the installed client families with their programs. The test is skipped if there is none.
///
/// # Errors
/// Fails if a program is missing and tools are required.
pub fn families(
    all: &[&'static str],
    find: impl Fn(&str) -> anyhow::Result<Option<Tool>>,
) -> anyhow::Result<Vec<(&'static str, Tool)>> {
    let mut installed = Vec::new();
    for family in all {
        let program = for_part(&format!("the steps with {family}"), || find(family))?;
        installed.extend(program.map(|program| (*family, program)));
    }
    if let (None, Some(first)) = (installed.first(), all.first()) {
        // Outside a part, the search announces that the test is skipped.
        find(first)?;
    }
    Ok(installed)
}

fn found(name: &str, tool: Option<Tool>) -> anyhow::Result<Option<Tool>> {
    if tool.is_some() {
        return Ok(tool);
    }
    let missing = format!("{name} is neither in target/tools nor on the PATH; run `make tools`");
    anyhow::ensure!(std::env::var_os("VERBATIM_REQUIRE_TOOLS").is_none(), "{missing}");
    PART.with_borrow(|part| match part {
        Some(part) => crate::not_run(&format!("{part}, because {missing}")),
        None => crate::skipped(&missing),
    });
    Ok(None)
}

#[cfg(test)]
mod tests {
    use crate::run::{Output, run};
    use std::process::Command;

    const MISSING_TOOL_TEST: &str = "tools::tests::manual_needs_a_missing_tool";

    #[test]
    #[ignore = "manual: executed by the test below in a separate process"]
    fn manual_needs_a_missing_tool() -> anyhow::Result<()> {
        let find = |family: &str| super::find(if family == "shell" { "sh" } else { "verbatim-no-client" });
        assert_eq!(super::families(&["shell", "one"], find)?.len(), 1);
        assert!(super::families(&["two"], find)?.is_empty());
        assert!(super::find("verbatim-no-such-tool")?.is_none());
        Ok(())
    }

    #[test]
    fn a_test_without_its_tool_is_reported_as_skipped_or_fails_if_tools_are_required() -> anyhow::Result<()> {
        let skipped = test_run(None)?;
        assert!(skipped.status.success(), "{skipped}");
        let missing = "is neither in target/tools nor on the PATH; run `make tools`";
        let lines = [
            format!("NOT RUN {MISSING_TOOL_TEST}: the steps with one, because verbatim-no-client {missing}"),
            format!("NOT RUN {MISSING_TOOL_TEST}: the steps with two, because verbatim-no-client {missing}"),
            format!("SKIPPED {MISSING_TOOL_TEST}: verbatim-no-client {missing}"),
            format!("SKIPPED {MISSING_TOOL_TEST}: verbatim-no-such-tool {missing}"),
        ];
        assert_eq!(skipped.stderr.lines().collect::<Vec<_>>(), lines);
        let failed = test_run(Some("1"))?;
        assert!(!failed.status.success() && failed.to_string().contains("verbatim-no-client"), "{failed}");
        Ok(())
    }

    /// Runs the ignored test like `cargo test`, which captures the output of tests.
    fn test_run(require_tools: Option<&str>) -> anyhow::Result<Output> {
        let mut test = Command::new(std::env::current_exe()?);
        test.args(["--ignored", "--exact", MISSING_TOOL_TEST]).env_remove("VERBATIM_REQUIRE_TOOLS");
        if let Some(value) = require_tools {
            test.env("VERBATIM_REQUIRE_TOOLS", value);
        }
        run(&mut test, b"")
    }
}
