//! The options `--listen` and `--advertise`, which can be repeated.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use verbatim_broker::Listener;
use verbatim_net::server::{ListenerProperties, Protocol};

use super::super::Usage;
use super::super::exposure::is_exposed;
use super::super::values::address::{Address, split};

/// The default address for clients.
pub(super) const DEFAULT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9092);

/// Returns the listeners of a host.
pub(crate) fn parse_listeners(listen: &[String], advertise: &[String]) -> Result<Vec<Listener>, Usage> {
    let parsed = listen.iter().flat_map(|text| split(text)).map(listener);
    let (mut listeners, hosts): (Vec<_>, Vec<_>) = parsed.collect::<Result<_, _>>()?;
    if listeners.is_empty() {
        listeners.push(Listener::new(DEFAULT));
    }
    Listener::check(&listeners).map_err(|error| Usage(format!("--{error}")))?;
    advertise
        .iter()
        .flat_map(|text| split(text))
        .try_for_each(|text| set_advertised(&mut listeners, text))?;
    for (listener, host) in listeners.iter_mut().zip(hosts) {
        // Like Kafka, the host advertises its name, which is also that in its certificate.
        let named =
            host.map(|host| (host.to_owned(), listener.address.port())).filter(|(_, port)| *port != 0);
        listener.advertise = listener.advertise.take().or(named);
    }
    Ok(listeners)
}

/// Sets the encryption and authentication of each listener. Its protocol is that in `listener.security.protocol.map`, or the
/// one that it is named after. Only loopback addresses have a default, unless plaintext is allowed.
pub(crate) fn protect(
    listeners: &mut [Listener],
    properties: Option<&ListenerProperties>,
    allows_plaintext: bool,
) -> Result<(), Usage> {
    let mut has_effect = false;
    for listener in listeners.iter_mut() {
        let name = listener.name();
        let wrong = |error| Usage(format!("--listener-config, listener {name}: {error}"));
        let mapped = properties.map(|properties| properties.protocol(&name)).transpose().map_err(wrong)?;
        let chosen = mapped.flatten().or_else(|| Protocol::named(&name));
        let protocol = chosen.unwrap_or_default();
        has_effect |= protocol != Protocol::Plaintext || chosen != Protocol::named(&name);
        if protocol == Protocol::Plaintext {
            // A name that is not a protocol may be a mistyped one.
            let is_explicit = if listener.name.is_some() { chosen.is_some() } else { allows_plaintext };
            if is_exposed(listener.address) && !is_explicit {
                return Err(without_protocol(listener));
            }
            continue;
        }
        let Some(properties) = properties else {
            return Err(Usage(format!(
                "--listener-config is required for the protocol {}: a file with the certificate or the users, in the \
                 format of Kafka's server.properties, listen=`{listener}`",
                protocol.name()
            )));
        };
        listener.protection = properties.protection(&name, protocol).map_err(wrong)?;
    }
    // The operator probably expects a protection, unless the file is an unsecured broker's, or each protocol was chosen.
    let expects_more = |properties: &ListenerProperties| {
        let has_other_use = properties.is_of_broker() || properties.has_authorizer() != Ok(false);
        !has_other_use
            || properties.has_security() && listeners.iter().any(|listener| listener.name.is_none())
    };
    if !has_effect && properties.is_some_and(expects_more) {
        let text = "--listener-config has no effect, because no listener is secured: use --listen SASL_SSL://HOST:PORT, or define \
                    the protocol of its name in listener.security.protocol.map";
        return Err(Usage(text.to_owned()));
    }
    Ok(())
}

/// Returns the error for a listener that other machines can reach, although it has no explicit protocol.
fn without_protocol(listener: &Listener) -> Usage {
    let name = listener.name();
    let address = listener.address;
    let remedy = match listener.name {
        None => format!("use SASL_SSL://{address} with --listener-config, or PLAINTEXT://{address}"),
        Some(_) => format!(
            "set listener.security.protocol.map={name}:SASL_SSL in --listener-config, or {name}:PLAINTEXT"
        ),
    };
    Usage(format!(
        "--listen must have a protocol if other machines can reach it: {remedy} in a trusted network, listen=`{listener}`"
    ))
}

/// Logs one warning for all listeners that other machines can reach without encryption.
pub(crate) fn warn_of_plaintext(listeners: &[Listener]) {
    let is_open = |one: &&Listener| is_exposed(one.address) && !one.protection.protocol().is_encrypted();
    let open: Vec<String> = listeners.iter().filter(is_open).map(ToString::to_string).collect();
    if !open.is_empty() {
        tracing::warn!(
            listen = %open.join(","),
            "other machines can connect without encryption: use SASL_SSL unless the network is trusted"
        );
    }
}

