//! Client properties, which configure the encryption and authentication of a command's connections.

mod further_names;
mod local;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use serde::Deserialize;
use verbatim_admin::connect::{Bootstrap, Side};
use verbatim_net::client::{self as library, Security};
use verbatim_net::server::Protocol;

use super::Usage;
use super::values::{address, path};
pub(super) use further_names::{FurtherNames, NamedProperties};

/// The broker to connect to if none is specified.
const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";
const DEFAULT_PORT: u16 = 9092;

/// The values of `--command-config` and `--bootstrap-server`.
#[derive(Clone, Copy)]
pub(super) struct GlobalOptions<'a> {
    pub(super) client: &'a Client,
    pub(super) address: Option<&'a str>,
}

/// The contents of client properties. By default, connections are neither encrypted nor authenticated.
#[derive(Clone, Debug, Default)]
pub(super) struct Client {
    pub(super) security: Security,
    /// The value of `bootstrap.servers`.
    servers: Option<String>,
    /// The file that they were read from.
    file: Option<PathBuf>,
}

impl Client {
    pub(super) fn secured(security: Security) -> Self {
        Self { security, ..Self::default() }
    }

    /// Reads the properties of the option `name`.
    pub(super) fn read(properties: Option<&ClientProperties>, name: &str) -> Result<Self, Usage> {
        // Warnings must show which of several files they concern.
        let _option = tracing::warn_span!("read", option = name).entered();
        let (read, file) = match properties {
            None => return Ok(Self::default()),
            Some(ClientProperties::File(file)) => (library::ClientProperties::read(file), Some(file.clone())),
            Some(ClientProperties::Table(table)) => (library::ClientProperties::new(table.clone()), None),
        };
        let client = read.and_then(|read| {
            Ok(Self {
                security: read.security()?,
                servers: read.bootstrap_servers().map(ToOwned::to_owned),
                file,
            })
        });
        client.map_err(|error| Usage(format!("{name}: {error}")))
    }

    /// Returns the arguments with which a command in another folder reads the same file.
    pub(super) fn arguments(&self, option: &str) -> Vec<String> {
        let file = self.file.as_ref().and_then(|file| std::path::absolute(file).ok());
        file.map(|file| vec![option.to_owned(), file.display().to_string()]).unwrap_or_default()
    }

    /// Returns the addresses that are given as an option, or else those in the properties.
    pub(super) fn bootstrap(
        &self,
        place: &str,
        side: Side,
        given: Option<&str>,
    ) -> Result<Option<Bootstrap>, Usage> {
        let option = side.properties;
        let own = self
            .servers
            .as_deref()
            .map(|text| address::bootstrap_servers(&format!("{place}: {option}"), text));
        let addresses = match (given, own) {
            (None, None) => return Ok(None),
            (None, Some(own)) => own?,
            (Some(given), own) => {
                let given = address::brokers(place, side.address, given)?;
                let is_given = |one: &address::Address<'_>| {
                    given.iter().any(|other| other.to_string() == one.to_string())
                };
                if own.is_some_and(|own| !own.is_ok_and(|own| own.iter().all(is_given))) {
                    tracing::warn!(
                        option,
                        "bootstrap.servers has no effect, because --{} replaces it",
                        side.address
                    );
                }
                given
            }
        };
        let protocol = self.security.protocol();
        let mut named = addresses.iter().filter_map(|address| Protocol::named(address.name?));
        if let Some(other) = named.find(|named| named.name() != protocol).map(Protocol::name) {
            tracing::warn!(
                "{other}:// before an address has no effect, and the connection to the {} uses {protocol}: if \
                 that is wrong, set security.protocol={other} in --{option}",
                side.name
            );
        }
        let address = addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        if given.is_none() {
            tracing::info!(option, address, "using bootstrap.servers of the client properties");
        }
        Ok(Some(Bootstrap::new(address, self.security.clone(), side)))
    }

    /// Does the same as [`Self::bootstrap`], but has a host on this machine as the default.
    pub(super) fn bootstrap_or_local(
        &self,
        place: &str,
        side: Side,
        given: Option<&str>,
    ) -> Result<Bootstrap, Usage> {
        let local = || Bootstrap::new(DEFAULT_BOOTSTRAP, self.security.clone(), side);
        if let Some(servers) = self.rivalled_servers(given) {
            tracing::warn!("{}; the command uses bootstrap.servers", choice(side, servers));
        }
        Ok(self.bootstrap(place, side, given)?.unwrap_or_else(local))
    }

    /// Returns `bootstrap.servers` if no address is given, and both defaults exist: the properties name another server than the
    /// one that runs on this machine. Release 0.2.0 chose the latter.
    fn rivalled_servers(&self, given: Option<&str>) -> Option<&str> {
        self.servers.as_deref().filter(|servers| given.is_none() && local::has_rival(servers, DEFAULT_PORT))
    }

    /// Returns an error if release 0.2.0 would have used another cluster on this machine than that of the properties.
    pub(super) async fn check_unambiguous(&self, given: Option<&str>) -> anyhow::Result<()> {
        let Some(servers) = self.rivalled_servers(given) else { return Ok(()) };
        let addresses: Vec<String> =
            address::bootstrap_servers("", servers)?.iter().map(ToString::to_string).collect();
        let named = Bootstrap::new(addresses.join(","), self.security.clone(), Side::CLUSTER);
        let is_ambiguous = local::speaks_kafka(DEFAULT_BOOTSTRAP, &self.security).await
            && !local::has_broker_here(&named, DEFAULT_PORT).await;
        anyhow::ensure!(!is_ambiguous, Usage(choice(Side::CLUSTER, servers)));
        Ok(())
    }
}

