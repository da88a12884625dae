//! Properties for encryption and authentication, with the names of Kafka's Java clients and brokers, and of librdkafka.

mod jaas;
mod names;
mod providers;
pub(crate) mod stores;
mod syntax;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use verbatim_protocol::files::expand_home;

use self::jaas::Module;
use self::names::LISTENERS;
pub(crate) use self::names::{JAAS, MAY_BE_EMPTY};
use self::providers::Providers;

/// The options of login modules without which no client can log in.
const CREDENTIALS: [&str; 4] = ["username", "password", "clientId", "clientSecret"];

/// The warning for a password that is only right in the [former reading](Properties::former).
pub(crate) const FORMER_READING: &str = "a password is only accepted with the white space around it, or with Java's \
    escapes, although other clients read it differently: remove its backslashes, or choose one without such white space";

/// The reason why a client property cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PropertyError {
    /// The file cannot be read.
    #[error("{what} cannot be read, file=`{}`: {problem}", .file.display())]
    File {
        /// The contents of the file.
        what: &'static str,
        /// The file.
        file: PathBuf,
        /// The reason.
        problem: String,
    },
    /// A value is not allowed. Values that may contain secrets are omitted.
    #[error("{name} must be {expected}{}", .value.as_ref().map(|value| format!(", {name}=`{value}`")).unwrap_or_default())]
    Wrong {
        /// The property.
        name: String,
        /// The allowed values.
        expected: String,
        /// Its value, unless it may contain a secret.
        value: Option<String>,
    },
    /// A property is missing that other properties require.
    #[error("{name} is missing: {why}")]
    Missing {
        /// The property.
        name: String,
        /// The reason why it is needed.
        why: String,
    },
}

impl PropertyError {
    pub(crate) fn wrong(name: &str, value: &str, expected: &str) -> Self {
        Self::Wrong { name: name.to_owned(), expected: expected.to_owned(), value: Some(value.to_owned()) }
    }

    pub(crate) fn hidden(name: &str, expected: impl ToString) -> Self {
        Self::Wrong { name: name.to_owned(), expected: expected.to_string(), value: None }
    }

    pub(crate) fn missing(name: &str, why: impl ToString) -> Self {
        Self::Missing { name: name.to_owned(), why: why.to_string() }
    }

    pub(crate) fn file(what: &'static str, file: &Path, problem: impl ToString) -> Self {
        Self::File { what, file: file.to_owned(), problem: problem.to_string() }
    }
}

/// A text that is never printed.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Secret(pub(crate) String);

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("[hidden]")
    }
}

/// Properties by name, with resolved references to secrets.
#[derive(Debug, Clone)]
pub(crate) struct Properties {
    values: BTreeMap<String, Secret>,
    /// The original properties, to resolve their references again.
    given: BTreeMap<String, Given>,
    providers: Providers,
    /// The full names of the properties that were used, also by listeners and mechanisms.
    used: Arc<Mutex<BTreeSet<String>>>,
    file: Option<Arc<Path>>,
}

#[derive(Debug, Clone)]
struct Given {
    /// The name with the prefixes of its listener and its mechanism.
    full_name: String,
    value: Secret,
    /// The value by Java's rules alone, if it comes from a file.
    former: Option<Secret>,
}

impl Properties {
    pub(crate) fn read(file: &Path) -> Result<Self, PropertyError> {
        let syntax::Readings { own, of_java } = syntax::read(file)?;
        let mut properties = Self { file: Some(file.into()), ..Self::new(own)? };
        for (name, value) in of_java {
            properties.given.entry(name).and_modify(|given| given.former = Some(Secret(value)));
        }
        Ok(properties)
    }

    pub(crate) fn new(given: impl IntoIterator<Item = (String, String)>) -> Result<Self, PropertyError> {
        let given = given.into_iter().map(|(name, value)| {
            (name.clone(), Given { full_name: name, value: Secret(value), former: None })
        });
        let given: BTreeMap<String, Given> = given.collect();
        let providers = Providers::new(|name| Some(&given.get(name)?.value.0));
        for (name, Given { value, .. }) in &given {
            if let Some(usual) = names::usual_spelling(name) {
                return Err(PropertyError::hidden(name, format!("written like in Kafka: {usual}")));
            }
            if names::is_protection(name) {
                providers.warn_of_unknown(name, &value.0);
            }
        }
        let properties =
            Self { values: BTreeMap::new(), given, providers, used: Arc::default(), file: None }.renewed()?;
        for name in properties.values.keys().filter(|name| name.ends_with(JAAS)) {
            if let Ok(Module { mistake: Some(mistake), .. }) = properties.module(name) {
                tracing::warn!(property = name, mistake, "a JAAS configuration is not valid");
            }
        }
        Ok(properties)
    }

