//! Detects whether the system has been restarted since the log was last opened, using `verbatim.boot`.
//!
//! A killed process loses nothing that it has written. Only a power loss or a crash of the system does, and
//! the lost data then reads as zeros. Zeros therefore explain damage only if the system has been restarted.
//! The file holds the system's boot id. It is never synced: an older id or a missing file after a power loss
//! has the same effect, because boot ids are unique.

use std::io::IoSlice;
use std::path::Path;

use crate::Io;
use crate::io::{read_full, write_all};

const FILE: &str = "verbatim.boot";
/// The file in which Linux provides the boot id, a UUID as text.
const SYSTEM: &str = "/proc/sys/kernel/random/boot_id";
const LEN: usize = 36;

/// Returns true if the system is known to have run continuously since the log was last opened.
pub(crate) fn is_same(io: &dyn Io, folder: &Path) -> bool {
    let current = read(io, Path::new(SYSTEM));
    current.is_some() && current == read(io, &folder.join(FILE))
}

/// Stores the system's boot id. All data of the log must be durable. A failure is ignored, because it only
/// reduces the information available at the next start.
pub(crate) fn keep(io: &dyn Io, folder: &Path) {
    let path = folder.join(FILE);
    let Some(current) = read(io, Path::new(SYSTEM)).filter(|current| read(io, &path) != Some(*current))
    else {
        return;
    };
    let written = io.open(&path, true).and_then(|file| write_all(&*file, &mut [IoSlice::new(&current)], 0));
    if let Err(error) = written {
        tracing::debug!(file = %path.display(), %error, "the system's boot id could not be stored");
    }
}

fn read(io: &dyn Io, path: &Path) -> Option<[u8; LEN]> {
    let file = io.open_read(path).ok()?;
    let mut id = [0; LEN];
    (read_full(&*file, &mut id, 0).ok()? == LEN).then_some(id)
}
