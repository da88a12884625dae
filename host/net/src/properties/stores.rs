//! The files and texts that hold certificates and keys. Their format is detected from their contents, because Java also reads a
//! store whose `ssl.truststore.type` is wrong.

mod contents;
mod encryption;
mod jks;
mod pem;
mod pkcs12;

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use parking_lot::Mutex;

pub(crate) use self::contents::{Key, StoreContents};
use self::contents::{Passwords, Unreadable};
use super::{FORMER_READING, Properties, PropertyError, Secret};

/// The maximum size of a file. Lists of revoked certificates are the largest ones.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// The property with a file or folder of trusted certificates in librdkafka.
const CA_LOCATION: &str = "ssl.ca.location";

/// The pause before files that could not be used are read again. Their password may have arrived after them.
const RETRY: Duration = Duration::from_secs(3);

/// The times and sizes of files, which change when a file is replaced.
type Stamps = Vec<Option<(SystemTime, u64)>>;

/// A TLS configuration that is created again when one of its files has changed.
#[derive(Debug)]
pub(crate) struct Reloaded<C>(Mutex<Loaded<C>>);

#[derive(Debug)]
struct Loaded<C> {
    stamps: Stamps,
    config: Arc<C>,
    /// The last attempt, if it has failed.
    failure: Option<(Instant, PropertyError)>,
}

impl<C> Reloaded<C> {
    pub(crate) fn new<'a>(
        stores: impl Iterator<Item = &'a Store>,
        load: impl FnOnce() -> Result<C, PropertyError>,
    ) -> Result<Self, PropertyError> {
        Ok(Self(Mutex::new(Loaded {
            stamps: stores.map(Store::stamp).collect(),
            config: Arc::new(load()?),
            failure: None,
        })))
    }

    /// Returns the configuration. Loads it again if a file has changed, and keeps the previous one if that fails.
    pub(crate) fn get<'a>(
        &self,
        stores: impl Iterator<Item = &'a Store>,
        load: impl FnOnce() -> Result<C, PropertyError>,
    ) -> Arc<C> {
        let mut loaded = self.0.lock();
        let stamps: Stamps = stores.map(Store::stamp).collect();
        let has_changed = stamps != loaded.stamps;
        if has_changed || loaded.failure.as_ref().is_some_and(|(at, _)| at.elapsed() > RETRY) {
            match load() {
                Ok(renewed) => {
                    *loaded = Loaded { stamps, config: Arc::new(renewed), failure: None };
                    tracing::info!("certificates have changed, and apply to new connections");
                }
                Err(error) => {
                    if has_changed {
                        tracing::warn!(%error, "new certificates cannot be used, the previous ones remain in use");
                    }
                    loaded.stamps = stamps;
                    loaded.failure = Some((Instant::now(), error));
                }
            }
        }
        Arc::clone(&loaded.config)
    }

    pub(crate) fn failure(&self) -> Option<PropertyError> {
        self.0.lock().failure.as_ref().map(|(_, error)| error.clone())
    }
}

/// The location of certificates or keys.
#[derive(Debug, Clone)]
enum Source {
    /// A file, or a folder of certificates.
    File(PathBuf),
    /// A text, which may contain a key.
    Text(Secret),
}

/// A source with the name of its property and its passwords.
#[derive(Debug, Clone)]
pub(crate) struct Store {
    pub(crate) property: &'static str,
    /// The value of the property as given, for messages.
    shown: String,
    source: Source,
    passwords: Passwords,
    /// The same in the [former reading](Properties::former).
    former: Passwords,
    /// Where they come from. A store can be replaced together with the file that has its password.
    origin: (Arc<Properties>, fn(&Properties) -> Passwords),
}

impl Store {
    /// Returns true if the property is one of Java's trust store, and not one of librdkafka.
    pub(crate) fn is_java_trust_store(&self) -> bool {
        self.property.starts_with("ssl.truststore.")
    }

    /// Returns a value that changes when a file is replaced, or `None` for a text.
    fn stamp(&self) -> Option<(SystemTime, u64)> {
        let Source::File(path) = &self.source else { return None };
        let stamp = |path: &PathBuf| {
            let metadata = std::fs::metadata(path).ok()?;
            Some((metadata.modified().ok()?, metadata.len()))
        };
        let files = hashed_files(path).unwrap_or_default();
        let stamps = files.iter().chain([path]).filter_map(stamp);
        stamps.reduce(|all, one| (all.0.max(one.0), all.1.wrapping_add(one.1)))
    }

