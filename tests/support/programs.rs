//! Programs of this workspace, in the build profile of the running test. Cargo places them in the parent folder of
//! the test program. `make test` builds them first, because a package cannot depend on a binary of another one.

use anyhow::{Context, ensure};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The path of a program, which is determined at its first use.
type Found = OnceLock<Result<PathBuf, String>>;

/// Returns the path of the `verbatim` command, or that of another build in the variable `VERBATIM_BIN`.
///
/// # Errors
/// Fails with the build command if the program has not been built.
pub fn verbatim() -> anyhow::Result<&'static Path> {
    static FOUND: Found = OnceLock::new();
    let found = FOUND.get_or_init(|| {
        let found = match std::env::var_os("VERBATIM_BIN") {
            Some(other) => fs::canonicalize(&other).with_context(|| format!("VERBATIM_BIN={other:?}")),
            None => profile_folder().and_then(|folder| find(&folder, "verbatim")),
        };
        found.map_err(|error| format!("{error:#}"))
    });
    found.as_deref().map_err(|error| anyhow::anyhow!("{error}"))
}

fn find(folder: &Path, file: &str) -> anyhow::Result<PathBuf> {
    let program = folder.join(file);
    let profile = folder.file_name().and_then(|name| name.to_str()).filter(|name| *name != "debug");
    let build = match profile.unwrap_or("dev") {
        "quick" => "make quick".to_owned(),
        "release" => "make build".to_owned(),
        other => format!("cargo build --profile {other} --bin verbatim"),
    };
    ensure!(program.is_file(), "{} does not exist: build it with `{build}`", program.display());
    let target = folder.parent().unwrap_or(folder);
    if let Some(newer) = newer_source(&program, target)? {
        let program = program.display();
        let newer = newer.display();
        crate::announce(&format!("testing {program} although {newer} is newer: to update it, run `{build}`"));
    }
    Ok(program)
}

/// Checks that a program of this workspace was built from the current sources and settings.
///
/// # Errors
/// Fails with the name of a newer file.
pub fn check_current(program: &Path) -> anyhow::Result<()> {
    let target = program.ancestors().nth(2).unwrap_or(program);
    let Some(newer) = newer_source(program, target)? else { return Ok(()) };
    anyhow::bail!("{} is older than {}: build it again", program.display(), newer.display())
}

/// Returns a source file that changed after the program was built, if cargo left a list of its sources. Files in the
/// target folder are ignored, because they are generated.
fn newer_source(program: &Path, target: &Path) -> anyhow::Result<Option<PathBuf>> {
    let built = fs::metadata(program)?.modified()?;
    let listed = fs::read_to_string(program.with_extension("d")).unwrap_or_default();
    let sources = listed.split_once(": ").map_or("", |(_, sources)| sources).split_whitespace();
    let is_newer = |source: &&str| {
        fs::metadata(source).and_then(|found| found.modified()).is_ok_and(|changed| changed > built)
    };
    let is_source = |source: &&str| !Path::new(source).starts_with(target);
    Ok(sources.into_iter().filter(is_source).find(is_newer).map(PathBuf::from))
}

/// Returns the folder with the results of the current build profile. The running test is below its subfolder `build`.
///
/// # Errors
/// Fails if the test is in a different folder.
pub fn profile_folder() -> anyhow::Result<PathBuf> {
    let test = std::env::current_exe()?;
    let build = test.ancestors().find(|folder| folder.ends_with("build"));
    build.and_then(Path::parent).map(Path::to_path_buf).context("the test is not in a target folder")
}

pub(crate) fn is_benchmark() -> anyhow::Result<bool> {
    Ok(profile_folder()?.ends_with("release"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_program_is_reported_with_the_build_command() -> anyhow::Result<()> {
        let target = tempfile::tempdir()?;
        let release = target.path().join("release");
        fs::create_dir(&release)?;
        let error = find(&release, "verbatim").map_err(|error| error.to_string());
        let error = error.err().context("it was found")?;
        ensure!(error.contains("`make build`"), "{error}");
        fs::write(release.join("verbatim"), "")?;
        ensure!(find(&release, "verbatim")? == release.join("verbatim"));
        Ok(())
    }

    #[test]
    fn a_changed_source_file_is_detected() -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        let program = folder.path().join("program");
        let source = folder.path().join("source.rs");
        fs::write(&source, "")?;
        fs::write(&program, "")?;
        fs::write(folder.path().join("program.d"), format!("{}: {}", program.display(), source.display()))?;
        let changed = fs::metadata(&source)?.modified()?;
        let program_file = fs::File::options().append(true).open(&program)?;
        program_file.set_modified(changed)?;
        ensure!(newer_source(&program, Path::new("/elsewhere"))?.is_none());
        program_file
            .set_modified(changed.checked_sub(std::time::Duration::from_secs(1)).context("no time")?)?;
        ensure!(newer_source(&program, Path::new("/elsewhere"))? == Some(source));
        ensure!(newer_source(&program, folder.path())?.is_none(), "a generated file is not a source");
        Ok(())
    }
}
