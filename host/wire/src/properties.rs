//! Properties for encryption and authentication, with the names of Kafka's Java clients and brokers, and of librdkafka.

mod jaas;
pub(crate) mod stores;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

/// The prefixes of security properties. This module ignores all others.
const OWN: [&str; 4] = ["security.", "ssl.", "sasl.", "enable.ssl."];

/// The property with the login module and its options.
pub(crate) const JAAS: &str = "sasl.jaas.config";
/// The beginning of the properties of single listeners.
const LISTENERS: &str = "listener.name.";
/// The only property for which an empty value is meaningful.
pub(crate) const MAY_BE_EMPTY: &str = "ssl.endpoint.identification.algorithm";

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
    given: Vec<(String, Secret)>,
    used: RefCell<BTreeSet<String>>,
}

impl Properties {
    pub(crate) fn read(file: &Path) -> Result<Self, PropertyError> {
        Self::new(lines(file)?)
    }

    pub(crate) fn new(given: impl IntoIterator<Item = (String, String)>) -> Result<Self, PropertyError> {
        let given = given.into_iter().map(|(name, value)| (name, Secret(value))).collect();
        Self { values: BTreeMap::new(), given, used: RefCell::default() }.renewed()
    }

    /// Returns the properties with references resolved again, because a file may contain another secret by
    /// now.
    pub(crate) fn renewed(&self) -> Result<Self, PropertyError> {
        let mut values = BTreeMap::new();
        for (name, value) in &self.given {
            check_name(name)?;
            // Its options are resolved separately, because a secret may contain quotes.
            let value = if name.ends_with(JAAS) { value.0.clone() } else { resolve(name, &value.0)? };
            if value.trim().is_empty() && is_own(name) && name != MAY_BE_EMPTY {
                return Err(PropertyError::hidden(name, "removed or set, because it is empty"));
            }
            values.insert(name.clone(), Secret(value));
        }
        Ok(Self { values, given: self.given.clone(), used: self.used.clone() })
    }

    /// Returns the properties for a broker's listener. Those that begin with its name replace the general ones.
    pub(crate) fn of_listener(&self, listener: &str) -> Result<Self, PropertyError> {
        self.within(&format!("{LISTENERS}{listener}"))
    }

    /// Returns the properties for a listener or a SASL mechanism. Those that begin with `scope` and a dot replace the general ones.
    pub(crate) fn within(&self, scope: &str) -> Result<Self, PropertyError> {
        let prefix = format!("{}.", scope.to_lowercase());
        let general = self.given.iter().filter(|(name, _)| !name.starts_with(LISTENERS)).cloned();
        let own = self
            .given
            .iter()
            .filter_map(|(name, value)| Some((name.strip_prefix(&prefix)?.to_owned(), value.clone())));
        let given = general.chain(own).collect();
        Self { values: BTreeMap::new(), given, used: RefCell::default() }.renewed()
    }

    /// Returns the first of these properties that is set, without surrounding white space. Marks all of them
    /// as used.
    pub(crate) fn text(&self, names: &[&str]) -> Option<&str> {
        self.used.borrow_mut().extend(names.iter().map(|name| (*name).to_owned()));
        names.iter().find_map(|name| self.values.get(*name)).map(|value| value.0.trim())
    }

    /// Does the same as [`Self::text`], but keeps surrounding white space.
    pub(crate) fn secret(&self, names: &[&str]) -> Option<Secret> {
        self.text(names)?;
        names.iter().find_map(|name| self.values.get(*name)).cloned()
    }

    /// Returns an option of the login module.
    pub(crate) fn login(&self, option: &str) -> Result<Option<Secret>, PropertyError> {
        let jaas = self.secret(&[JAAS]).unwrap_or_default();
        let value = jaas::option(&jaas.0, option).map(|value| resolve(JAAS, &value));
        Ok(value.transpose()?.map(Secret))
    }