/// Parses a listener. Returns its host name too, unless it was given by an IP address.
fn listener(text: &str) -> Result<(Listener, Option<&str>), Usage> {
    let wrong = |mistake: &str| {
        Usage(format!(
            "--listen must be HOST:PORT, such as localhost:9092, or NAME://HOST:PORT, listen=`{text}`: {mistake}"
        ))
    };
    let given = Address::parse(text, None).map_err(wrong)?;
    let address = given.local().map_err(|mistake| wrong(&mistake))?;
    let is_name = !given.host.is_empty() && given.to_string().parse::<SocketAddr>().is_err();
    Ok((
        Listener { name: given.name.map(ToOwned::to_owned), ..Listener::new(address) },
        is_name.then_some(given.host),
    ))
}

/// Sets the advertised address of the listener with the same name. Without a name, it belongs to the only listener or to
/// the one without a name.
fn set_advertised(listeners: &mut [Listener], text: &str) -> Result<(), Usage> {
    let wrong = |expected: &str| Err(Usage(format!("--advertise must be {expected}, advertise=`{text}`")));
    let Ok(Address { name, host, port }) = Address::remote(text, None) else {
        return wrong("HOST:PORT or NAME://HOST:PORT");
    };
    let names = listeners.iter().map(Listener::name).collect::<Vec<_>>().join(", ");
    let listener = match (name.map(str::to_uppercase), listeners) {
        (None, [only]) => Some(only),
        (None, all) => all.iter_mut().find(|listener| listener.name.is_none()),
        (Some(name), all) => all.iter_mut().find(|listener| listener.name() == name),
    };
    match listener.map(|listener| listener.advertise.replace((host.to_owned(), port))) {
        Some(None) => Ok(()),
        Some(Some(_)) => wrong("given only once for each listener"),
        None => wrong(&format!("NAME://HOST:PORT with the name of a listener ({names})")),
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn parsed(listen: &[&str], advertise: &[&str]) -> Result<Vec<Listener>, String> {
        let texts = |texts: &[&str]| texts.iter().map(ToString::to_string).collect::<Vec<_>>();
        parse_listeners(&texts(listen), &texts(advertise)).map_err(|error| error.to_string())
    }

    #[test]
    fn each_listener_has_its_own_addresses() {
        let host = |name: &str| Some((name.to_owned(), 1));
        let all = parsed(&["127.0.0.1:0", " internal://[::1]:0"], &["INTERNAL://in:1", "out:1"]).unwrap();
        let all: Vec<_> = all.into_iter().map(|one| (one.name(), one.advertise)).collect();
        assert_eq!(all, [("PLAINTEXT".to_owned(), host("out")), ("INTERNAL".to_owned(), host("in"))]);
        let only = parsed(&["A://127.0.0.1:0"], &["[::1]:1"]).unwrap().remove(0);
        assert_eq!(only.advertise, host("::1"));
        let named = parsed(&["A://localhost:1, B://localhost:2,"], &["B://out:1,"]).unwrap();
        let named: Vec<_> = named.into_iter().map(|one| (one.to_string(), one.advertise)).collect();
        assert_eq!(
            named,
            [("A://127.0.0.1:1".to_owned(), host("localhost")), ("B://127.0.0.1:2".to_owned(), host("out"))]
        );
        // This address is documented in the help.
        assert_eq!(parsed(&[], &[]).unwrap().remove(0).to_string(), "127.0.0.1:9092");
    }

    #[test]
    fn invalid_listeners_are_named_with_a_remedy() {
        let one = "A://127.0.0.1:1";
        let other = "B://127.0.0.1:2";
        for (listen, advertise, expected) in [
            (&["localhost"][..], &[][..], "or NAME://HOST:PORT, listen=`localhost`: the port is missing"),
            (&["://127.0.0.1:1"], &[], "NAME://HOST:PORT, listen=`://127.0.0.1:1`"),
            (&[","], &[], "--listen must be HOST:PORT"),
            (&[one, "a://127.0.0.1:2"], &[], "a name that no other listener has, listen=`a://127.0.0.1:2`"),
            (&["127.0.0.1:1", "127.0.0.1:2"], &[], "a name that no other listener has, listen=`127.0.0.1:2`"),
            (&[one, "B://127.0.0.1:1"], &[], "--listen must be an address that no other listener has"),
            (&[one], &["host"], "--advertise must be HOST:PORT or NAME://HOST:PORT, advertise=`host`"),
            (&[one], &["host:70000"], "--advertise must be HOST:PORT or"),
            (&[one], &["A://:9092"], "--advertise must be HOST:PORT or"),
            (&[one, other], &["host:1"], "with the name of a listener (A, B), advertise=`host:1`"),
            (&[one, other], &["C://host:1"], "with the name of a listener (A, B), advertise=`C://host:1`"),
            (&[one], &["host:1", "a://host:2"], "given only once for each listener, advertise=`a://host:2`"),
        ] {
            let error = parsed(listen, advertise).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
