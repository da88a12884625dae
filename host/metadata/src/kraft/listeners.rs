//! Compares the listeners of this host with those of the cluster's brokers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::{Endpoint, JoinError};
use crate::Image;
use crate::image::Listener;

/// The security protocols in the order of Kafka's numbers.
const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

/// Gives the only listener of a host the name of the brokers' only listener.
pub(super) fn adopt_name(endpoints: &mut [Endpoint], image: &Image) {
    let names: BTreeSet<&str> = of_brokers(image).map(|listener| listener.name.as_str()).collect();
    if let [own] = endpoints
        && let Some(name) = names.first().filter(|_| names.len() == 1)
    {
        (*name).clone_into(&mut own.name);
    }
}

/// Checks that the host has a listener for each name that a stock broker has. Clients and followers connect to all
/// brokers by one name.
pub(super) fn check(endpoints: &[Endpoint], image: &Image) -> Result<(), JoinError> {
    let required: BTreeSet<&str> = of_brokers(image).map(|listener| listener.name.as_str()).collect();
    let is_missing = |name: &&str| endpoints.iter().all(|own| own.name != **name);
    let missing: Vec<&str> = required.iter().copied().filter(is_missing).collect();
    if missing.is_empty() {
        endpoints.iter().try_for_each(|own| check_protocol(own, image))?;
        return check_addresses(endpoints, image);
    }
    let options: Vec<String> = required.iter().map(|name| format!("--listen {name}://IP:PORT")).collect();
    Err(JoinError::Listeners { missing: missing.join(", "), options: options.join(" ") })
}

/// Checks that clients can use the same settings for this host as for the other brokers.
fn check_protocol(own: &Endpoint, image: &Image) -> Result<(), JoinError> {
    let differs = |other: &&Listener| other.name == own.name && other.protocol != own.protocol;
    let Some(other) = of_brokers(image).find(differs) else { return Ok(()) };
    let named = |number| usize::try_from(number).ok().and_then(|number| PROTOCOLS.get(number).copied());
    let [expected, found] =
        [other.protocol, own.protocol].map(|number| named(number).unwrap_or("another protocol"));
    Err(JoinError::Protocol { name: own.name.clone(), expected, found })
}

/// Checks that the other brokers can connect to the advertised addresses, as far as the addresses show this.
fn check_addresses(endpoints: &[Endpoint], image: &Image) -> Result<(), JoinError> {
    let is_unspecified = |host: &str| host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified());
    let is_local =
        |host: &str| host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let are_remote = of_brokers(image).any(|listener| !is_local(&listener.host));
    let unusable =
        endpoints.iter().find(|own| is_unspecified(&own.host) || (are_remote && is_local(&own.host)));
    match unusable {
        None => Ok(()),
        Some(own) => Err(JoinError::Advertised { address: format!("{}:{}", own.host, own.port) }),
    }
}

fn of_brokers(image: &Image) -> impl Iterator<Item = &Listener> {
    let stock = image.brokers.values().filter(|broker| !broker.is_host);
    stock.flat_map(|broker| &broker.listeners)
}

#[cfg(test)]
#[expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::image::Broker;

    fn image(brokers: &[(bool, &[(&str, i16)])]) -> Image {
        let listener = |(name, protocol): &(&str, i16)| Listener {
            name: (*name).to_owned(),
            host: "kafka".to_owned(),
            port: 9092,
            protocol: *protocol,
        };
        let broker = |(is_host, listeners): &(bool, &[(&str, i16)])| {
            Arc::new(Broker {
                listeners: listeners.iter().map(listener).collect(),
                is_host: *is_host,
                ..Broker::default()
            })
        };
        Image { brokers: (1..).zip(brokers.iter().map(broker)).collect(), ..Image::default() }
    }

    fn endpoints(names: &[&str]) -> Vec<Endpoint> {
        let endpoint = |name: &&str| Endpoint {
            name: (*name).to_owned(),
            host: "host".to_owned(),
            port: 1,
            protocol: 0,
        };
        names.iter().map(endpoint).collect()
    }

    #[test]
    fn a_host_has_the_listeners_of_all_stock_brokers() {
        let image = image(&[
            (false, &[("INTERNAL", 0)]),
            (false, &[("INTERNAL", 0), ("CLIENTS", 0)]),
            (true, &[("OWN", 0)]),
        ]);
        let checked = |names: &[&str]| check(&endpoints(names), &image).map_err(|error| error.to_string());
        assert_eq!(checked(&["CLIENTS", "MORE", "INTERNAL"]), Ok(()));
        let error = "the brokers have listeners that this host lacks: CLIENTS; start it with --listen \
                     CLIENTS://IP:PORT --listen INTERNAL://IP:PORT";
        assert_eq!(checked(&["INTERNAL"]), Err(error.to_owned()));
    }

    #[test]
    fn other_brokers_can_connect_to_the_advertised_address() {
        let image = image(&[(false, &[("A", 0)])]);
        let checked = |host: &str| {
            let own = Endpoint { name: "A".to_owned(), host: host.to_owned(), port: 1, protocol: 0 };
            check(&[own], &image).is_ok()
        };
        assert!(checked("host") && checked("10.0.0.1"));
        assert!(!checked("0.0.0.0") && !checked("::") && !checked("127.0.0.1") && !checked("localhost"));
    }

    #[test]
    fn a_listener_has_the_protocol_of_the_other_brokers() {
        let image = image(&[(false, &[("INTERNAL", 0), ("CLIENTS", 3)])]);
        let mut own = endpoints(&["INTERNAL", "CLIENTS"]);
        let error = check(&own, &image).unwrap_err().to_string();
        assert!(error.contains("listener `CLIENTS` must use SASL_SSL"), "{error}");
        own[1].protocol = 3;
        assert!(check(&own, &image).is_ok());
    }

    #[test]
    fn an_only_listener_adopts_the_only_name() {
        let adopted = |own: &[&str], brokers| {
            let mut own = endpoints(own);
            adopt_name(&mut own, &image(brokers));
            own.into_iter().map(|own| own.name).collect::<Vec<_>>()
        };
        assert_eq!(adopted(&["PLAINTEXT"], &[(false, &[("A", 0)]), (true, &[("B", 0)])]), ["A"]);
        assert_eq!(adopted(&["PLAINTEXT"], &[(false, &[("A", 0), ("B", 0)])]), ["PLAINTEXT"]);
        assert_eq!(adopted(&["PLAINTEXT", "C"], &[(false, &[("A", 0)])]), ["PLAINTEXT", "C"]);
        assert_eq!(adopted(&["PLAINTEXT"], &[]), ["PLAINTEXT"]);
    }
}
