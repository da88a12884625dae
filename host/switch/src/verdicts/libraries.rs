//! What is known about the libraries of clients. `docs/reference/clients.md` has the measurements.

/// How a library chooses the versions of its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Negotiation {
    /// It asks on each connection, and obeys the answer.
    PerConnection,
    /// It asks when it starts, and keeps the answer while it runs.
    Once,
    /// Its versions are configured, or it has not asked on this connection.
    Never,
    Unknown,
}

const SCRAM_CORRECTED_IN: [u32; 3] = [2, 6, 1];
const JAVA: &str = "apache-kafka-java";
/// Parts of the names with which librdkafka and its bindings introduce themselves.
const LIBRDKAFKA: [&str; 3] = ["rdkafka", "confluent-kafka", "karafka"];
/// The libraries that have changed: the name, the habit before a release, that release, and the habit since.
const CHANGED: [(&str, Negotiation, [u32; 2], Negotiation); 3] = [
    // Earlier releases ask, but ignore the answer.
    ("sarama", Negotiation::Never, [1, 46], Negotiation::PerConnection),
    // This is franz-go.
    ("kgo", Negotiation::Once, [1, 21], Negotiation::PerConnection),
    // It asks again, but obeys only if the answer looks like that of an earlier Kafka.
    ("kafka-python", Negotiation::Once, [3, 0], Negotiation::Unknown),
];

/// Judges a library by the name that ApiVersions has given on the connection.
pub(super) fn negotiation(library: Option<&str>) -> Negotiation {
    let Some(library) = library else { return Negotiation::Never };
    if library.contains(JAVA) || is_librdkafka(library) {
        return Negotiation::PerConnection;
    }
    let (name, version) = library.split_once(' ').unwrap_or_default();
    let numbers = release(version);
    match CHANGED.into_iter().find(|(known, ..)| *known == name && !numbers.is_empty()) {
        Some((_, before, first, _)) if *numbers < first[..] => before,
        Some((.., since)) => since,
        None => Negotiation::Unknown,
    }
}

/// Returns true if a library is known to learn other versions when its connection is closed.
pub fn learns_again(library: Option<&str>) -> bool {
    negotiation(library) == Negotiation::PerConnection
}

pub fn is_librdkafka(library: &str) -> bool {
    LIBRDKAFKA.iter().any(|name| library.contains(name))
}

pub(super) fn is_java(library: Option<&str>) -> bool {
    library.is_some_and(|name| name.starts_with(JAVA))
}

/// Returns true for a release of librdkafka that repeats its nonce. A binding names that release last.
pub(super) fn has_faulty_scram(library: &str) -> bool {
    let numbers =
        library.rsplit_once("rdkafka").map(|(_, rest)| release(rest.trim_start_matches(['-', ' '])));
    numbers.is_some_and(|numbers| !numbers.is_empty() && *numbers < SCRAM_CORRECTED_IN[..])
}

fn release(text: &str) -> Vec<u32> {
    text.trim_start_matches('v').split('.').map_while(|number| number.parse().ok()).collect()
}
