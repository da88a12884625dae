//! The configuration of AWS tools: environment variables, and the profiles in two files.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::properties::Secret;

/// The process's environment variables for AWS.
#[derive(Debug, Clone, Default)]
pub(super) struct Environment(HashMap<String, Secret>);

/// The settings of a profile.
#[derive(Debug, Default)]
pub(super) struct Profile(HashMap<String, Secret>);

impl Environment {
    pub(super) fn of_process() -> Self {
        let texts = std::env::vars_os().filter_map(|(name, value)| {
            let name = name.into_string().ok().filter(|name| name.starts_with("AWS_") || name == "HOME")?;
            Some((name, Secret(value.into_string().ok()?)))
        });
        Self(texts.collect())
    }

    /// Returns a variable unless it is empty.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.0.trim()).filter(|value| !value.is_empty())
    }

    /// Returns the name of the default profile.
    pub(super) fn profile(&self) -> &str {
        self.get("AWS_PROFILE").unwrap_or("default")
    }

    /// Reads a profile from both files. The credentials file takes precedence.
    pub(super) fn read_profile(&self, name: &str) -> Result<Option<Profile>, String> {
        let mut found = None;
        for (variable, file, is_config) in
            [("AWS_CONFIG_FILE", "config", true), ("AWS_SHARED_CREDENTIALS_FILE", "credentials", false)]
        {
            let home = || self.get("HOME").map(|home| Path::new(home).join(".aws").join(file));
            let Some(path) = self.get(variable).map(PathBuf::from).or_else(home) else { continue };
            let text = match verbatim_protocol::files::read_text(&path) {
                Ok(text) => text,
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                Err(error) => return Err(format!("{} cannot be read: {error}", path.display())),
            };
            if let Some(settings) = section(&text, name, is_config) {
                found.get_or_insert_with(Profile::default).0.extend(settings);
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
impl<const N: usize> From<[(&str, &str); N]> for Environment {
    fn from(variables: [(&str, &str); N]) -> Self {
        let texts = variables.map(|(name, value)| (name.to_owned(), Secret(value.to_owned())));
        Self(texts.into_iter().collect())
    }
}

impl Profile {
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.0.as_str()).filter(|value| !value.is_empty())
    }
}

/// Returns the settings of a profile in one file, if it exists. In a `config` file, all profiles except the
/// default one have the prefix `profile`.
fn section(text: &str, wanted: &str, is_config: bool) -> Option<HashMap<String, Secret>> {
    let mut found = None;
    let mut is_wanted = false;
    for line in text.lines().filter(|line| !line.starts_with(['#', ';'])) {
        if let Some((title, _)) = line.strip_prefix('[').and_then(|title| title.split_once(']')) {
            let title = title.trim();
            let name = title.strip_prefix("profile").filter(|name| name.starts_with(char::is_whitespace));
            let name = name.filter(|_| is_config).map(str::trim);
            is_wanted = match name {
                Some(name) => name == wanted,
                None => title == wanted && (!is_config || title == "default"),
            };
            if is_wanted {
                found.get_or_insert_with(HashMap::new);
            }
        } else if let (true, Some(found), Some((name, value))) =
            (is_wanted && !line.starts_with(char::is_whitespace), &mut found, line.split_once('='))
        {
            let value = [" #", " ;"]
                .into_iter()
                .fold(value, |value, mark| value.split(mark).next().unwrap_or_default())
                .trim();
            found.insert(name.trim().to_ascii_lowercase(), Secret(value.to_owned()));
        }
    }
    found
}
