//! Loads scenario files and prepares them for execution.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use bytes::Bytes;
use verbatim_engine::Memory;
use verbatim_engine::contract::{EpochEntry, Request};

use crate::batch::{self, Named};
use crate::format::{ExpectSpec, File, JoinSpec, Mode, RecordCaseSpec, RequestSpec, ScenarioSpec};
use crate::record_case::RecordCase;
use crate::{files, hex, sample, state};

/// The name of a suite that was loaded from files.
const OF_FILES: &str = "scenarios";

/// A sequence of scenarios, ordered by file name and by position in the file.
#[derive(Debug)]
pub struct Suite {
    name: String,
    scenarios: Vec<Scenario>,
}

impl Suite {
    /// Creates a suite from texts. Each one has a file name, which errors mention.
    ///
    /// # Errors
    /// Fails as [`load`] does.
    pub fn parse(name: &str, files: &[(&str, &str)]) -> Result<Self, LoadError> {
        let mut scenarios = Vec::new();
        for (file, text) in files {
            let more = parse(Path::new(file), text);
            scenarios.extend(more.map_err(|problem| LoadError { file: file.into(), problem })?);
        }
        Ok(Self { name: name.to_owned(), scenarios })
    }

    /// Returns the suite's name, which is `scenarios` if it was loaded from files.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Keeps only the scenarios that cover one of these rules.
    #[must_use]
    pub fn showing(mut self, rules: &[&str]) -> Self {
        self.scenarios.retain(|scenario| scenario.rules.iter().any(|rule| rules.contains(&rule.as_str())));
        self
    }

    /// Adds the scenarios of another suite.
    pub fn extend(&mut self, other: Self) {
        self.scenarios.extend(other.scenarios);
    }

    /// Returns all scenarios.
    #[must_use]
    pub fn scenarios(&self) -> &[Scenario] {
        &self.scenarios
    }
}

/// A scenario: a log and the requests that are sent to it.
#[derive(Debug)]
pub struct Scenario {
    file: String,
    name: String,
    rules: Vec<String>,
    mode: Mode,
    pub(crate) log: Memory,
    pub(crate) requests: Vec<Prepared>,
    pub(crate) joins: Vec<JoinSpec>,
    pub(crate) record: Option<RecordCase>,
}

impl Scenario {
    /// Returns the name of the file.
    #[must_use]
    pub fn file(&self) -> &str {
        &self.file
    }

    /// Returns the name of the scenario.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the rules that the scenario covers, such as `R19`.
    #[must_use]
    pub fn rules(&self) -> &[String] {
        &self.rules
    }

    /// Returns the mode of the topic.
    #[must_use]
    pub fn mode(&self) -> Mode {
        self.mode
    }
}

/// A request that is ready to be sent.
#[derive(Debug)]
pub(crate) struct Prepared {
    pub(crate) request: Request,
    pub(crate) entries: Vec<EpochEntry>,
    pub(crate) records: Bytes,
    pub(crate) expect: ExpectSpec,
}

/// The error for an invalid scenario file.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", file.display())]
pub struct LoadError {
    file: PathBuf,
    problem: Problem,
}

#[derive(Debug)]
enum Problem {
    Read(std::io::Error),
    Syntax(Box<toml::de::Error>),
    Scenario { line: usize, name: String, text: String },
    Empty,
    NoTests,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read(error) => write!(f, "{error}"),
            Self::Syntax(error) => {
                // The error quotes a line, which may be the whole file.
                error.to_string().lines().try_for_each(|line| writeln!(f, "{line:.1000}"))
            }
            Self::Scenario { line, name, text } => write!(f, "line {line}: scenario `{name}`: {text}"),
            Self::NoTests => f.write_str("the file has neither a [[record]] nor a [[scenario]]"),
            Self::Empty => f.write_str("the folder contains no .toml file"),
        }
    }
}

/// Loads one scenario file, or all `.toml` files of a folder in the order of their names.
///
/// # Errors
/// Fails if a file cannot be read, has an unknown key, or contains an inconsistent scenario. The last two
/// errors state the line.
pub fn load(path: &Path) -> Result<Suite, LoadError> {
    let unreadable = |error| LoadError { file: path.to_owned(), problem: Problem::Read(error) };
    let mut files = vec![path.to_owned()];
    if path.is_dir() {
        let entries =
            fs::read_dir(path).and_then(Iterator::collect::<Result<Vec<_>, _>>).map_err(unreadable)?;
        files = entries.into_iter().map(|entry| entry.path()).collect();
        files.retain(|file| file.extension().is_some_and(|extension| extension == "toml"));
        files.sort();
    }
    if files.is_empty() {
        return Err(LoadError { file: path.to_owned(), problem: Problem::Empty });
    }
    let mut scenarios = Vec::new();
    for file in files {
        match load_file(&file) {
            Ok(more) => scenarios.extend(more),
            Err(problem) => return Err(LoadError { file, problem }),
        }
    }
    Ok(Suite { name: OF_FILES.to_owned(), scenarios })
}

