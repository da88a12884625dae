//! House rules: the files at the top level, the dependencies between crates and modules, the length of files
//! and functions, forbidden words, and the wording of texts.

mod fields;
mod links;
mod modules;
mod statements;
mod targets;
mod wording;

use anyhow::{Context, ensure};
use std::fs;
use std::path::{Path, PathBuf};

/// All top-level files and folders except dotfiles.
const TOP_LEVEL: &[&str] = &[
    "CHANGELOG.md",
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "Makefile",
    "README.md",
    "book.toml",
    "deny.toml",
    "docs",
    "guest",
    "host",
    "packages",
    "tests",
    "wit",
];

const FILE_LINES_MAX: usize = 500;
const FUNCTION_LINES_MAX: usize = 100;

/// The workspace crates that the library of each crate may depend on, as shown in docs/design/architecture.md.
const KNOWS: &[(&str, &str)] = &[
    ("guest", "kit"),
    ("guest/artifact", ""),
    ("guest/batch", ""),
    ("guest/contract", "batch"),
    ("guest/kit", "batch contract policy"),
    ("guest/paths", ""),
    ("guest/policy", "batch contract"),
    ("guest/redact", "kit"),
    (
        "host",
        "admin batch broker cli client compression engine harness log mirror modules monitor net protocol wire",
    ),
    ("host/admin", "batch broker client compression mirror net protocol switch"),
    ("host/broker", "batch compression contract engine log metadata monitor net protocol topics"),
    ("host/cli", "admin batch broker client engine gateway harness log mirror modules monitor net protocol"),
    ("host/client", "batch compression contract net protocol"),
    ("host/compression", "batch"),
    ("host/core-demo", "artifact batch engine harness"),
    ("host/engine", "batch compression contract policy"),
    ("host/gateway", "batch client engine modules monitor net protocol switch topics"),
    ("host/harness", "batch compression engine policy"),
    ("host/log", "batch contract"),
    ("host/metadata", "batch net protocol"),
    ("host/mirror", "batch client compression monitor net protocol"),
    (
        "host/modules",
        "artifact batch broker client compression engine harness log mirror monitor net policy protocol topics",
    ),
    ("host/monitor", "net"),
    ("host/net", "protocol"),
    ("host/protocol", "contract"),
    ("host/switch", "batch client mirror net protocol"),
    ("host/topics", "batch engine net protocol"),
    ("host/wire", "client net protocol"),
];

/// External crates that only certain crates may use.
const AT_HOME: &[(&str, &str)] = &[
    ("wasmparser", "host/cli host/modules"),
    ("wasmtime", "host/engine"),
    ("wit-bindgen", "guest/kit"),
    ("wit-component", "guest/artifact host/cli host/modules"),
    ("wit-parser", "host/cli host/modules"),
    ("kafka-protocol", "host/broker host/net host/protocol"),
    ("clap", "host/cli"),
    ("hyper", "host/monitor host/net"),
    (
        "tokio",
        "host/admin host/broker host/cli host/client host/gateway host/metadata host/mirror host/modules host/monitor host/net host/protocol host/switch tests tests/fakes tests/migration-simulation",
    ),
    ("zstd", "host/compression tests"),
];

#[test]
fn the_top_level_contains_only_the_expected_files() -> anyhow::Result<()> {
    let mut names: Vec<String> = fs::read_dir(verbatim_tests::workspace())?
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect::<Result<_, std::io::Error>>()?;
    names.retain(|name| !name.starts_with('.') && name != "target");
    names.sort();
    assert_eq!(names, TOP_LEVEL);
    Ok(())
}

