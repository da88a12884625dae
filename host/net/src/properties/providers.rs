//! References to secrets, such as `${env:NAME}`, like those of Kafka's config providers (KIP-421).

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use regex::Regex;
use verbatim_protocol::files::{expand_home, read_text};

use super::{PropertyError, syntax};

const PROVIDERS: &str = "config.providers";

/// The providers by their aliases. `env` and `file` need no declaration.
#[derive(Debug, Clone)]
pub(super) struct Providers {
    by_alias: BTreeMap<String, Provider>,
    /// True if the white space around a secret belongs to it, except for line breaks at the end of a file.
    pub(super) keeps_space: bool,
}

#[derive(Debug, Clone)]
struct Provider {
    kind: Kind,
    /// The name and the value of the property that limits what it may read.
    limit: Option<(String, String)>,
}

#[derive(Debug, Clone)]
enum Kind {
    Environment,
    File,
    Directory,
    /// A class that only Java can run.
    Other(String),
}

impl Providers {
    /// Creates the providers from the values of properties by name.
    pub(super) fn new<'a>(property: impl Fn(&str) -> Option<&'a str>) -> Self {
        let declared = property(PROVIDERS).unwrap_or_default().split(',').map(str::trim);
        let provider = |alias: &str| {
            let class = property(&format!("{PROVIDERS}.{alias}.class")).map(str::trim);
            let kind = match (class.and_then(Kind::of_class), alias) {
                (Some(kind), _) => kind,
                (None, "env") => Kind::Environment,
                (None, "file") => Kind::File,
                (None, _) => Kind::Other(class?.to_owned()),
            };
            let limit = if matches!(kind, Kind::Environment) { "allowlist.pattern" } else { "allowed.paths" };
            let limit = format!("{PROVIDERS}.{alias}.param.{limit}");
            let limit = property(&limit).map(|value| (limit, value.trim().to_owned()));
            Some((alias.to_owned(), Provider { kind, limit }))
        };
        Self { by_alias: declared.chain(["env", "file"]).filter_map(provider).collect(), keeps_space: false }
    }

    /// Replaces the references in the value of a property. All other text remains unchanged, as do references in a secret.
    pub(super) fn resolve(&self, name: &str, value: &str) -> Result<String, PropertyError> {
        let mut resolved = String::new();
        let mut rest = value;
        while let Some((before, after)) = rest.split_once("${") {
            resolved.push_str(before);
            let known = self.by_alias.iter().find_map(|(alias, provider)| {
                Some((provider, after.strip_prefix(alias.as_str())?.strip_prefix(':')?))
            });
            let Some((provider, reference)) = known else {
                resolved.push_str("${");
                rest = after;
                continue;
            };
            let (reference, after) = reference.split_once('}').ok_or_else(|| {
                PropertyError::hidden(name, "closed by a brace after the reference to a secret")
            })?;
            resolved.push_str(&provider.get(name, reference, self.keeps_space)?);
            rest = after;
        }
        resolved.push_str(rest);
        Ok(resolved)
    }

    /// Logs a reference to a provider that is not declared. Like in Java, it is ordinary text, so it may be a part of a password.
    pub(super) fn warn_of_unknown(&self, name: &str, value: &str) {
        let is_plain = |char: char| char.is_ascii_alphanumeric() || "._-".contains(char);
        let alias = |part: &'_ str| {
            let (alias, _) = part.split_once('}')?.0.split_once(':')?;
            (alias.chars().all(is_plain) && !self.by_alias.contains_key(alias)).then(|| alias.to_owned())
        };
        let Some(alias) = value.split("${").skip(1).find_map(alias) else { return };
        let begin = format!("${{{alias}:");
        let is_whole = value.split(['"', '\'']).any(|part| part.starts_with(&begin));
        tracing::warn!(
            property = name,
            provider = is_whole.then_some(alias),
            "a reference is used as ordinary text, because its provider is unknown: add its name to config.providers, and set \
             config.providers.NAME.class"
        );
    }
}

impl Kind {
    fn of_class(class: &str) -> Option<Self> {
        match class.strip_prefix("org.apache.kafka.common.config.provider.").unwrap_or(class) {
            "EnvVarConfigProvider" | "io.strimzi.kafka.EnvVarConfigProvider" => Some(Self::Environment),
            "FileConfigProvider" => Some(Self::File),
            "DirectoryConfigProvider" => Some(Self::Directory),
            _ => None,
        }
    }
}

