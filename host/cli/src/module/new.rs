//! `verbatim module new`: creates the project of a new module.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use serde::Serialize;
use verbatim_broker::properties::DEFAULT_MODULE;
use verbatim_protocol::files::expand_home;

use super::super::output::Output;
use super::super::{Usage, values};
use super::templates::{self, ADMISSION, KIT_PATH, PROGRAM_LINK};

/// Create the project of a new rule or admission module, with an example and its test
#[derive(Debug, Args)]
pub(crate) struct New {
    /// Name of the module: lowercase letters, digits and hyphens, beginning with a letter
    name: String,
    /// Create a rule, which judges single records, in this language [default: an admission module in Rust]
    #[arg(long, value_enum, ignore_case = true)]
    language: Option<Language>,
    /// Create a complete rule in Rust
    #[arg(long, value_enum)]
    template: Option<Template>,
    /// Folder to create [default: the name]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Location of the library for modules in Rust: a clone of this project, or its URL [default: a copy in the new folder]
    #[arg(long, env = "VERBATIM_KIT", value_name = "DIR|URL")]
    kit: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Language {
    Rust,
    #[value(alias = "golang")]
    Go,
    #[value(alias = "js")]
    Javascript,
    #[value(alias = "py")]
    Python,
    C,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Template {
    /// Validates values against the JSON Schema of their topic
    JsonSchema,
}

/// The maximum length of a name, which becomes part of file names and config keys.
const NAME_LEN_MAX: usize = 64;

#[derive(Serialize)]
struct Written<'a> {
    name: &'a str,
    dir: &'a Path,
    files: Vec<&'a str>,
    kit: &'a str,
}

impl Written<'_> {
    /// Returns the next steps. Those of a rule are in its README, and an admission module has none.
    fn text(&self, readme: Option<&String>) -> Vec<String> {
        let Self { name, dir, .. } = self;
        let kind = if readme.is_some() { "rule" } else { "module" };
        let mut lines =
            vec![format!("created {kind} {name} in {}; next steps in this folder:", dir.display())];
        if self.files.contains(&"Cargo.toml") {
            lines.push("  cargo test".to_owned());
        }
        match readme {
            Some(readme) => {
                let steps = readme.lines().filter(|line| line.starts_with("verbatim "));
                lines.extend(steps.map(|step| format!("  {step}")));
            }
            None => lines.extend([
                "  verbatim module build".to_owned(),
                format!("  verbatim module deploy {name}.wasm --topics orders --data DIR"),
                "to judge the content of records, create a rule with --language instead".to_owned(),
            ]),
        }
        lines
    }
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
        let template = self.template()?;
        let is_rust = self.language.is_none_or(|language| language == Language::Rust);
        if template != ADMISSION && name == DEFAULT_MODULE {
            return Err(values::wrong(
                "module new",
                "name",
                name,
                "another name than that of the default module",
            )
            .into());
        }
        let kit = if is_rust { self.kit()? } else { String::new() };
        let dir = self.dir.clone().unwrap_or_else(|| PathBuf::from(name));
        if dir.exists() {
            let expected = "a folder that does not exist yet";
            return Err(values::wrong("module new", "dir", &dir.display().to_string(), expected).into());
        }
        let own = templates::project(&template, name, &kit);
        let mut others =
            if is_rust && self.kit.is_none() { templates::kit()? } else { templates::Files::new() };
        others.extend(templates::contract().map(|(file, text)| (file, text.to_owned())));
        for (file, text) in own.iter().chain(&others) {
            let path = dir.join(file);
            path.parent()
                .map_or(Ok(()), fs::create_dir_all)
                .and_then(|()| fs::write(&path, text))
                .with_context(|| format!("cannot write the file, file=`{}`", path.display()))?;
        }
        if is_rust {
            // Where links are not possible, tests look in PATH.
            let _ = env::current_exe().and_then(|program| symlink(program, dir.join(PROGRAM_LINK)));
        }
        let written = Written { name, dir: &dir, files: own.keys().map(String::as_str).collect(), kit: &kit };
        output.write("project", &written, || written.text(own.get("README.md")))
    }

    /// Returns the folder of the template.
    fn template(&self) -> Result<String, Usage> {
        let value = match (self.template, self.language) {
            (Some(template), None | Some(Language::Rust)) => template.to_possible_value(),
            (Some(_), Some(_)) => {
                return Err(Usage(
                    "module new: this template is written in Rust: leave out --language".to_owned(),
                ));
            }
            (None, language) => language.and_then(|language| language.to_possible_value()),
        };
        Ok(value.as_ref().map_or(ADMISSION, |value| value.get_name()).to_owned())
    }

    /// Returns the location of the kit as it is written in the manifest: `path = ".."` or `git = ".."`.
    fn kit(&self) -> anyhow::Result<String> {
        let quoted = |text: &str| toml::Value::from(text).to_string();
        let Some(place) = self.kit.as_deref() else { return Ok(format!("path = {}", quoted(KIT_PATH))) };
        if place.contains("://") {
            return Ok(format!("git = {}", quoted(place)));
        }
        // Cargo does not accept the short form of an address for SSH.
        if let Some((host, path)) =
            place.split_once(':').filter(|(host, _)| host.contains('@') && !host.contains('/'))
        {
            return Ok(format!("git = {}", quoted(&format!("ssh://{host}/{path}"))));
        }
        let folder = expand_home(Path::new(place));
        let path =
            [folder.join("guest/kit"), folder].into_iter().find(|path| path.join("Cargo.toml").is_file());
        let path = path.and_then(|path| path.canonicalize().ok());
        let expected =
            "a clone of this project, its folder guest/kit, or the URL of its git repository (--kit DIR|URL)";
        let path = path
            .as_deref()
            .and_then(Path::to_str)
            .ok_or_else(|| values::wrong("module new", "kit", place, expected))?;
        Ok(format!("path = {}", quoted(path)))
    }
}

/// Returns true if the name is valid for a cargo package and as the beginning of a topic's config.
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
    fn every_template_has_a_test_and_no_placeholder() {
        let languages = Language::value_variants().iter().filter_map(ValueEnum::to_possible_value);
        let rules =
            languages.chain(Template::value_variants().iter().filter_map(ValueEnum::to_possible_value));
        for template in rules.map(|value| value.get_name().to_owned()).chain([ADMISSION.to_owned()]) {
            let files = templates::project(&template, "mine", "path = 'kit'");
            assert!(files.contains_key("scenarios.toml") && files.contains_key(".gitignore"), "{template}");
            for (file, text) in files {
                let left =
                    ["MODULE_NAME", "{ KIT }", "REQUIREMENTS"].map(|placeholder| text.contains(placeholder));
                assert_eq!(left, [false; 3], "{template}: {file}");
            }
        }
    }
}