#[test]
fn dependencies_point_in_one_direction() -> anyhow::Result<()> {
    let mut found = Vec::new();
    for_each_file(&["toml"], |path, text| {
        let folder = path.strip_prefix(verbatim_tests::workspace())?.parent().unwrap_or(Path::new(""));
        let folder = folder.display().to_string();
        if !path.ends_with("Cargo.toml") || folder.is_empty() {
            return Ok(());
        }
        let used = dependencies(text);
        for (name, users) in AT_HOME {
            let at_home = !used.contains(name) || users.split(' ').any(|user| user == folder);
            ensure!(at_home, "{folder} uses {name}, which belongs to {users}");
        }
        let Some((_, known)) = KNOWS.iter().find(|(crate_folder, _)| *crate_folder == folder) else {
            return Ok(());
        };
        let ours: Vec<&str> = used.into_iter().filter_map(|name| name.strip_prefix("verbatim-")).collect();
        ensure!(ours.join(" ") == *known, "{folder} depends on {ours:?}, expected {known:?}");
        found.push(folder);
        Ok(())
    })?;
    found.sort();
    assert_eq!(found, KNOWS.iter().map(|(folder, _)| *folder).collect::<Vec<_>>());
    Ok(())
}

#[test]
fn functions_are_short() -> anyhow::Result<()> {
    let mut functions = 0;
    for_each_file(&["rs"], |path, text| {
        let lines: Vec<&str> = text.lines().collect();
        for (first, _) in lines.iter().enumerate().filter(|(_, line)| is_function(line.trim_start())) {
            let at = first.saturating_add(1);
            let rest = lines.get(first..).unwrap_or_default();
            let len = function_len(rest).with_context(|| format!("{}:{at}: no end", path.display()))?;
            let short = len <= FUNCTION_LINES_MAX;
            ensure!(short, "{}:{at}: {len} lines, at most {FUNCTION_LINES_MAX}", path.display());
            functions += 1;
        }
        Ok(())
    })?;
    ensure!(functions > 1_000, "only {functions} functions were seen");
    Ok(())
}

#[test]
fn rust_files_are_short() -> anyhow::Result<()> {
    for_each_file(&["rs"], |path, text| {
        let lines = text.lines().count();
        ensure!(lines <= FILE_LINES_MAX, "{}: {lines} lines, at most {FILE_LINES_MAX}", path.display());
        Ok(())
    })
}

#[test]
fn nothing_is_left_to_do_and_no_lint_is_off_without_a_reason() -> anyhow::Result<()> {
    // The words are split, so that this file does not contain them.
    let forbidden = [concat!("TO", "DO"), concat!("FIX", "ME"), concat!("X", "XX"), concat!("#[al", "low(")];
    no_file_says(&["rs", "wit", "sh", "py", "java", "md"], &forbidden)
}

#[test]
fn no_file_refers_to_the_development_machine() -> anyhow::Result<()> {
    let forbidden =
        [concat!("/ho", "me/"), concat!("/ro", "ot/"), concat!("/tm", "p/"), concat!("/wo", "rk/")];
    no_file_says(&["rs", "wit", "sh", "py", "java", "md", "toml", "xml", "txt", "properties"], &forbidden)
}

/// Text from other systems must not control the terminal, so a single file writes to it.
#[test]
fn one_file_alone_writes_to_the_terminal() -> anyhow::Result<()> {
    let ways = ["print!(", "println!(", "stdout()", "stderr()", "console::"];
    let program = Path::new("host/cli/src");
    let way = Path::new("host/cli/src/terminal.rs");
    let mut seen = 0;
    for_each_file(&["rs"], |path, text| {
        let path = path.strip_prefix(verbatim_tests::workspace())?;
        if !path.starts_with(program) {
            return Ok(());
        }
        let code = (1..).zip(text.lines()).filter(|(_, line)| !line.trim_start().starts_with("//"));
        for (number, line) in code {
            let found = ways.iter().find(|word| line.contains(**word));
            ensure!(
                found.is_none() || path == way,
                "{}:{number}: only {way:?} may use {found:?}",
                path.display()
            );
            seen += usize::from(found.is_some());
        }
        Ok(())
    })?;
    ensure!(seen > 0, "{way:?} does not write to the terminal");
    Ok(())
}

#[test]
fn every_item_of_the_contract_is_documented() -> anyhow::Result<()> {
    let mut items = 0;
    for_each_file(&["wit"], |path, text| {
        let mut before = "";
        // Version attributes are placed between an item and its documentation.
        let lines = (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.starts_with('@'));
        for (number, line) in lines {
            let word = line.split([' ', ';']).next().unwrap_or_default();
            let is_item = !matches!(word, "" | "}" | "///" | "//" | "package" | "use" | "import" | "export");
            ensure!(
                !is_item || before.starts_with("///"),
                "{}:{number}: missing documentation of {line}",
                path.display()
            );
            items += usize::from(is_item);
            before = line;
        }
        Ok(())
    })?;
    ensure!(items > 100, "only {items} items were seen");
    Ok(())
}

