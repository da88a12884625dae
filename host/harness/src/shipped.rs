//! The suites included in this library.

use crate::contract::{DEFAULT_SEED, contract};
use crate::report::Report;
use crate::run::run_on;
use crate::subject::Subject;
use crate::suite::{LoadError, Suite};

/// Names and contents of the files in `tests/conformance`.
macro_rules! conformance {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../../../tests/conformance/", $name)))),*]
    };
}

const FILES: &[(&str, &str)] = conformance![
    "epochs.toml",
    "framing.toml",
    "header.toml",
    "offsets.toml",
    "order-exact.toml",
    "order-normal.toml",
    "producers.toml",
    "records.toml",
    "replicas.toml",
    "retention.toml",
    "rewinds.toml",
    "tag.toml",
    "vectors.toml",
];

/// The rules about leader epochs: the epoch before a writer's batches (R22), the order and start offsets of
/// epochs (R27 to R30), requests for a replaced leader (R28a), truncations (R31), and joining the in-sync set
/// (R41b).
const KIP_320: &[&str] = &["R22", "R27", "R28", "R28a", "R29", "R30", "R31", "R41b"];

/// A suite included in this library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shipped {
    /// The requirements for every policy: it describes itself, settles each batch once, refuses requests
    /// properly, neither traps nor misses its deadline on hostile input, and gives the same answer when asked
    /// again.
    Contract,
    /// All scenarios in `tests/conformance`: Apache Kafka's rules for normal topics, and the rules for exact
    /// ones.
    Kafka,
    /// The scenarios about leader epochs (R22, R27 to R31, R41b).
    Kip320,
}

impl Shipped {
    /// All three suites.
    pub const ALL: [Self; 3] = [Self::Contract, Self::Kafka, Self::Kip320];

    /// Returns the name: `contract`, `kafka` or `kip-320`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Contract => "contract",
            Self::Kafka => "kafka",
            Self::Kip320 => "kip-320",
        }
    }

    /// Returns the suite's scenarios. *contract* has none, because it is implemented in Rust:
    /// [`contract`](crate::contract()).
    ///
    /// # Errors
    /// Never fails in a released version, because the included files are valid.
    pub fn scenarios(self) -> Result<Option<Suite>, LoadError> {
        Ok(match self {
            Self::Contract => None,
            Self::Kafka => Some(Suite::parse(self.name(), FILES)?),
            Self::Kip320 => Some(Suite::parse(self.name(), FILES)?.showing(KIP_320)),
        })
    }

    /// Runs the suite. If the module does not start or the suite cannot be loaded, the report contains a
    /// failed test named `load`.
    #[must_use]
    pub fn run(self, subject: &Subject) -> Report {
        match self.scenarios() {
            Ok(Some(suite)) => run_on(&suite, subject),
            Ok(None) => contract(subject, DEFAULT_SEED),
            Err(error) => Report::not_loaded(&error),
        }
    }
}

/// Checks in a test that a module or a policy passes the given suites.
///
/// ```no_run
/// use verbatim_harness::{Shipped, Subject, assert_passes};
///
/// let module = Subject::component(&std::fs::read("my-module.wasm")?)?;
/// assert_passes(&module, &[Shipped::Contract, Shipped::Kip320]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// A policy that is compiled into the test needs no file:
///
/// ```
/// use verbatim_harness::{Shipped, Subject, assert_passes};
/// use verbatim_policy::ExactMirroring;
///
/// assert_passes(&Subject::native(ExactMirroring), &Shipped::ALL);
/// ```
///
/// # Panics
/// Panics with the report if a test fails.
pub fn assert_passes(subject: &Subject, suites: &[Shipped]) {
    let mut report = Report::default();
    suites.iter().for_each(|suite| report.extend(suite.run(subject)));
    assert!(report.is_success(), "{report}");
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    #[test]
    fn all_files_of_the_folder_are_embedded() {
        let folder: PathBuf =
            [env!("CARGO_MANIFEST_DIR"), "..", "..", "tests", "conformance"].iter().collect();
        let entries = std::fs::read_dir(&folder).into_iter().flatten().flatten();
        let mut there: Vec<_> =
            entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
        there.retain(|name| name.ends_with(".toml"));
        there.sort();
        assert_eq!(FILES.iter().map(|(name, _)| *name).collect::<Vec<_>>(), there);
        for (name, text) in FILES {
            assert_eq!(std::fs::read_to_string(folder.join(name)).ok().as_deref(), Some(*text), "{name}");
        }
    }

    #[test]
    fn each_suite_contains_its_rules() {
        let names = |suite: Shipped| {
            let suite = suite.scenarios().ok().flatten();
            suite.map(|suite| suite.scenarios().iter().map(|one| one.name().to_owned()).collect::<Vec<_>>())
        };
        let kafka = names(Shipped::Kafka).unwrap_or_default();
        let kip_320 = names(Shipped::Kip320).unwrap_or_default();
        assert_eq!(names(Shipped::Contract), None);
        let whole = FILES.iter().map(|(_, text)| text.matches("[[scenario]]").count()).sum::<usize>();
        assert_eq!(kafka.len(), whole);
        assert!(kip_320.len() > 40 && kip_320.len() < whole / 2, "{}", kip_320.len());
        assert!(kip_320.iter().all(|name| kafka.contains(name)));
    }
}