    pub(crate) fn read(&self) -> Result<StoreContents, PropertyError> {
        self.read_with_either().or_else(|error| {
            let (properties, passwords) = &self.origin;
            let renewed = properties.renewed().map(|renewed| passwords(&renewed));
            let passwords = renewed.ok().filter(|renewed| *renewed != self.passwords).ok_or(error)?;
            Self { passwords, ..self.clone() }.open()
        })
    }

    fn read_with_either(&self) -> Result<StoreContents, PropertyError> {
        let opened = |held: &Result<StoreContents, _>| {
            held.as_ref().ok().map(|held| held.keys.iter().filter(|key| key.der.is_ok()).count())
        };
        let held = self.open();
        if self.former != self.passwords {
            let former = Self { passwords: self.former.clone(), ..self.clone() }.open();
            if opened(&former) > opened(&held) {
                tracing::warn!(store = self.property, "{FORMER_READING}");
                return former;
            }
        }
        held
    }

    fn open(&self) -> Result<StoreContents, PropertyError> {
        let held = match &self.source {
            Source::Text(text) => contents(text.0.as_bytes(), &self.passwords),
            Source::File(file) if file.to_string_lossy().contains("-----BEGIN ") => {
                return Err(PropertyError::hidden(self.property, "the path of a file, not its content"));
            }
            Source::File(folder) if folder.is_dir() => self.folder(folder),
            Source::File(file) => self.file(file),
        };
        held.map_err(|unreadable| self.error(&unreadable))
    }

    fn file(&self, file: &Path) -> Result<StoreContents, Unreadable> {
        let mut bytes = Vec::new();
        let mut limited = std::fs::File::open(file).map_err(Unreadable::because)?.take(FILE_BYTES_MAX);
        limited.read_to_end(&mut bytes).map_err(Unreadable::because)?;
        if limited.limit() == 0 {
            return Err(Unreadable::because("it is too large for certificates or keys"));
        }
        contents(&bytes, &self.passwords)
    }

    fn folder(&self, folder: &Path) -> Result<StoreContents, Unreadable> {
        if ![CA_LOCATION, "ssl.truststore.location"].contains(&self.property) {
            return Err(Unreadable::because("it is a folder; name a file in it"));
        }
        let mut held = StoreContents::default();
        for file in hashed_files(folder).map_err(Unreadable::because)? {
            let name = file.file_name().unwrap_or_default().display();
            let named = |problem| Unreadable::because(format!("{name}: {problem}"));
            held.certificates.extend(self.file(&file).map_err(named)?.certificates);
        }
        if held.certificates.is_empty() {
            return Err(Unreadable::because(
                "the folder has no certificates with hashed names; run `openssl rehash` on it, or name a file",
            ));
        }
        Ok(held)
    }

    /// Returns the error for the store or one of its keys.
    pub(crate) fn error(&self, unreadable: &Unreadable) -> PropertyError {
        let Passwords { store, key } = &self.passwords;
        let is_trusted = self.is_java_trust_store() || self.property.starts_with("ssl.ca.");
        let own = if is_trusted { "ssl.truststore.password" } else { "ssl.keystore.password" };
        let of = match &self.source {
            Source::File(_) => format!("{} (`{}`)", self.property, self.shown),
            Source::Text(_) => self.property.to_owned(),
        };
        match unreadable {
            Unreadable::StorePassword if store.is_none() => {
                PropertyError::missing(own, format!("{of} is a PKCS12 store with a password"))
            }
            Unreadable::StorePassword => PropertyError::hidden(
                own,
                format!("the password of {of}; it is wrong, or the file is damaged"),
            ),
            Unreadable::KeyPassword if key.is_none() => {
                PropertyError::missing("ssl.key.password", format!("the key in {of} has its own password"))
            }
            Unreadable::KeyPassword => {
                PropertyError::hidden("ssl.key.password", format!("the password of the key in {of}"))
            }
            Unreadable::Because(problem) => self.unusable(problem),
        }
    }

    /// Returns the error for contents that cannot be used.
    pub(crate) fn unusable(&self, problem: &str) -> PropertyError {
        match &self.source {
            Source::File(_) => PropertyError::file(self.property, Path::new(&self.shown), problem),
            Source::Text(_) => PropertyError::hidden(self.property, format!("corrected: {problem}")),
        }
    }
}