    /// Returns all options of the login module in the first of these properties that is set.
    pub(crate) fn login_secrets(&self, names: &[&str]) -> Result<Vec<(String, Secret)>, PropertyError> {
        let jaas = self.secret(names).unwrap_or_default();
        let resolved = |(name, value): (String, String)| Ok((name, Secret(resolve(JAAS, &value)?)));
        jaas::options(&jaas.0).into_iter().map(resolved).collect()
    }

    /// Returns the names of the login module's options.
    pub(crate) fn login_options(&self) -> Vec<String> {
        let jaas = self.secret(&[JAAS]).unwrap_or_default();
        jaas::options(&jaas.0).into_iter().map(|(name, _)| name).collect()
    }

    pub(crate) fn path(&self, names: &[&str]) -> Option<PathBuf> {
        self.text(names).map(PathBuf::from)
    }

    /// Returns a value as given, with its references.
    pub(crate) fn shown(&self, name: &str) -> String {
        let given = self.given.iter().rev().find(|(given, _)| given == name);
        given.map(|(_, value)| value.0.trim().to_owned()).unwrap_or_default()
    }

    /// Returns the error for an invalid value. The value is omitted if it may contain a secret.
    pub(crate) fn wrong(&self, name: &str, expected: &str) -> PropertyError {
        let given = self.given.iter().rev().find(|(given, _)| given == name);
        match given.filter(|(_, value)| !may_contain_secret(&value.0)) {
            Some((_, value)) => PropertyError::wrong(name, &value.0, expected),
            None => PropertyError::hidden(name, expected),
        }
    }

    /// Logs the security properties that have no effect.
    pub(crate) fn warn_of_unused(&self) {
        let used = self.used.borrow();
        let names = self.values.keys().filter(|name| is_own(name));
        let unused: Vec<&str> = names.filter(|name| !used.contains(*name)).map(String::as_str).collect();
        if !unused.is_empty() {
            tracing::warn!(properties = unused.join(", "), "client properties without effect");
        }
    }
}

fn is_own(name: &str) -> bool {
    OWN.iter().any(|own| name.starts_with(own))
}

/// Refuses names with a different spelling than Kafka's, which would otherwise be ignored without notice.
fn check_name(name: &str) -> Result<(), PropertyError> {
    let usual = name.to_ascii_lowercase().replace(['_', '-'], ".");
    if is_own(name) || !is_own(&usual) {
        return Ok(());
    }
    Err(PropertyError::hidden(name, format!("written like in Kafka: {usual}")))
}

/// Reads the properties in a file, encoded in UTF-8 or else in Latin-1, which Java expects.
fn lines(file: &Path) -> Result<Vec<(String, String)>, PropertyError> {
    let wrong = |problem: String| PropertyError::file("the file of client properties", file, problem);
    let bytes = std::fs::read(file).map_err(|error| wrong(error.to_string()))?;
    let text = String::from_utf8(bytes)
        .unwrap_or_else(|error| error.as_bytes().iter().map(|byte| char::from(*byte)).collect());
    let mut values = Vec::new();
    let mut lines = java_properties::PropertiesIter::new_with_encoding(text.as_bytes(), encoding_rs::UTF_8);
    let read = lines.read_into(|name, value| values.push((name, value)));
    // The library's message may contain the line and therefore a secret.
    read.map_err(|_| wrong("it is not a valid properties file".to_owned()))?;
    Ok(values)
}

/// Returns true for references, and for values that may contain another property by mistake.
fn may_contain_secret(value: &str) -> bool {
    value.contains("${") || value.contains('=')
}

/// Replaces `${env:NAME}` by an environment variable, and `${file:PATH}` by the contents of a file.
/// `${file:PATH:KEY}` refers to a property in a file, like Kafka's `FileConfigProvider`. All other text
/// remains unchanged.
fn resolve(name: &str, value: &str) -> Result<String, PropertyError> {
    let (mut resolved, mut rest) = (String::new(), value);
    while let Some(at) = ["${env:", "${file:"].into_iter().filter_map(|kind| rest.find(kind)).min() {
        let (before, reference) = rest.split_at(at);
        let (reference, after) = reference.split_once('}').ok_or_else(|| {
            PropertyError::hidden(name, "closed by a brace after the reference to a secret")
        })?;
        resolved.push_str(before);
        resolved.push_str(&referred(name, reference.trim_start_matches("${"))?);
        rest = after;
    }
    resolved.push_str(rest);
    Ok(resolved)
}

