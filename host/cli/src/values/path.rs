//! Paths, which may begin with `~` also where no shell has replaced it.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Command;
use clap::builder::{PathBufValueParser, TypedValueParser as _};
use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer};
use verbatim_protocol::files::expand_home;

/// Replaces a leading `~`. Refuses a path for which a command would create a folder such as `~` or `~user`.
pub(crate) fn expand(path: impl AsRef<Path>) -> Result<PathBuf, String> {
    let path = expand_home(path.as_ref());
    if path.as_os_str().as_encoded_bytes().starts_with(b"~") && !path.exists() {
        return Err(format!("the home folder in `{}` is unknown; write the whole path", path.display()));
    }
    Ok(path)
}

/// Applies [`expand`] to all arguments that are paths, in all subcommands.
pub(crate) fn expand_arguments(command: Command) -> Command {
    let expanded =
        command.mut_args(|argument| match argument.get_value_parser().type_id() == TypeId::of::<PathBuf>() {
            true => argument.value_parser(PathBufValueParser::new().try_map(expand)),
            false => argument,
        });
    expanded.mut_subcommands(expand_arguments)
}

/// Reads a path from the configuration file.
pub(crate) fn one<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<PathBuf>, D::Error> {
    expand(PathBuf::deserialize(deserializer)?).map(Some).map_err(D::Error::custom)
}

/// Reads a table of paths from the configuration file.
pub(crate) fn named<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, PathBuf>, D::Error> {
    let expanded = |(name, path): (String, PathBuf)| Ok((name, expand(path).map_err(D::Error::custom)?));
    BTreeMap::deserialize(deserializer)?.into_iter().map(expanded).collect()
}

/// Files with the names that they are given.
pub(crate) type NamedFiles = Vec<(String, PathBuf)>;

/// Parses NAME=FILE, or several separated by commas.
pub(crate) fn named_files(text: &str) -> Result<NamedFiles, String> {
    text.trim().trim_end_matches(',').split(',').map(str::trim).map(named_file).collect()
}

fn named_file(text: &str) -> Result<(String, PathBuf), String> {
    match super::key_value(text) {
        Some((name, file)) if !name.is_empty() && !file.is_empty() => Ok((name.to_owned(), expand(file)?)),
        _ => Err("expected NAME=FILE".to_owned()),
    }
}