#[test]
fn every_suite_and_benchmark_is_documented() -> anyhow::Result<()> {
    let tests = verbatim_tests::workspace().join("tests");
    let readme = fs::read_to_string(tests.join("README.md"))?;
    let main = fs::read_to_string(tests.join("suites/main.rs"))?;
    let row = |line: &'_ str| Some(line.strip_prefix("| `")?.split_once("` | ")?.0.to_owned());
    let is_suite = |name: &String| name.chars().all(|letter| letter.is_ascii_lowercase() || letter == '_');
    let mut rows: Vec<String> = readme.lines().filter_map(row).filter(is_suite).collect();
    rows.sort();
    let suites = main.lines().filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';'));
    assert_eq!(rows, suites.collect::<Vec<_>>());
    for bench in fs::read_dir(tests.join("benches"))? {
        let word = format!("`benches/{}`", bench?.file_name().to_string_lossy());
        ensure!(readme.contains(&word), "tests/README.md does not describe {word}");
    }
    Ok(())
}

fn no_file_says(extensions: &[&str], forbidden: &[&str]) -> anyhow::Result<()> {
    for_each_file(extensions, |path, text| {
        for (number, line) in (1..).zip(text.lines()) {
            let found = forbidden.iter().find(|word| line.contains(**word));
            ensure!(found.is_none(), "{}:{number}: {found:?}", path.display());
        }
        Ok(())
    })
}

/// Returns the sorted dependencies of a manifest's library and build script, without those of its tests.
fn dependencies(manifest: &str) -> Vec<&str> {
    let mut names = Vec::new();
    let mut within = false;
    for line in manifest.lines() {
        if let Some(section) = line.strip_prefix('[') {
            within = section.trim_end_matches(']').rsplit('.').next() == Some("dependencies")
                || section == "build-dependencies]";
        } else if within && !line.starts_with('#') {
            names.extend(line.split(['.', ' ', '=']).next().filter(|name| !name.is_empty()));
        }
    }
    names.sort_unstable();
    names
}

/// Returns true for a line of code that begins a function.
fn is_function(code: &str) -> bool {
    let private = code.strip_prefix("pub").unwrap_or(code);
    let private =
        private.strip_prefix('(').and_then(|scope| scope.split_once(')')).map_or(private, |(_, rest)| rest);
    let name = private.split(['(', '<']).next().unwrap_or_default();
    let before = name.trim_start().rsplit_once(' ').map(|(before, _)| before);
    before
        .is_some_and(|words| words.split(' ').all(|word| ["const", "async", "unsafe", "fn"].contains(&word)))
        && before.is_some_and(|words| words.ends_with("fn"))
}

/// Returns the number of lines of a function that begins with the first line.
fn function_len(lines: &[&str]) -> Option<usize> {
    let first = lines.first()?;
    if first.ends_with([';', '}']) {
        return Some(1);
    }
    // rustfmt aligns the closing brace, or the closing parenthesis of a declaration, with the beginning of the
    // function.
    let indent = first.len().saturating_sub(first.trim_start().len());
    let body = " ".repeat(indent) + "}";
    let declaration = " ".repeat(indent) + ")";
    let ends = |line: &&str| **line == body || line.starts_with(&declaration) && line.ends_with(';');
    lines.iter().position(ends).map(|last| last.saturating_add(1))
}

fn for_each_file(
    extensions: &[&str],
    mut check: impl FnMut(&Path, &str) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut folders = vec![verbatim_tests::workspace()];
    let mut seen = 0;
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder)? {
            let path: PathBuf = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let is_built = name == "target" && !path.with_extension("rs").exists();
            if path.is_dir() && !is_built && ![".git", "generated", "programs"].contains(&&*name) {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extensions.iter().any(|one| extension == *one))
            {
                let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
                check(&path, &text)?;
                seen += 1;
            }
        }
    }
    ensure!(seen > 0, "no files were checked");
    Ok(())
}