    /// Returns the present content of their file, unless it is the same. A file that has gone, or a pipe, has not changed.
    pub(crate) fn changed(&self) -> Result<Option<Self>, PropertyError> {
        let Some(file) = self.file.as_deref().filter(|file| file.is_file()) else { return Ok(None) };
        let now = BTreeMap::from_iter(syntax::read(file)?.own);
        let is_same = now.iter().eq(self.given.iter().map(|(name, given)| (name, &given.value.0)));
        (!is_same).then(|| Self::read(file)).transpose()
    }

    /// Returns other properties with these values, whose references are resolved already.
    pub(crate) fn replaced(&self, values: BTreeMap<String, Secret>) -> Self {
        let given = |(name, value): (&String, &Secret)| {
            (name.clone(), Given { full_name: name.clone(), value: value.clone(), former: None })
        };
        Self { given: values.iter().map(given).collect(), values, ..self.clone() }
    }

    /// Returns the properties with references resolved again, because a file may contain another secret by
    /// now.
    pub(crate) fn renewed(&self) -> Result<Self, PropertyError> {
        let mut values = BTreeMap::new();
        for (name, Given { full_name, value, .. }) in &self.given {
            // The options of a JAAS config are resolved separately, because a secret may contain quotes.
            let resolved = if name.ends_with(JAAS) {
                Ok(value.0.clone())
            } else {
                self.providers.resolve(full_name, &value.0)
            };
            let value = match resolved {
                Ok(resolved) => resolved,
                Err(error) if names::is_protection(name) && !name.starts_with(LISTENERS) => {
                    return Err(error);
                }
                // The secrets of other programs and listeners need not exist here.
                Err(_) => value.0.clone(),
            };
            if value.trim().is_empty() && names::is_security(name) && name != MAY_BE_EMPTY {
                if names::is_optional(name) {
                    continue;
                }
                return Err(PropertyError::hidden(full_name, "removed or set, because it is empty"));
            }
            values.insert(name.clone(), Secret(value));
        }
        Ok(Self { values, ..self.clone() })
    }

    /// Returns the properties as release 0.2.0 read them: all by Java's syntax, and with the white space around secrets. A
    /// password that is refused is also tried in this reading.
    pub(crate) fn former(&self) -> Self {
        let mut former = self.clone();
        former.providers.keeps_space = true;
        for given in former.given.values_mut() {
            given.value = given.former.take().unwrap_or_else(|| given.value.clone());
        }
        former.renewed().unwrap_or_else(|_| self.clone())
    }

    /// Returns the properties for a broker's listener. Those that begin with its name replace the general ones.
    pub(crate) fn of_listener(&self, listener: &str) -> Result<Self, PropertyError> {
        self.within(&format!("{LISTENERS}{listener}"))
    }

    /// Returns the properties for a listener or a SASL mechanism. Those that begin with `scope` and a dot replace the general ones.
    pub(crate) fn within(&self, scope: &str) -> Result<Self, PropertyError> {
        let prefix = format!("{}.", scope.to_lowercase());
        let all = || self.given.iter().map(|(name, given)| (name.as_str(), given));
        let general = all().filter(|(name, _)| !name.starts_with(LISTENERS));
        let own = all().filter_map(|(name, given)| Some((name.strip_prefix(&prefix)?, given)));
        let given = general.chain(own).map(|(name, given)| (name.to_owned(), given.clone())).collect();
        Self { given, ..self.clone() }.renewed()
    }

    /// Works like [`Self::within`], but leaves out the general properties.
    pub(crate) fn only(&self, scope: &str) -> Result<Self, PropertyError> {
        let mut own = self.clone();
        own.given.retain(|name, _| name.starts_with(scope));
        own.within(scope)
    }

    /// Returns the first of these properties that is set, without surrounding white space. Marks it as used, as well as the others
    /// that have the same value.
    pub(crate) fn text(&self, names: &[&str]) -> Option<&str> {
        self.first(names).map(|(_, value)| value.0.trim())
    }

