//! `verbatim module new`: creates the crate of a new module.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use serde::Serialize;
use verbatim::wire::files::expand_home;

use super::super::output::Output;
use super::super::values;

/// Create the crate of a new module in Rust, with an example rule, tests and scenarios
#[derive(Debug, Args)]
pub(in super::super) struct New {
    /// Name of the module: lowercase letters, digits and hyphens, beginning with a letter
    name: String,
    /// Folder to create [default: the name]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Location of the library for modules: the folder guest/kit of this project, or the URL of a git repository that
    /// contains it
    #[arg(long, env = "VERBATIM_KIT", value_name = "DIR|URL")]
    kit: Option<String>,
}

/// The templates of a new module's files. They contain [`NAME`] and [`KIT`] as placeholders for the name and the
/// dependency.
const FILES: [(&str, &str); 4] = [
    ("Cargo.toml", include_str!("../../../../guest/kit/template/manifest.toml")),
    ("src/lib.rs", include_str!("../../../../guest/kit/template/lib.rs")),
    ("scenarios.toml", include_str!("../../../../guest/kit/template/scenarios.toml")),
    (".gitignore", include_str!("../../../../guest/kit/template/gitignore")),
];

const NAME: &str = "MODULE_NAME";
const KIT: &str = "{ KIT }";

/// The location of the kit in the sources from which this command was built, if they still exist.
const BUILT_FROM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../guest/kit");

/// The maximum length of a name, which becomes part of file names and property keys.
const NAME_LEN_MAX: usize = 64;

#[derive(Serialize)]
struct Written<'a> {
    name: &'a str,
    dir: &'a Path,
    files: Vec<&'a str>,
    kit: &'a str,
}

impl New {
    pub(super) fn run(self, output: Output) -> anyhow::Result<()> {
        let name = &self.name;
        if !is_name(name) {
            let expected = format!(
                "1 to {NAME_LEN_MAX} lowercase letters, digits and hyphens, beginning with a letter and not ending with a hyphen"
            );
            return Err(values::wrong("module new", "name", name, &expected).into());
        }
        let kit = self.kit()?;
        let dir = self.dir.clone().unwrap_or_else(|| PathBuf::from(name));
        if dir.exists() {
            let expected = "a folder that does not exist yet";
            return Err(values::wrong("module new", "dir", &dir.display().to_string(), expected).into());
        }
        for (file, template) in FILES {
            let path = dir.join(file);
            let text = template.replace(NAME, name).replace(KIT, &format!("{{ {kit} }}"));
            path.parent()
                .map_or(Ok(()), fs::create_dir_all)
                .and_then(|()| fs::write(&path, text))
                .with_context(|| format!("cannot write the file, file=`{}`", path.display()))?;
        }
        let files = FILES.iter().map(|(file, _)| *file).collect();
        let written = Written { name, dir: &dir, files, kit: &kit };
        output.write("project", &written, || {
            vec![
                format!("created module {name} in {}; next steps in this folder:", dir.display()),
                "  cargo test".to_owned(),
                "  verbatim module build".to_owned(),
                format!("  verbatim module swap NAME {name}.wasm --data DIR"),
            ]
        })
    }

    /// Returns the location of the kit as it is written in the manifest: `path = ".."` or `git = ".."`.
    fn kit(&self) -> anyhow::Result<String> {
        let quoted = |text: &str| toml::Value::from(text).to_string();
        let place = self.kit.as_deref().unwrap_or(BUILT_FROM);
        if place.contains("://") {
            return Ok(format!("git = {}", quoted(place)));
        }
        let path = expand_home(Path::new(place))
            .canonicalize()
            .ok()
            .filter(|path| path.join("Cargo.toml").is_file());
        let path = path.as_deref().and_then(Path::to_str);
        let expected = "the folder guest/kit of this project, or the URL of a git repository that contains it (--kit DIR|URL)";
        let path = path.ok_or_else(|| values::wrong("module new", "kit", place, expected))?;
        Ok(format!("path = {}", quoted(path)))
    }
}

/// Returns true if the name is valid for a cargo package and as the beginning of a topic's property.
fn is_name(name: &str) -> bool {
    let legal = |char: char| char.is_ascii_lowercase() || char.is_ascii_digit() || char == '-';
    name.len() <= NAME_LEN_MAX
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && !name.ends_with('-')
        && name.chars().all(legal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_valid_for_packages_and_properties() {
        for name in ["a", "strict", "one-record", "v2", &"a".repeat(NAME_LEN_MAX)] {
            assert!(is_name(name), "{name}");
        }
        for name in
            ["", "A", "2a", "-a", "a-", "a_b", "a.b", "a/b", "..", "größe", &"a".repeat(NAME_LEN_MAX + 1)]
        {
            assert!(!is_name(name), "{name}");
        }
    }

    #[test]
    fn every_placeholder_is_replaced() {
        let has = |wanted: &str| FILES.iter().filter(|(_, template)| template.contains(wanted)).count();
        assert_eq!((has(NAME), has(KIT)), (3, 1));
    }
}