fn referred(name: &str, reference: &str) -> Result<String, PropertyError> {
    if let Some(variable) = reference.strip_prefix("env:") {
        if !variable.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_') {
            let expected = "without default values or other extensions in references such as ${env:NAME}";
            return Err(PropertyError::hidden(name, expected));
        }
        return std::env::var(variable).map_err(|_| {
            PropertyError::missing(
                &format!("environment variable {variable}"),
                format!("{name} refers to it"),
            )
        });
    }
    let path = reference.trim_start_matches("file:");
    if let Some((file, key)) = path.rsplit_once(':').filter(|(_, key)| !key.contains('/')) {
        // References in this file are not resolved.
        let found = lines(Path::new(file))?.into_iter().rev().find(|(name, _)| name == key);
        return found.map(|(_, value)| value).ok_or_else(|| {
            PropertyError::missing(&format!("property {key} in {file}"), format!("{name} refers to it"))
        });
    }
    let text = std::fs::read_to_string(path)
        .map_err(|error| PropertyError::file("the secret", Path::new(path), error))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn properties(of: &[(&str, &str)]) -> Result<Properties, PropertyError> {
        Properties::new(of.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())))
    }

    #[test]
    fn references_to_secrets_are_resolved_and_never_shown() {
        let folder = tempfile::tempdir().unwrap();
        let (file, table) = (folder.path().join("secret"), folder.path().join("table"));
        std::fs::write(&file, "of a file\n").unwrap();
        std::fs::write(&table, "# comment\npassword = of a table\n").unwrap();
        let value = format!("<${{file:{}}}, ${{file:{}:password}}>", file.display(), table.display());
        let found = properties(&[("sasl.password", &value)]).unwrap();
        assert_eq!(found.text(&["sasl.password"]), Some("<of a file, of a table>"));
        assert!(!format!("{found:?}").contains("of a"), "{found:?}");
        for wrong in ["${env:VERBATIM_NO_SUCH}", "${file:/no/such}", "${env:open"] {
            let error = properties(&[("sasl.password", &format!("geheim{wrong}"))]).unwrap_err().to_string();
            assert!(error.contains("sasl.password") || error.contains("/no/such"), "{error}");
            assert!(!error.contains("geheim"), "{error}");
        }
        let found = properties(&[("sasl.password", "a${b}$c")]).unwrap();
        assert_eq!(found.text(&["sasl.password"]), Some("a${b}$c"), "no reference");
        // A file may contain quotes, which have a meaning in the configuration of a login module, and
        // references that must not be resolved.
        std::fs::write(&file, "a\"b;c").unwrap();
        std::fs::write(&table, format!("password=${{file:{}:password}}", table.display())).unwrap();
        let jaas = format!(
            "x required username=\"${{file:{0}}}\" password=\"${{file:{1}:password}}\";",
            file.display(),
            table.display()
        );
        let found = properties(&[("sasl.jaas.config", &jaas)]).unwrap();
        assert_eq!(found.login("username").unwrap().unwrap().0, "a\"b;c");
        assert!(found.login("password").unwrap().unwrap().0.starts_with("${file:"));
        std::fs::write(&file, "renewed").unwrap();
        assert_eq!(found.renewed().unwrap().login("username").unwrap().unwrap().0, "renewed");
    }

    #[test]
    fn properties_that_would_silently_weaken_a_connection_are_refused() {
        for (name, value) in [
            ("security.protocol", " "),
            ("ssl.truststore.location", ""),
            ("Security.Protocol", "SSL"),
            ("security_protocol", "SSL"),
        ] {
            let error = properties(&[(name, value)]).unwrap_err().to_string();
            assert!(error.starts_with(name), "{error}");
        }
        properties(&[("ssl.endpoint.identification.algorithm", ""), ("group.id", "")]).unwrap();
    }
}
