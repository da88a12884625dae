//! Selects the rack that a host registers.
//!
//! Kafka's `StripedReplicaPlacer` takes one broker of each rack in turn, and a fenced one when the running ones of that rack are used
//! up. Brokers without a rack form one of their own. In the rack with the most running brokers, a stopped host therefore gets a
//! replica only after all running brokers have one.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::features::has_cordons;
use crate::Image;

/// The name of a rack, or `None` for the brokers without one.
pub(super) type Rack = Option<String>;

/// Returns the rack with the most running stock brokers. `previous` wins among equals, then the rack of other hosts.
pub(super) fn best(image: &Image, previous: Option<&Rack>) -> Rack {
    let mut running: BTreeMap<&Rack, usize> = BTreeMap::new();
    for broker in image.brokers.values().filter(|broker| !broker.is_host) {
        let count = running.entry(&broker.rack).or_default();
        *count = count.saturating_add(usize::from(broker.is_active() && broker.accepts_replicas()));
    }
    let has_host = |rack: &Rack| image.brokers.values().any(|broker| broker.is_host && broker.rack == *rack);
    let rank = |(rack, count): &(&Rack, usize)| Reverse((*count, previous == Some(*rack), has_host(rack)));
    running.into_iter().min_by_key(rank).map(|(rack, _)| rack).or(previous).cloned().flatten()
}

/// Returns the rack to which a running host should change, if there is one.
pub(super) fn better(image: &Image, own: &Rack) -> Option<Rack> {
    let exists = || image.brokers.values().any(|broker| !broker.is_host && broker.rack == *own);
    // A cordon protects better than a rack, and an amended registration loses it until the next heartbeat.
    Some(best(image, Some(own))).filter(|best| best != own && !(has_cordons(image) && exists()))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::image::Broker;

    /// Creates a cluster with a broker for each word: its rack, and `-` if it is fenced or `!` if it is a host.
    fn cluster(brokers: &str) -> Image {
        let broker = |word: &str| {
            let rack = Some(word.trim_end_matches(['-', '!']).to_owned()).filter(|rack| rack != "none");
            Arc::new(Broker {
                rack,
                fenced: word.ends_with('-'),
                is_host: word.ends_with('!'),
                ..Broker::default()
            })
        };
        Image { brokers: (1..).zip(brokers.split_whitespace().map(broker)).collect(), ..Image::default() }
    }

    fn rack(name: &str) -> Rack {
        Some(name.to_owned())
    }

    #[test]
    fn a_host_is_in_the_rack_with_the_most_running_brokers() {
        assert_eq!(best(&cluster("a b b c"), Some(&rack("a"))), rack("b"));
        assert_eq!(best(&cluster("a b- b- none! none!"), None), rack("a"));
        assert_eq!(best(&cluster("a none none"), None), None);
        assert_eq!(best(&cluster("a b c b!"), Some(&rack("c"))), rack("c"));
        assert_eq!(best(&cluster("a b c b!"), Some(&None)), rack("b"));
        assert_eq!(best(&cluster("a- b-"), Some(&rack("b"))), rack("b"));
        assert_eq!(best(&cluster(""), Some(&rack("b"))), rack("b"));
    }

    #[test]
    fn a_cordoned_host_only_leaves_a_rack_without_brokers() {
        let mut image = cluster("a- b");
        assert_eq!((better(&image, &rack("a")), better(&image, &rack("b"))), (Some(rack("b")), None));
        image.features.insert("metadata.version".to_owned(), 30);
        assert_eq!((better(&image, &rack("a")), better(&image, &None)), (None, Some(rack("b"))));
    }
}
