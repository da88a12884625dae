//! Decides with which login a client reaches the cluster. It is never that of the gateway.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, ensure};
use verbatim_net::client::Security;
use verbatim_net::server::relay::{DerivedKeys, Identity};
use verbatim_net::server::{Principal, Protection, ScramKeys, ScramMechanism};

const SUFFIX: &str = ".properties";
/// The pause before an invalid file is read again. It may have referred to one that was missing.
const RETRY: Duration = Duration::from_secs(30);

/// The client properties of each principal, from the files `NAME.properties` of a folder.
pub struct Logins {
    /// The beginning of the names of this cluster's options.
    options: &'static str,
    own: Security,
    folder: Option<PathBuf>,
    by_name: Mutex<Arc<BTreeMap<String, Arc<Login>>>>,
}

struct Login {
    /// The time and the size of its file.
    stamp: Option<(SystemTime, u64)>,
    security: Result<Security, String>,
    read: Instant,
    keys: DerivedKeys,
}

impl Logins {
    /// Reads the folder for a gateway with these own client properties and this listener. Messages put `options` before
    /// `logins` and `command-config`.
    ///
    /// # Errors
    /// A file cannot be used, or no client of the listener could reach the cluster.
    pub fn read(
        folder: Option<PathBuf>,
        own: Security,
        listener: &Protection,
        options: &'static str,
    ) -> anyhow::Result<Self> {
        let logins = Self { options, own, folder, by_name: Mutex::default() };
        logins.refresh()?;
        let (protocol, cluster, all) = (listener.protocol().name(), logins.own.protocol(), logins.all());
        let [presents, has_scram] =
            [false, true].map(|scram| listener.mechanisms().any(|name| name.starts_with("SCRAM") == scram));
        let has_way = match protocol {
            _ if logins.own.is_anonymous() => true,
            "PLAINTEXT" => all.contains_key(Principal::anonymous().name()),
            _ => logins.folder.is_some() || presents && cluster.starts_with("SASL"),
        };
        ensure!(
            has_way,
            "the cluster requires a login ({cluster}), and clients never get that of the gateway: let them log in at --listen \
             SASL_SSL://HOST:PORT with --listener-config, and put their client properties into the folder --{options}logins as NAME{SUFFIX}; \
             ANONYMOUS{SUFFIX} there is for all clients that do not log in"
        );
        if has_scram && options.is_empty() && (logins.folder.is_none() || !cluster.starts_with("SASL")) {
            let text = "no client can log in by SCRAM: the gateway takes their passwords from their logins at the cluster, in --logins";
            ensure!(presents, text);
            tracing::warn!("{text}");
        }
        Ok(logins)
    }

    /// Reads the files that have changed. A user whose file is invalid cannot log in, and the others are not affected.
    pub(crate) fn refresh(&self) -> anyhow::Result<()> {
        let Some(folder) = &self.folder else { return Ok(()) };
        let files = fs::read_dir(folder).and_then(|files| files.map(|file| Ok(file?.path())).collect());
        if !folder.exists() {
            *self.by_name.lock().unwrap_or_else(PoisonError::into_inner) = Arc::default();
        }
        let files: Vec<PathBuf> = files.with_context(|| {
            format!("cannot read the folder, {}logins=`{}`", self.options, folder.display())
        })?;
        let known = self.all();
        let read = BTreeMap::from_iter(files.iter().filter_map(|file| {
            let name =
                file.file_name()?.to_str()?.strip_suffix(SUFFIX).filter(|name| !name.starts_with('.'))?;
            let stamp = fs::metadata(file).and_then(|file| Ok((file.modified()?, file.len()))).ok();
            let same = known
                .get(name)
                .filter(|login| {
                    login.stamp == stamp && (login.security.is_ok() || login.read.elapsed() < RETRY)
                })
                .cloned();
            let new = || {
                Arc::new(Login {
                    stamp,
                    security: self.security(file),
                    read: Instant::now(),
                    keys: DerivedKeys::default(),
                })
            };
            Some((name.to_owned(), same.unwrap_or_else(new)))
        }));
        let invalid = Vec::from_iter(read.values().filter_map(|login| login.security.clone().err()));
        *self.by_name.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(read);
        ensure!(invalid.is_empty(), invalid.join("; "));
        Ok(())
    }

    fn security(&self, file: &Path) -> Result<Security, String> {
        let (shown, expected) = (file.display(), self.own.protocol());
        let _file = tracing::warn_span!("read", file = %shown).entered();
        match Security::read(file) {
            Ok(security) if security.protocol() == expected => Ok(security),
            Ok(security) if expected == "PLAINTEXT" => Err(format!(
                "{shown} has security.protocol={}: give the gateway its own properties with the same in --{}command-config",
                security.protocol(),
                self.options
            )),
            Ok(_) => Err(format!(
                "{shown}: security.protocol must be {expected}, as in --{}command-config",
                self.options
            )),
            Err(error) => Err(format!("{shown}: {error}")),
        }
    }

    /// Returns the settings for a client's connections to the cluster. They serve any number of connections.
    pub(crate) fn of(&self, name: &str, client: Option<&Identity>) -> Result<Security, String> {
        match self.all().get(name) {
            Some(login) => login.security.clone(),
            None if self.own.is_anonymous() => Ok(self.own.clone()),
            None => client
                .and_then(|client| client.presented_with(&self.own))
                .ok_or_else(|| format!("the folder --{}logins has no file {name}{SUFFIX}", self.options)),
        }
    }

    /// Returns the users with a file.
    pub fn names(&self) -> Vec<String> {
        self.all().keys().cloned().collect()
    }

    pub(crate) fn scram_keys(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramKeys> {
        let all = self.all();
        let login = all.get(user)?;
        login.keys.of(login.security.as_ref().ok()?, mechanism)
    }

    fn all(&self) -> Arc<BTreeMap<String, Arc<Login>>> {
        Arc::clone(&self.by_name.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
