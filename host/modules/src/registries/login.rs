//! Reads the file with the login again, so that a new password applies without a restart.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use verbatim_net::client::{PropertyError, RegistryLogin};

const VALID: Duration = Duration::from_secs(2);

pub(super) struct Login {
    file: Option<PathBuf>,
    /// Without a file, it is created for the first request, because reading the system's certificates takes time.
    last: Mutex<Option<(Arc<RegistryLogin>, Instant)>>,
}

impl Login {
    pub(super) fn new(file: Option<&Path>) -> Result<Self, String> {
        let first = file.map(read).transpose()?.map(|login| (login, Instant::now()));
        Ok(Self { file: file.map(Path::to_owned), last: Mutex::new(first) })
    }

    pub(super) const fn is_given(&self) -> bool {
        self.file.is_some()
    }

    /// Returns the login in the file, or the last one while the file is invalid.
    pub(super) fn current(&self) -> Arc<RegistryLogin> {
        let mut last = self.last.lock();
        let (login, read_at) = last.get_or_insert_with(|| (Arc::new(RegistryLogin::none()), Instant::now()));
        if let Some(file) = self.file.as_ref().filter(|_| read_at.elapsed() > VALID) {
            *read_at = Instant::now();
            match read(file) {
                Ok(renewed) => *login = renewed,
                Err(error) => {
                    tracing::warn!(error, "the previous login at the schema registry remains in use")
                }
            }
        }
        Arc::clone(login)
    }
}

fn read(file: &Path) -> Result<Arc<RegistryLogin>, String> {
    RegistryLogin::read(file).map(Arc::new).map_err(|mut error| {
        // A password may have been written into any property.
        if let PropertyError::Wrong { value, .. } = &mut error {
            *value = None;
        }
        format!("--registry-config: {error}")
    })
}