    /// Does the same as [`Self::text`], but only removes what Java removes, and nothing from the properties of librdkafka.
    pub(crate) fn secret(&self, names: &[&str]) -> Option<Secret> {
        let (name, value) = self.first(names)?;
        let is_removed =
            |char: char| char <= ' ' && !names::is_of_librdkafka(name) && !self.providers.keeps_space;
        Some(Secret(value.0.trim_matches(is_removed).to_owned()))
    }

    fn first<'a>(&self, names: &[&'a str]) -> Option<(&'a str, &Secret)> {
        let (name, value) = names.iter().find_map(|name| Some((*name, self.values.get(*name)?)))?;
        let same = names.iter().filter(|name| self.values.get(**name) == Some(value));
        let same = same.filter_map(|name| Some(self.given.get(*name)?.full_name.clone()));
        self.used.lock().extend(same);
        Some((name, value))
    }

    /// Returns true if a property is set. It is not marked as used.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.values.keys().map(String::as_str)
    }

    /// Returns true if a property for TLS or SASL is set.
    pub(crate) fn has_security(&self) -> bool {
        self.values.keys().any(|name| names::is_security_of_any(name))
    }

    /// Returns an option of the login module. If it is repeated, the last value applies.
    pub(crate) fn login(&self, option: &str) -> Result<Option<Secret>, PropertyError> {
        let Some((name, _)) = self.first(&[JAAS]) else { return Ok(None) };
        let Module { options, mistake } = self.module(name)?;
        match (options.into_iter().rev().find(|(name, _)| name == option), mistake) {
            (None, Some(mistake)) if CREDENTIALS.contains(&option) => {
                let expected = format!("a login module with the option {option}, but {mistake}");
                Err(PropertyError::hidden(name, expected))
            }
            (found, _) => Ok(found.map(|(_, value)| value)),
        }
    }

    /// Returns all options of the login module in the first of these properties that is set.
    pub(crate) fn login_secrets(&self, names: &[&str]) -> Result<Vec<(String, Secret)>, PropertyError> {
        self.first(names).map_or(Ok(Vec::new()), |(name, _)| Ok(self.module(name)?.options))
    }

    /// Returns the names of the login module's options.
    pub(crate) fn login_options(&self) -> Vec<String> {
        self.login_secrets(&[JAAS]).unwrap_or_default().into_iter().map(|(name, _)| name).collect()
    }

    /// Returns true if the login module has no mistake, through which a part of a secret could seem to be the name of an option.
    pub(crate) fn is_login_valid(&self) -> bool {
        self.module(JAAS).is_ok_and(|module| module.mistake.is_none())
    }

    fn module(&self, name: &str) -> Result<Module, PropertyError> {
        let Some(Given { full_name, value, .. }) = self.given.get(name) else { return Ok(Module::default()) };
        Module::parse(&value.0, |text| self.providers.resolve(full_name, text))
    }

    /// Does the same as [`Self::text`] for a path, which may begin with `~`.
    pub(crate) fn path(&self, names: &[&str]) -> Option<PathBuf> {
        self.text(names).map(|path| expand_home(Path::new(path)))
    }

    /// Returns a value as given, with its references.
    pub(crate) fn shown(&self, name: &str) -> String {
        self.given.get(name).map(|given| given.value.0.trim().to_owned()).unwrap_or_default()
    }

    /// Returns the error for an invalid value. The value is omitted if it may contain a secret.
    pub(crate) fn wrong(&self, name: &str, expected: &str) -> PropertyError {
        match self.given.get(name) {
            Some(Given { full_name, value, .. }) if !may_contain_secret(&value.0) => {
                PropertyError::wrong(full_name, &value.0, expected)
            }
            given => PropertyError::hidden(given.map_or(name, |given| &given.full_name), expected),
        }
    }

    /// Returns the names of the security properties that were not used so far.
    pub(crate) fn unused(&self) -> Vec<&str> {
        let used = self.used.lock();
        let names = self.values.keys().filter(|name| names::is_protection(name));
        names.filter(|name| !used.contains(*name)).map(String::as_str).collect()
    }

    /// Logs the security properties of a client that have no effect.
    pub(crate) fn warn_of_unused(&self) {
        let unused = self.unused();
        if !unused.is_empty() {
            tracing::warn!(properties = unused.join(", "), "client properties without effect");
        }
    }
}

/// Returns true for references, and for values that may contain another property by mistake.
fn may_contain_secret(value: &str) -> bool {
    value.contains("${") || value.contains('=')
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests;
