//! The addresses of brokers, and those to listen on.

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};

use super::super::Usage;
use super::wrong;

/// The port of Kafka.
const USUAL_PORT: u16 = 9092;

/// An address in the form `[NAME://]HOST:PORT`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Address<'a> {
    /// The name of a listener or a protocol.
    pub(crate) name: Option<&'a str>,
    /// A name or an IP address without brackets. It is empty in `:PORT`.
    pub(crate) host: &'a str,
    pub(crate) port: u16,
}

impl<'a> Address<'a> {
    /// Parses an address, or returns its mistake.
    pub(crate) fn parse(text: &'a str, default_port: Option<u16>) -> Result<Self, &'static str> {
        let text = text.trim().trim_end_matches('/');
        let (name, rest) = text.split_once("://").map_or((None, text), |(name, rest)| (Some(name), rest));
        if name == Some("") {
            return Err("the name before :// is missing");
        }
        let (host, port) = match rest.rsplit_once(':').filter(|_| !rest.ends_with(']')) {
            Some((host, port)) => {
                (host, Some(port.parse().map_err(|_| "the port is not a number up to 65535")?))
            }
            None => (rest, default_port),
        };
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let is_name = host.chars().all(|char| char.is_alphanumeric() || "-._".contains(char));
        let without_zone = host.split_once('%').map_or(host, |(address, _)| address);
        if !is_name && without_zone.parse::<Ipv6Addr>().is_err() {
            return Err("the host is neither a name nor an IP address");
        }
        Ok(Self { name, host, port: port.ok_or("the port is missing")? })
    }

    /// Parses an address to connect to.
    pub(crate) fn remote(text: &'a str, default_port: Option<u16>) -> Result<Self, &'static str> {
        let address = Self::parse(text, default_port)?;
        if address.host.is_empty() { Err("the host is missing") } else { Ok(address) }
    }

    /// Returns the IP address to listen on. Like Kafka, it prefers IPv4, and takes a missing host for all interfaces.
    pub(crate) fn local(&self) -> Result<SocketAddr, String> {
        if self.host.is_empty() {
            return Ok((Ipv4Addr::UNSPECIFIED, self.port).into());
        }
        let found =
            self.to_string().to_socket_addrs().map_err(|error| format!("the host is unknown ({error})"))?;
        found.min_by_key(SocketAddr::is_ipv6).ok_or_else(|| "the host has no address".to_owned())
    }
}

impl fmt::Display for Address<'_> {
    /// Writes HOST:PORT.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') {
            write!(formatter, "[{host}]:{port}")
        } else {
            write!(formatter, "{host}:{port}")
        }
    }
}

/// Splits a list of addresses at commas and white space. A list without any yields one empty text, which is not a valid address.
pub(crate) fn split(text: &str) -> Vec<&str> {
    let all = text.split(|char: char| char == ',' || char.is_whitespace()).filter(|one| !one.is_empty());
    let all: Vec<&str> = all.collect();
    if all.is_empty() { vec![""] } else { all }
}

/// Parses the addresses of brokers in an option.
pub(crate) fn brokers<'a>(place: &str, field: &str, text: &'a str) -> Result<Vec<Address<'a>>, Usage> {
    parse_brokers(place, field, text, None)
}

/// Parses `bootstrap.servers`, where librdkafka has a default port.
pub(crate) fn bootstrap_servers<'a>(place: &str, text: &'a str) -> Result<Vec<Address<'a>>, Usage> {
    parse_brokers(place, "bootstrap.servers", text, Some(USUAL_PORT))
}

fn parse_brokers<'a>(
    place: &str,
    field: &str,
    text: &'a str,
    port: Option<u16>,
) -> Result<Vec<Address<'a>>, Usage> {
    if text.contains(['@', '=']) {
        return Err(Usage(format!(
            "{place}: {field} must be HOST:PORT without a login, which belongs in the client properties"
        )));
    }
    let all: Result<_, _> = split(text).into_iter().map(|one| Address::remote(one, port)).collect();
    all.map_err(|mistake| {
        let error = wrong(place, field, text, "HOST:PORT, or several separated by commas");
        Usage(format!("{error}: {mistake}; an example is kafka.example:{USUAL_PORT}"))
    })
}

/// Parses the address of an option that is not a listener for Kafka's clients, and finds its IP address.
pub(crate) fn listening(place: &str, field: &str, text: Option<&str>) -> Result<Option<SocketAddr>, Usage> {
    let Some(text) = text else { return Ok(None) };
    let found = Address::parse(text, None).map_err(str::to_owned).and_then(|address| match address.name {
        // Any other protocol could promise an encryption that it does not enable.
        None | Some("http") => address.local(),
        Some(_) => Err("the protocol cannot be chosen here".to_owned()),
    });
    let error = |mistake| {
        Usage(format!("{}: {mistake}", wrong(place, field, text, "HOST:PORT, such as localhost:9100")))
    };
    found.map(Some).map_err(error)
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn shown(addresses: Result<Vec<Address<'_>>, Usage>) -> String {
        let joined =
            |all: Vec<Address<'_>>| all.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        addresses.map_or_else(|error| error.to_string(), joined)
    }

    #[test]
    fn brokers_are_read_as_people_type_them() {
        for text in ["a:1,[::1]:2", " SASL_SSL://a:1 , ::1:2, ", "a:1/ x://[::1]:2", ",a:1,,\n[::1]:2"] {
            assert_eq!(shown(brokers("p", "f", text)), "a:1,[::1]:2");
        }
        assert_eq!(shown(bootstrap_servers("p", "a,[::1]")), "a:9092,[::1]:9092");
        for (text, mistake) in [
            ("a:1,b", "the port is missing"),
            ("[::1]", "the port is missing"),
            (" , ", "the port is missing"),
            (":1", "the host is missing"),
            ("a:70000", "not a number"),
            ("a:1;b:2", "neither a name"),
            ("::1", "neither a name"),
            ("user:geheim@a:1", "without a login"),
        ] {
            let error = shown(brokers("p", "f", text));
            assert!(error.contains(mistake) && !error.contains("geheim"), "{error}");
        }
    }

    #[test]
    fn addresses_to_listen_on_can_have_host_names() {
        for (text, expected) in
            [("localhost:1", "127.0.0.1:1"), ("http://[::1]:1", "[::1]:1"), (":1", "0.0.0.0:1")]
        {
            assert_eq!(listening("p", "f", Some(text)).unwrap(), expected.parse().ok());
        }
        for text in ["9100", "https://localhost:1"] {
            assert!(listening("p", "f", Some(text)).is_err(), "{text}");
        }
    }
}
