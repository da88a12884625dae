//! Names the application to which a client belongs: its login, or else its client id. Makes no request.

use crate::report::Client;

const ANONYMOUS: &str = "ANONYMOUS";
const NAMELESS: &str = "(no client id)";
/// The words with which Kafka Streams ends the name of an instance.
const THREADS: [&str; 2] = ["StreamThread", "GlobalStreamThread"];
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

impl Client {
    /// Returns a name without control characters.
    pub(crate) fn application(&self) -> String {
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
        // Kafka Streams appends this to a client id that it is given.
        if let [_, .., "admin"] = words[..] {
            words.pop();
        }
        while words.pop_if(|word| word.bytes().all(|byte| byte.is_ascii_digit())).is_some() {}
        Some(printable(&words.join("-")))
            .filter(|name| !name.is_empty())
            .unwrap_or_else(|| NAMELESS.to_owned())
    }
}

/// Returns true for a name that unrelated programs have.
pub(crate) fn is_default(program: &str) -> bool {
    DEFAULTS.contains(&program) || VERSIONED.iter().any(|begin| program.starts_with(begin))
}

fn is_uuid(words: &[&str]) -> bool {
    words.iter().map(|word| word.len()).eq([8, 4, 4, 4, 12])
        && words.iter().all(|word| word.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

fn printable(name: &str) -> String {
    name.replace(char::is_control, "\u{fffd}")
}

#[cfg(test)]
mod tests {
    use super::*;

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