/// Describes the choice between the two default addresses.
fn choice(side: Side, servers: &str) -> String {
    format!(
        "--{} must choose between {DEFAULT_BOOTSTRAP}, where a server runs, and bootstrap.servers=`{servers}` in --{}",
        side.address, side.properties
    )
}

/// A file of client properties, or the properties themselves as a table of the configuration file.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "toml::Value")]
pub(super) enum ClientProperties {
    File(PathBuf),
    Table(BTreeMap<String, String>),
}

impl TryFrom<toml::Value> for ClientProperties {
    type Error = String;

    /// Accepts property names with dots both quoted and unquoted; TOML parses the latter as nested tables.
    fn try_from(value: toml::Value) -> Result<Self, Self::Error> {
        match value {
            toml::Value::String(file) => file.parse(),
            toml::Value::Table(_) => {
                let mut properties = BTreeMap::new();
                flatten("", value, &mut properties);
                Ok(Self::Table(properties))
            }
            _ => Err("expected the name of a file of client properties, or a table of them".to_owned()),
        }
    }
}

fn flatten(name: &str, value: toml::Value, properties: &mut BTreeMap<String, String>) {
    let text = match value {
        toml::Value::Table(table) => {
            for (key, value) in table {
                let name = if name.is_empty() { key } else { format!("{name}.{key}") };
                flatten(&name, value, properties);
            }
            return;
        }
        toml::Value::String(text) => text,
        toml::Value::Array(items) => {
            let text = |item: &toml::Value| item.as_str().map_or_else(|| item.to_string(), ToOwned::to_owned);
            items.iter().map(text).collect::<Vec<_>>().join(",")
        }
        other => other.to_string(),
    };
    properties.insert(name.to_owned(), text);
}

impl FromStr for ClientProperties {
    type Err = String;

    fn from_str(file: &str) -> Result<Self, String> {
        path::expand(file).map(Self::File)
    }
}

impl fmt::Debug for ClientProperties {
    /// Omits the values because they may contain secrets.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(file) => write!(formatter, "{}", file.display()),
            Self::Table(table) => formatter.debug_set().entries(table.keys()).finish(),
        }
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn client_properties_can_be_part_of_the_configuration_file() {
        #[derive(Deserialize)]
        struct File {
            config: ClientProperties,
        }
        let read = |text: &str| match toml::from_str::<File>(text).unwrap().config {
            ClientProperties::Table(table) => table,
            ClientProperties::File(file) => BTreeMap::from([("file".to_owned(), file.display().to_string())]),
        };
        let expected = BTreeMap::from([
            ("enable.ssl.certificate.verification".to_owned(), "true".to_owned()),
            ("security.protocol".to_owned(), "SSL".to_owned()),
        ]);
        for text in [
            "config = { 'security.protocol' = 'SSL', 'enable.ssl.certificate.verification' = true }",
            "[config]\nsecurity.protocol = 'SSL'\nenable.ssl.certificate.verification = 'true'",
        ] {
            assert_eq!(read(text), expected);
        }
        assert!(toml::from_str::<File>("config = 123").is_err());
        assert_eq!(read("config = 'client.properties'").get("file").unwrap(), "client.properties");
    }
}