/// Returns the files that OpenSSL trusts in a folder: those with names such as `1a2b3c4d.0`, without broken links.
fn hashed_files(folder: &Path) -> std::io::Result<Vec<PathBuf>> {
    let is_hashed = |file: &PathBuf| {
        let name = file.file_name().and_then(|name| name.to_str()?.split_once('.'));
        name.is_some_and(|(hash, number)| {
            hash.len() == 8 && u32::from_str_radix(hash, 16).is_ok() && number.parse::<u32>().is_ok()
        })
    };
    let files = std::fs::read_dir(folder)?.filter_map(|entry| Some(entry.ok()?.path()));
    Ok(files.filter(|file| is_hashed(file) && file.is_file()).collect())
}

/// Reads contents in any format, also in Base64, as in a secret of Kubernetes.
fn contents(bytes: &[u8], passwords: &Passwords) -> Result<StoreContents, Unreadable> {
    if let Some(held) = detected(bytes, passwords) {
        return held;
    }
    let text: String = pem::ascii(bytes).split_whitespace().collect();
    if text.is_empty() && bytes.len() < 64 {
        return Err(Unreadable::because("it is empty"));
    }
    let decoded = BASE64_STANDARD.decode(text).ok().and_then(|bytes| detected(&bytes, passwords));
    decoded.unwrap_or_else(|| {
        Err(Unreadable::because(
            "it is neither PEM, DER, PKCS12, JKS nor JCEKS, or it is damaged; `keytool -importkeystore` converts \
             other stores, and `openssl pkcs7 -print_certs` a .p7b file",
        ))
    })
}

/// Reads contents, or returns `None` if their format is unknown.
fn detected(bytes: &[u8], passwords: &Passwords) -> Option<Result<StoreContents, Unreadable>> {
    jks::read(bytes, passwords)
        .or_else(|| pkcs12::read(bytes, passwords))
        .or_else(|| pem::read_der(bytes, passwords).map(Ok))
        .or_else(|| pem::read(bytes, passwords))
}

/// Returns the stores of trusted certificates.
pub(crate) fn trusted(properties: &Properties) -> Vec<Store> {
    properties.text(&["ssl.truststore.type"]);
    let passwords = |properties: &Properties| Passwords {
        store: properties.secret(&["ssl.truststore.password"]),
        key: None,
    };
    let files = ["ssl.truststore.location", CA_LOCATION];
    let mut stores = stores(properties, &files, &["ssl.truststore.certificates", "ssl.ca.pem"], passwords);
    // With this word, librdkafka searches for the system's certificates.
    stores.retain(|store| store.property != CA_LOCATION || store.shown != "probe");
    stores
}

/// Returns the stores of revoked certificates.
pub(crate) fn revoked(properties: &Properties) -> Vec<Store> {
    stores(properties, &["ssl.crl.location"], &[], |_| Passwords::default())
}

/// Returns the stores of the own certificate and its key.
pub(crate) fn identity(properties: &Properties) -> Vec<Store> {
    properties.text(&["ssl.keystore.type"]);
    let passwords = |properties: &Properties| Passwords {
        store: properties.secret(&["ssl.keystore.password"]),
        key: properties.secret(&["ssl.key.password"]),
    };
    let files = ["ssl.keystore.location", "ssl.certificate.location", "ssl.key.location"];
    let texts = ["ssl.keystore.certificate.chain", "ssl.certificate.pem", "ssl.keystore.key", "ssl.key.pem"];
    stores(properties, &files, &texts, passwords)
}

/// Returns the stores in these properties: paths of files, and texts.
fn stores(
    properties: &Properties,
    files: &[&'static str],
    texts: &[&'static str],
    passwords: fn(&Properties) -> Passwords,
) -> Vec<Store> {
    let origin = (Arc::new(properties.clone()), passwords);
    let former = passwords(&properties.former());
    let passwords = passwords(properties);
    let store = |property: &'static str, source| Store {
        property,
        shown: properties.shown(property),
        source,
        passwords: passwords.clone(),
        former: former.clone(),
        origin: origin.clone(),
    };
    let files = files.iter().filter_map(|name| Some(store(name, Source::File(properties.path(&[name])?))));
    let texts = texts.iter().filter_map(|name| Some(store(name, Source::Text(properties.secret(&[name])?))));
    files.chain(texts).collect()
}
