//! Names the application to which a client belongs: its login, or else its client id. Makes no request.
//!
//! It also finds the group of an internal topic of Kafka Streams, and what the transactional ids of one program have in common.

use serde::{Deserialize, Serialize};

pub(crate) const ANONYMOUS: &str = "ANONYMOUS";
const NAMELESS: &str = "(no client id)";
/// The words with which Kafka Streams ends the name of an instance.
const THREADS: [&str; 3] = ["StreamThread", "GlobalStreamThread", "StateUpdater"];
/// The suffixes of the internal topics of Kafka Streams. Their names begin with the group id.
const INTERNAL: [&str; 4] =
    ["-changelog", "-repartition", "-subscription-registration-topic", "-subscription-response-topic"];
/// The client ids that libraries and tools choose, and the beginnings of those with a version.
const DEFAULTS: [&str; 11] = [
    NAMELESS,
    "adminclient",
    "console-consumer",
    "console-producer",
    "consumer",
    "consumer-null",
    "kafkajs",
    "kgo",
    "producer",
    "rdkafka",
    "sarama",
];
const VERSIONED: [&str; 2] = ["aiokafka-", "kafka-python-"];

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Client {
    pub principal: String,
    pub client_id: String,
    pub host: String,
}

impl Client {
    /// Returns a name without control characters.
    pub fn application(&self) -> String {
        if self.has_login() { printable(&self.principal) } else { self.program() }
    }

    pub(crate) fn has_login(&self) -> bool {
        self.principal != ANONYMOUS
    }

    /// Returns the part of the client id that the instances of a program share, also after a restart.
    pub(crate) fn program(&self) -> String {
        let mut words = Vec::from_iter(self.client_id.split('-'));
        let random = words.windows(5).position(is_uuid);
        let thread = words.iter().position(|word| THREADS.contains(word));
        words.truncate(random.into_iter().chain(thread).min().unwrap_or(usize::MAX));
        // Kafka Streams appends these to a client id that it is given.
        match words[..] {
            [_, .., "admin"] => words.truncate(words.len() - 1),
            [_, .., "global", "consumer"] => words.truncate(words.len() - 2),
            _ => {}
        }
        while words.pop_if(|word| word.bytes().all(|byte| byte.is_ascii_digit())).is_some() {}
        Some(printable(&words.join("-")))
            .filter(|name| !name.is_empty())
            .unwrap_or_else(|| NAMELESS.to_owned())
    }
}

/// Returns the group of the Kafka Streams application to which an internal topic belongs. The longest matching group id
/// wins.
pub fn streams_group(topic: &str, is_group: impl Fn(&str) -> bool) -> Option<&str> {
    let name = INTERNAL.iter().find_map(|end| topic.strip_suffix(end))?;
    name.rmatch_indices('-').filter_map(|(at, _)| name.get(..at)).find(|id| is_group(id))
}

/// Returns true for the default client id of a library or tool, which unrelated programs share.
pub(crate) fn is_default(program: &str) -> bool {
    DEFAULTS.contains(&program) || VERSIONED.iter().any(|begin| program.starts_with(begin))
}

fn is_uuid(words: &[&str]) -> bool {
    words.iter().map(|word| word.len()).eq([8, 4, 4, 4, 12])
        && words.iter().all(|word| word.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

pub(crate) fn printable(name: &str) -> String {
    name.replace(char::is_control, "\u{fffd}")
}

/// Returns what the transactional ids of a program have in common, also after a restart: all before a UUID, without numbers.
pub(crate) fn stem(transactional_id: &str) -> String {
    let words = Vec::from_iter(transactional_id.split('-'));
    let random = words.windows(5).position(is_uuid).unwrap_or(words.len());
    family(&words.get(..random).unwrap_or_default().join("-"))
}

/// Returns the *family* of a transactional id: the id without its digits, which the ids of one application share.
pub(crate) fn family(transactional_id: &str) -> String {
    transactional_id.replace(|letter: char| letter.is_ascii_digit(), "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_internal_topic_belongs_to_the_longest_id() {
        let topics = [
            "count-by-day-changelog",
            "count-v2-x-repartition",
            "count-changelog",
            "counter-x-changelog",
            "count-x",
        ];
        assert_eq!(
            topics.map(|topic| streams_group(topic, |id| ["count", "count-v2"].contains(&id))),
            [Some("count"), Some("count-v2"), None, None, None]
        );
    }

    #[test]
    fn the_instances_of_a_program_are_one_application() {
        let uuid = "0f8fad5b-d9cb-469f-a165-70867728950e";
        for (principal, client_id, expected) in [
            ("shop", "consumer-billing-1", "shop"),
            ("CN=a\tb", "", "CN=a\u{fffd}b"),
            (ANONYMOUS, "consumer-billing-12", "consumer-billing"),
            (ANONYMOUS, "producer-3", "producer"),
            (ANONYMOUS, "shop-v2-0-1", "shop-v2"),
            (ANONYMOUS, &format!("count-{uuid}-StreamThread-1-consumer"), "count"),
            (ANONYMOUS, &format!("count-{uuid}-admin"), "count"),
            (ANONYMOUS, "count-StreamThread-2-restore-consumer", "count"),
            (ANONYMOUS, "count-StateUpdater-1-restore-consumer", "count"),
            (ANONYMOUS, "count-global-consumer", "count"),
            (ANONYMOUS, "count-admin", "count"),
            (ANONYMOUS, "admin", "admin"),
            (ANONYMOUS, uuid, NAMELESS),
            (ANONYMOUS, "", NAMELESS),
        ] {
            let client = Client {
                principal: principal.to_owned(),
                client_id: client_id.to_owned(),
                host: String::new(),
            };
            assert_eq!(client.application(), expected);
        }
    }
}
