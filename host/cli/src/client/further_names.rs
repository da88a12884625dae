//! The further names of `--bootstrap-server` and `--command-config`, with which a command says whether they mean the old or the
//! new cluster.

use clap::ArgMatches;
use clap::parser::ValueSource;
use verbatim_admin::Usage;

use super::ClientProperties;

/// These options take precedence over the global ones.
#[derive(Default)]
pub(crate) struct FurtherNames {
    pub(crate) source: Option<String>,
    pub(crate) properties: Option<NamedProperties>,
}

/// Client properties with the option that has given them, which messages must name.
pub(crate) struct NamedProperties {
    pub(crate) option: &'static str,
    pub(crate) properties: ClientProperties,
}

impl NamedProperties {
    pub(crate) fn new(option: &'static str, properties: Option<ClientProperties>) -> Option<Self> {
        properties.map(|properties| Self { option, properties })
    }
}

impl FurtherNames {
    /// Refuses a global flag with another value, because its user expects it to have an effect.
    pub(crate) fn check(&self, matches: &ArgMatches) -> Result<(), Usage> {
        let refusal = |further: &str, global: &str| {
            Usage(format!(
                "--{further} and --{global} are two names of one option here, but have different values; remove one of them"
            ))
        };
        if let Some(source) = &self.source
            && flag::<String>(matches, "bootstrap_server").is_some_and(|global| global != source)
        {
            return Err(refusal("source", "bootstrap-server"));
        }
        if let Some(NamedProperties { option, properties }) = &self.properties
            && flag::<ClientProperties>(matches, "command_config").is_some_and(|global| global != properties)
        {
            return Err(refusal(option, "command-config"));
        }
        Ok(())
    }
}

/// Returns the value of a flag. An environment variable may be meant for other commands.
fn flag<'a, T: Clone + Send + Sync + 'static>(matches: &'a ArgMatches, id: &str) -> Option<&'a T> {
    matches.get_one(id).filter(|_| matches.value_source(id) == Some(ValueSource::CommandLine))
}
