//! The configuration file in TOML, which has the same options with the same names.

use std::path::Path;

use serde::Deserialize;
use verbatim_protocol::files::read_text;

use super::budgets::Budgets;
use super::client::ClientProperties;
use super::gateway::GatewayOptions;
use super::mirror::MirrorOptions;
use super::output::Output;
use super::serve::ServeOptions;
use super::values::joined;
use super::{Usage, verify};
use crate::terminal::LogFormat;

/// The contents of the configuration file.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Settings {
    pub(super) log_format: Option<LogFormat>,
    pub(super) output: Option<Output>,
    #[serde(default, deserialize_with = "joined")]
    pub(super) bootstrap_server: Option<String>,
    pub(super) command_config: Option<ClientProperties>,
    #[serde(default)]
    pub(super) serve: ServeOptions,
    #[serde(default)]
    pub(super) gateway: GatewayOptions,
    #[serde(default)]
    pub(super) mirror: MirrorOptions,
    #[serde(default)]
    pub(super) verify: verify::VerifyOptions,
    #[serde(default)]
    pub(super) budgets: Budgets,
}

impl Settings {
    /// Reads the file if a path is given.
    pub(super) fn read(path: Option<&Path>) -> anyhow::Result<Self> {
        let Some(path) = path else { return Ok(Self::default()) };
        let shown = path.display();
        let text = read_text(path)
            .map_err(|error| Usage(format!("cannot read the configuration file, file=`{shown}`: {error}")))?;
        let read = toml::from_str(&text);
        read.map_err(|error: toml::de::Error| {
            // The line itself is omitted because it may contain a password.
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            let line = before.matches('\n').count().saturating_add(1);
            let problem = error.message().lines().next().unwrap_or_default();
            Usage(format!("invalid configuration file, file=`{shown}`, line=`{line}`: {problem}")).into()
        })
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_the_names_of_the_flags_and_no_others() {
        let text = "log-format = 'json'\n[serve]\ndata = 'd'\nflush = 'interval'\n\
                    flush-interval-ms = 5\n[serve.module]\nmine = 'm.wasm'\n";
        let settings: Settings = toml::from_str(text).unwrap();
        assert_eq!(settings.log_format, Some(LogFormat::Json));
        assert_eq!(settings.serve.data.as_deref(), Some(Path::new("d")));
        let error = toml::from_str::<Settings>("[serve]\nlisen = \"x\"\n").unwrap_err();
        assert!(error.to_string().contains("lisen"), "{error}");
        for table in ["[mirror]", "[[serve.mirror]]", "[verify]"] {
            assert!(toml::from_str::<Settings>(&format!("{table}\ntopics = ['a']\n")).is_ok());
            let error = toml::from_str::<Settings>(&format!("{table}\ntopic = ['a']\n")).unwrap_err();
            assert!(error.to_string().contains("topic"), "{error}");
        }
    }
}
