//! Reads and checks the users' files in `--logins`, and decides with which login a client reaches the cluster. It is never that of the
//! gateway.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use verbatim_net::client::{ClientProperties, PropertyError, Security};
use verbatim_net::server::relay::{DerivedKeys, Identity, Password};
use verbatim_net::server::{Principal, Protection, ScramKeys, ScramMechanism};

const SUFFIX: &str = ".properties";
/// The pause before an invalid file is read again. It may have referred to one that was missing.
const RETRY: Duration = Duration::from_secs(30);

/// The client properties of each principal, from the files `NAME.properties` of a folder.
pub struct Logins {
    /// The prefix of this cluster's command-line options.
    options: &'static str,
    pub(crate) own: Security,
    folder: Option<PathBuf>,
    by_name: Mutex<Arc<BTreeMap<String, Arc<Login>>>>,
}

struct Login {
    user: String,
    file: PathBuf,
    /// The time and the size of its file.
    stamp: Option<(SystemTime, u64)>,
    security: Result<Security, String>,
    read: Instant,
    keys: DerivedKeys,
    has_worked: AtomicBool,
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
        let protocol = listener.protocol().name();
        let cluster = logins.own.protocol();
        let all = logins.all();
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
            *self.by_name.lock() = Arc::default();
        }
        let files: BTreeSet<PathBuf> = files.with_context(|| {
            format!("cannot read the folder, {}logins=`{}`", self.options, folder.display())
        })?;
        let known =
            BTreeMap::from_iter(self.all().values().map(|login| (login.file.clone(), Arc::clone(login))));
        let mut read = BTreeMap::new();
        let mut invalid = Vec::new();
        for login in files.iter().filter_map(|file| self.current(file, known.get(file))) {
            invalid.extend(login.security.clone().err());
            invalid.extend(read.insert(login.user.clone(), Arc::clone(&login)).map(|other| {
                format!(
                    "{} has no effect, because {} is for the same user",
                    other.file.display(),
                    login.file.display()
                )
            }));
        }
        *self.by_name.lock() = Arc::new(read);
        ensure!(invalid.is_empty(), invalid.join("; "));
        Ok(())
    }

    /// Returns the login in a file, or `None` if the file is hidden or has another suffix.
    fn current(&self, file: &Path, known: Option<&Arc<Login>>) -> Option<Arc<Login>> {
        let name = file.file_name()?.to_str()?.strip_suffix(SUFFIX).filter(|name| !name.starts_with('.'))?;
        let stamp = fs::metadata(file).and_then(|file| Ok((file.modified()?, file.len()))).ok();
        if known.is_some_and(|login| {
            login.stamp == stamp && (login.security.is_ok() || login.read.elapsed() < RETRY)
        }) {
            return known.cloned();
        }
        let _file = tracing::warn_span!("read", file = %file.display()).entered();
        let properties = ClientProperties::read(file);
        let user = match &properties {
            Ok(properties) => properties.gateway_user(),
            Err(_) => known.map(|login| login.user.as_str()),
        };
        Some(Arc::new(Login {
            user: user.unwrap_or(name).to_owned(),
            file: file.to_owned(),
            stamp,
            security: self.checked(file, properties.and_then(|properties| properties.security())),
            read: Instant::now(),
            keys: DerivedKeys::default(),
            has_worked: AtomicBool::new(false),
        }))
    }

    fn checked(&self, file: &Path, read: Result<Security, PropertyError>) -> Result<Security, String> {
        let shown = file.display();
        let expected = self.own.protocol();
        match read {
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
            None => {
                client.and_then(|client| client.presented_with(&self.own)).ok_or_else(|| self.lacks(name))
            }
        }
    }

    /// Returns the users with a file.
    pub fn names(&self) -> Vec<String> {
        self.all().keys().cloned().collect()
    }

    pub(crate) fn has(&self, user: &str) -> bool {
        self.all().contains_key(user)
    }

    pub(crate) fn note_success(&self, user: &str) {
        self.all().get(user).inspect(|login| login.has_worked.store(true, Relaxed));
    }

    pub(crate) fn has_worked(&self, user: &str) -> bool {
        self.all().get(user).is_some_and(|login| login.has_worked.load(Relaxed))
    }

    pub(crate) fn password(&self, user: &str) -> Option<Password> {
        Password::of(self.all().get(user)?.security.as_ref().ok()?)
    }

    pub(crate) fn scram_keys(&self, mechanism: ScramMechanism, user: &str) -> Result<ScramKeys, String> {
        let all = self.all();
        let login = all.get(user).ok_or_else(|| self.lacks(user))?;
        let keys = Password::of(login.security.as_ref()?)
            .and_then(|password| login.keys.of(mechanism, user, password));
        keys.ok_or_else(|| format!("{} has no password", login.file.display()))
    }

    /// Returns the name of an option for this cluster.
    pub(crate) fn option(&self, name: &str) -> String {
        format!("{}{name}", self.options)
    }

    fn lacks(&self, user: &str) -> String {
        format!("the folder --{}logins has no file {user:.255}{SUFFIX}", self.options)
    }

    fn all(&self) -> Arc<BTreeMap<String, Arc<Login>>> {
        Arc::clone(&self.by_name.lock())
    }
}