impl Provider {
    /// Returns the secret for the part of a reference that follows the alias.
    fn get(&self, name: &str, reference: &str, keeps_space: bool) -> Result<String, PropertyError> {
        match &self.kind {
            Kind::Environment => self.variable(name, reference.strip_prefix(':').unwrap_or(reference)),
            Kind::File => match file_and_key(reference) {
                (file, None) if keeps_space => content(&self.allowed(name, file)?),
                (file, None) => Ok(content(&self.allowed(name, file)?)?.trim_ascii_end().to_owned()),
                (file, Some(key)) => {
                    let properties = syntax::read_java(&self.allowed(name, file)?)?;
                    let found = properties.into_iter().rev().find(|(name, _)| name == key);
                    found
                        .map(|(_, value)| value)
                        .ok_or_else(|| missing(&format!("property {key} in {file}"), name))
                }
            },
            Kind::Directory => match reference.split_once(':') {
                Some((folder, file)) if !file.contains('/') => {
                    content(&self.allowed(name, folder)?.join(file))
                }
                _ => Err(PropertyError::hidden(
                    name,
                    "a reference with a folder and a file in it: ${NAME:FOLDER:FILE}",
                )),
            },
            Kind::Other(class) => Err(PropertyError::hidden(
                name,
                format!(
                    "free of references to the provider {class}, which only Java can run; use Kafka's FileConfigProvider, \
                     DirectoryConfigProvider or EnvVarConfigProvider"
                ),
            )),
        }
    }

    fn variable(&self, name: &str, variable: &str) -> Result<String, PropertyError> {
        if variable.is_empty() || !variable.chars().all(|char| char.is_alphanumeric() || "_.-".contains(char))
        {
            let expected = "without default values or other extensions in references such as ${env:NAME}";
            return Err(PropertyError::hidden(name, expected));
        }
        if let Some((limit, pattern)) = &self.limit
            && !Regex::new(&format!("^(?:{pattern})$")).is_ok_and(|pattern| pattern.is_match(variable))
        {
            let expected = format!("a regular expression that matches {variable}, to which {name} refers");
            return Err(PropertyError::wrong(limit, pattern, &expected));
        }
        std::env::var(variable).map_err(|_| missing(&format!("environment variable {variable}"), name))
    }

    /// Returns the path to read if `allowed.paths` permits it.
    fn allowed(&self, name: &str, path: &str) -> Result<PathBuf, PropertyError> {
        let file = expand_home(Path::new(path));
        let Some((limit, paths)) = self.limit.as_ref().filter(|(_, paths)| !paths.is_empty()) else {
            return Ok(file);
        };
        let file = normalized(&file);
        let mut allowed = paths.split(',').map(|path| normalized(&expand_home(Path::new(path.trim()))));
        if allowed.any(|allowed| allowed.is_absolute() && file.starts_with(allowed)) {
            return Ok(file);
        }
        let expected = format!("a list of absolute paths that includes {path}, to which {name} refers");
        Err(PropertyError::wrong(limit, paths, &expected))
    }
}

/// Splits `PATH:KEY` or `PATH`. Both parts may contain colons; in Java, only the key may.
fn file_and_key(reference: &str) -> (&str, Option<&str>) {
    let exists = |(file, _): &(&str, &str)| expand_home(Path::new(file)).is_file();
    let last = reference.rsplit_once(':').filter(|(_, key)| !key.contains('/'));
    let parts = last.filter(exists).or_else(|| reference.split_once(':').filter(exists)).or(last);
    parts.map_or((reference, None), |(file, key)| (file, Some(key)))
}

/// Removes `..` from a path without following links, like Java.
fn normalized(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in path.components() {
        if part != Component::ParentDir || !normal.pop() {
            normal.push(part);
        }
    }
    normal
}

fn content(file: &Path) -> Result<String, PropertyError> {
    let text = read_text(file).map_err(|error| PropertyError::file("the secret", file, error))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

fn missing(what: &str, name: &str) -> PropertyError {
    PropertyError::missing(what, format!("{name} refers to it"))
}