fn load_file(path: &Path) -> Result<Vec<Scenario>, Problem> {
    parse(path, &files::read_text(path).map_err(Problem::Read)?)
}

fn parse(path: &Path, text: &str) -> Result<Vec<Scenario>, Problem> {
    let file: File = toml::from_str(text).map_err(|error| Problem::Syntax(Box::new(error)))?;
    let stem = path.file_stem().map(|stem| stem.to_string_lossy().into_owned()).unwrap_or_default();
    let scenarios = file.scenario.into_iter().map(|spec| {
        let start = spec.span().start;
        let spec = spec.into_inner();
        (start, spec.name.clone(), scenario(&stem, spec, &file.batch))
    });
    let records = file.record.iter().flat_map(|spec| {
        let start = spec.span().start;
        let spec = spec.get_ref();
        [Mode::Normal, Mode::Exact]
            .map(|mode| (start, spec.name.clone(), of_record(&stem, spec.clone(), mode)))
    });
    let mut names = HashSet::new();
    let mut all = Vec::new();
    for (start, name, prepared) in scenarios.chain(records) {
        let unique = |scenario: Scenario| match names.insert((name.clone(), scenario.mode)) {
            true => Ok(scenario),
            false => Err("an earlier scenario for this mode has the same name".to_owned()),
        };
        let line = || text.get(..start).unwrap_or_default().matches('\n').count().saturating_add(1);
        let mut scenario =
            prepared.and_then(unique).map_err(|text| Problem::Scenario { line: line(), name, text })?;
        scenario.log.config = file.config.clone().into_iter().chain(scenario.log.config).collect();
        all.push(scenario);
    }
    if all.is_empty() { Err(Problem::NoTests) } else { Ok(all) }
}

fn scenario(file: &str, spec: ScenarioSpec, named: &Named) -> Result<Scenario, String> {
    if spec.rules.is_empty() || (spec.request.is_empty() && spec.join.is_empty()) {
        return Err("a scenario needs at least one rule and at least one request or join".into());
    }
    let mut log = state::log(spec.mode, &spec.policy, &spec.log, named)?;
    log.config = spec.config;
    let prepare = |(index, spec)| prepared(spec, named).map_err(|text| format!("request {index}: {text}"));
    Ok(Scenario {
        file: file.to_owned(),
        name: spec.name,
        rules: spec.rules,
        mode: spec.mode,
        log,
        requests: spec.request.into_iter().enumerate().map(prepare).collect::<Result<_, _>>()?,
        joins: spec.join,
        record: None,
    })
}

/// Returns the scenario of a single record on a topic of this mode.
fn of_record(file: &str, spec: RecordCaseSpec, mode: Mode) -> Result<Scenario, String> {
    Ok(Scenario {
        file: file.to_owned(),
        name: spec.name.clone(),
        rules: Vec::new(),
        mode,
        log: sample::topic(mode, spec.config.clone())?,
        requests: Vec::new(),
        joins: Vec::new(),
        record: Some(RecordCase::new(spec)?),
    })
}

fn prepared(spec: RequestSpec, named: &Named) -> Result<Prepared, String> {
    let expect = &spec.expect;
    let accepts = !expect.placed.is_empty() || !expect.duplicates.is_empty();
    let blames = expect.code.is_some() || expect.batch.is_some() || expect.expected.is_some();
    match &expect.refused {
        Some(_) if accepts => return Err("a refused request can have neither placed nor duplicates".into()),
        Some(_) if expect.code.is_none() => return Err("a refused request needs a code".into()),
        None if blames || !expect.text.is_empty() => {
            return Err("code, batch, expected and text belong to a refused request".into());
        }
        _ => {}
    }
    let mut records = Vec::new();
    for batch in &spec.batches {
        records.extend(batch::build(batch, named)?.concat());
    }
    records.extend(hex::decode(spec.tail.as_deref().unwrap_or_default())?);
    let (request, entries) = state::request(&spec)?;
    Ok(Prepared { request, entries, records: Bytes::from(records), expect: spec.expect })
}
