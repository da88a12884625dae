//! The machine code of the default module. Compiling it is most of the cost of a host's start, and tests start hundreds.

use std::ffi::OsString;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::OnceLock;

use sha2::{Digest as _, Sha256};

const FOLDER: &str = "modules/compiled";

/// The name and the content of the file. A host with other settings ignores it.
static FILE: OnceLock<(OsString, Vec<u8>)> = OnceLock::new();

/// Keeps the code from the data folder of a started host, unless some is kept already.
pub(crate) fn keep(data: &Path) {
    let find = || {
        let digest = Sha256::digest(verbatim_artifact::exact_mirroring().ok()?);
        let digest = String::from_iter(digest.iter().map(|byte| format!("{byte:02x}")));
        let file = fs::read_dir(data.join(FOLDER)).ok()?.flatten().find(|file| {
            file.file_name().to_string_lossy().starts_with(&digest) && file.path().extension().is_none()
        })?;
        Some((file.file_name(), fs::read(file.path()).ok()?))
    };
    if FILE.get().is_none()
        && let Some(file) = find()
    {
        FILE.get_or_init(|| file);
    }
}

/// Puts the kept code into a new data folder.
pub(crate) fn provide(data: &Path) -> io::Result<()> {
    let Some((name, code)) = FILE.get() else { return Ok(()) };
    let folder = data.join(FOLDER);
    folder.parent().map_or(Ok(()), fs::create_dir_all)?;
    DirBuilder::new().mode(0o700).create(&folder)?;
    fs::write(folder.join(name), code)
}
