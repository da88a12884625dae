//! Machine code that tests share. Compiling the default module is most of the cost of a host's start, and tests start hundreds.
//! Compiling a schema rule takes many seconds.

use std::ffi::OsString;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;

use anyhow::Context as _;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use crate::{programs, run};

const IN_DATA: &str = "modules/compiled";
const IN_CACHE: &str = "verbatim/compiled";

/// The name and the content of a file. A process with other settings ignores it.
type Code = (OsString, Vec<u8>);

static DEFAULT: OnceLock<Code> = OnceLock::new();

/// A bundled rule that is compiled once for all tests.
#[derive(Debug)]
pub struct Rule {
    file: &'static str,
    code: OnceLock<Result<Code, String>>,
}

/// The rule `bundled:json-schema`.
pub static JSON_SCHEMA: Rule = Rule { file: "bundled:json-schema", code: OnceLock::new() };
/// The rule `bundled:schema-registry`.
pub static SCHEMA_REGISTRY: Rule = Rule { file: "bundled:schema-registry", code: OnceLock::new() };

impl Rule {
    /// Puts its code into the data folder of a host or a mirror.
    ///
    /// # Errors
    /// Fails if the rule does not compile, or if the folder cannot be written.
    pub fn provide_in_data(&self, data: &Path) -> anyhow::Result<()> {
        Ok(write(self.code()?, &data.join(IN_DATA))?)
    }

    /// Puts its code into the cache of a gateway.
    ///
    /// # Errors
    /// As [`Self::provide_in_data`].
    pub fn provide_in_cache(&self, cache: &Path) -> anyhow::Result<()> {
        Ok(write(self.code()?, &cache.join(IN_CACHE))?)
    }

    fn code(&self) -> anyhow::Result<&Code> {
        let code = self.code.get_or_init(|| self.compile().map_err(|error| format!("{error:#}")));
        code.as_ref().map_err(|error| anyhow::anyhow!("{error}"))
    }

    fn compile(&self) -> anyhow::Result<Code> {
        let cache = TempDir::new()?;
        let mut command = Command::new(programs::verbatim()?);
        command.args(["module", "inspect", self.file]).env("XDG_CACHE_HOME", cache.path());
        run::run(&mut command, b"")?.success()?;
        let file = fs::read_dir(cache.path().join(IN_CACHE))?.flatten().find(|file| file.path().is_file());
        let file = file.with_context(|| format!("the code of {} is not in the cache", self.file))?;
        Ok((file.file_name(), fs::read(file.path())?))
    }
}

/// Keeps the default module's code from the data folder of a started host, unless some is kept already.
pub(crate) fn keep(data: &Path) {
    let find = || {
        let digest = Sha256::digest(verbatim_artifact::exact_mirroring().ok()?);
        let digest = String::from_iter(digest.iter().map(|byte| format!("{byte:02x}")));
        let file = fs::read_dir(data.join(IN_DATA)).ok()?.flatten().find(|file| {
            file.file_name().to_string_lossy().starts_with(&digest) && file.path().extension().is_none()
        })?;
        Some((file.file_name(), fs::read(file.path()).ok()?))
    };
    if DEFAULT.get().is_none()
        && let Some(file) = find()
    {
        DEFAULT.get_or_init(|| file);
    }
}

/// Puts the kept code into a new data folder.
pub(crate) fn provide(data: &Path) -> io::Result<()> {
    DEFAULT.get().map_or(Ok(()), |code| write(code, &data.join(IN_DATA)))
}

fn write((name, code): &Code, folder: &Path) -> io::Result<()> {
    folder.parent().map_or(Ok(()), fs::create_dir_all)?;
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    fs::write(folder.join(name), code)
}
