//! For each API, sends requests with the maximum number of elements, either all different or all equal, and with
//! strings of the maximum length. The requests are generated from the table of message shapes, so that new APIs are
//! included automatically. Memory stays within the documented sum, each request is answered or its connection is
//! closed, and a correct client is served at the same time.

use super::{FOREVER, Good, KIB, MIB, ONE_HEAP, documented};
use anyhow::{Context, ensure};
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use verbatim_protocol::messages::{GroupId, MetadataRequest, OffsetCommitRequest};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::shape::Limits;
use verbatim_protocol::shape::write::{Values, request_frame};
use verbatim_protocol::{APIS, Api, ApiKey};
use verbatim_tests::BesideLog as _;
use verbatim_tests::client::Client;
use verbatim_tests::host::Home;

const REQUEST_BYTES: usize = 8 * MIB;
/// The memory for a request with the maximum number of elements, and for the corresponding response.
const IN_FLIGHT_PER_CONNECTION: usize = 64 * MIB;
const IN_FLIGHT: usize = 2 * IN_FLIGHT_PER_CONNECTION;
const FETCH_BUFFERED: usize = 4 * MIB;
const SESSION_PARTITIONS: usize = 1_000;
const CONNECTIONS: usize = 100;
/// Stops a host with unlimited memory use before it affects the machine.
const ADDRESS_SPACE: u64 = 2 << 30;

/// The names that are repeated in requests.
const TOPIC: &str = "wide";
const GROUP: &str = "group";
const PARTITIONS: u32 = 100;
/// The maximum length of the metadata of a committed offset.
const METADATA_BYTES: usize = 4_096;

/// The maximum length of strings with a two-byte length, and the number of elements that have one.
const STRING_BYTES: usize = 32_767;
const WITH_STRINGS: usize = 40;

const PATIENCE: Duration = Duration::from_secs(60);

#[test]
#[ignore = "long: the largest requests"]
fn the_largest_requests_of_every_api_stay_within_the_memory_limits() -> anyhow::Result<()> {
    let flags = [
        ("--connections-max", CONNECTIONS),
        ("--request-bytes-max", REQUEST_BYTES),
        ("--in-flight-bytes-per-connection-max", IN_FLIGHT_PER_CONNECTION),
        ("--in-flight-bytes-max", IN_FLIGHT),
        ("--fetch-buffered-bytes-max", FETCH_BUFFERED),
        ("--fetch-session-partitions-max", SESSION_PARTITIONS),
        ("--group-initial-rebalance-delay-ms", 0),
    ];
    let flags = flags.map(|(flag, value)| format!("{flag}={value}"));
    let flags: Vec<&str> = flags.iter().map(String::as_str).chain(["--flush=never"]).collect();
    let home = Home::new()?.arguments(&flags).environment(ONE_HEAP).address_space(ADDRESS_SPACE);
    let host = home.start()?;
    let mut good = Good { client: Client::connect(host.address())?, next: 0 };
    good.client.create_topic("good", 1, FOREVER)?;
    good.client.create_topic(TOPIC, i32::try_from(PARTITIONS)?, &[])?;
    commit(&good.client)?;
    let id = topic_id(&good.client)?;
    good.round()?;
    let before = host.status_kib("VmHWM")?;
    let most = u64::try_from(sum()? / KIB)?;
    let mut asked = 0;
    let mut growth = 0;
    for api in APIS {
        for (what, frame) in requests(api, id)? {
            let what = || format!("{} v{what}", api.key.name());
            let large = send(host.address(), &frame).with_context(what)?;
            good.round().with_context(what).beside("the host", || host.log())?;
            finish(large).with_context(what).beside("the host", || host.log())?;
            growth = host.status_kib("VmHWM")?.saturating_sub(before);
            ensure!(growth < most, "{}: the host grew by {growth} KiB, more than {most} KiB", what());
            asked += 1;
        }
    }
    verbatim_tests::announce(&format!("largest requests: {asked}, grew by {growth} KiB of {most} KiB"));
    let log = host.log();
    ensure!(!log.contains("panicked"), "{log}");
    host.stop()
}

/// Returns the sum from docs/reference/host-limits.md.
fn sum() -> anyhow::Result<usize> {
    documented(&super::Limits {
        connections: CONNECTIONS,
        in_flight: IN_FLIGHT,
        fetch_buffered: FETCH_BUFFERED,
        batch: KIB,
        session_partitions: SESSION_PARTITIONS,
        response: IN_FLIGHT_PER_CONNECTION,
    })
}

/// Commits an offset with long metadata for each partition of the topic.
fn commit(client: &Client) -> anyhow::Result<()> {
    let text = StrBytes::from_string("x".repeat(METADATA_BYTES));
    let one = |index| {
        let offset = OffsetCommitRequestPartition::default().with_partition_index(index);
        offset.with_committed_metadata(Some(text.clone()))
    };
    let topic = OffsetCommitRequestTopic::default()
        .with_name(super::name(TOPIC))
        .with_partitions((0..i32::try_from(PARTITIONS)?).map(one).collect());
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(StrBytes::from_static_str(GROUP)))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let response = client.call(&request)?;
    let codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code);
    ensure!(codes.clone().count() > 0 && codes.sum::<i16>() == 0, "{response:?}");
    Ok(())
}

fn topic_id(client: &Client) -> anyhow::Result<[u8; 16]> {
    let wanted = MetadataRequestTopic::default().with_name(Some(super::name(TOPIC)));
    let response = client.call(&MetadataRequest::default().with_topics(Some(vec![wanted])))?;
    Ok(response.topics.first().context("no topic in the response")?.topic_id.into_bytes())
}

/// Creates requests of an API with their version and the element that is large.
fn requests(api: &Api, topic_id: [u8; 16]) -> anyhow::Result<Vec<(String, Vec<u8>)>> {
    let mut made = Vec::new();
    // Other APIs accept either a name or an id, but not both.
    let topic_id = if [ApiKey::Produce, ApiKey::Fetch].contains(&api.key) { topic_id } else { [0; 16] };
    for version in [api.min, api.max] {
        let mut look = Content::default();
        request_frame(api.key, version, &mut look)?;
        let mut add = |what: String, mut content: Content| -> anyhow::Result<()> {
            content.arrays.clone_from(&look.arrays);
            made.push((
                format!("{version}, {what}"),
                request_frame(api.key, version, &mut content)?.to_vec(),
            ));
            Ok(())
        };
        for (place, array) in look.arrays.iter().enumerate() {
            // Each nested array also contains an element.
            let arrays = look.arrays.len() - place;
            for elements in [(Limits::REQUEST.elements_max - 100) / arrays, 5_000] {
                for repeated in [false, true] {
                    let content =
                        Content { large: Some(place), elements, repeated, topic_id, ..Content::default() };
                    add(format!("{elements} {array}, repeated={repeated}"), content)?;
                }
            }
            let content = Content {
                large: Some(place),
                elements: WITH_STRINGS,
                pad: STRING_BYTES,
                ..Content::default()
            };
            add(format!("{array} with long strings"), content)?;
        }
        add("long strings".to_owned(), Content { pad: STRING_BYTES, ..Content::default() })?;
    }
    Ok(made)
}

/// The content of a request. By default, each array has one element.
#[derive(Default)]
struct Content {
    /// The names of the arrays in the order in which they begin; outer arrays come first.
    arrays: Vec<&'static str>,
    /// The array with `elements` elements.
    large: Option<usize>,
    elements: usize,
    /// True if all elements are equal and refer to existing objects.
    repeated: bool,
    /// The id of [`TOPIC`], for versions that identify topics only by id.
    topic_id: [u8; 16],
    /// The length of strings.
    pad: usize,
    next: u32,
}

impl Content {
    fn number(&mut self) -> u32 {
        self.next += 1;
        if self.repeated { 0 } else { self.next }
    }
}

impl Values for Content {
    fn is_null(&mut self, field: &'static str) -> bool {
        let Some(large) = self.large else { return false };
        match self.arrays.iter().position(|array| *array == field) {
            // A null array requests all objects.
            Some(place) => self.repeated && place > large,
            None => ["cursor", "transactional_id", "group_instance_id"].contains(&field),
        }
    }

    fn count(&mut self, field: &'static str) -> usize {
        let Some(large) = self.large else {
            if !self.arrays.contains(&field) {
                self.arrays.push(field);
            }
            return 1;
        };
        match self.arrays.iter().position(|array| *array == field) {
            Some(place) if place == large => self.elements,
            // These optional fields would be refused before the remaining request is processed.
            Some(place) if place > large && ["assignments", "configs"].contains(&field) => 0,
            _ => 1,
        }
    }

    fn fixed(&mut self, field: &'static str, bytes: usize) -> Vec<u8> {
        let number = match field {
            "topic_id" if self.repeated => return self.topic_id.to_vec(),
            "resource_type" | "resource_types" => 2,
            "acks" | "replica_id" | "producer_id" | "producer_epoch" | "timestamp" | "generation_id" => -1,
            "generation_id_or_member_epoch" | "current_leader_epoch" | "last_fetched_epoch" => -1,
            "max_bytes" | "partition_max_bytes" | "response_partition_limit" => i64::from(i32::MAX),
            "session_timeout_ms" | "rebalance_timeout_ms" | "timeout_ms" => 10_000,
            "num_partitions" | "replication_factor" => 1,
            "partition" | "partitions" | "partition_index" | "partition_indexes" | "index" => {
                i64::from(self.number())
            }
            // Requests do not change anything permanently, and ask for all optional information.
            _ if bytes == 1 => i64::from(field.starts_with("include") || field == "validate_only"),
            _ => 0,
        };
        let number = number.to_be_bytes();
        let pad = bytes.saturating_sub(number.len());
        let number = number.iter().skip(number.len().saturating_sub(bytes));
        std::iter::repeat_n(&0, pad).chain(number).copied().collect()
    }

    fn string(&mut self, field: &'static str) -> String {
        let known = match field {
            "group_id" | "groups" | "groups_names" | "coordinator_keys" | "key" => GROUP,
            "protocol_type" => "consumer",
            "entity_type" => "client-id",
            _ => TOPIC,
        };
        let number = self.number();
        match (self.repeated, self.pad) {
            (true, _) => known.to_owned(),
            (false, 0) => number.to_string(),
            (false, pad) => format!("{number:a>pad$}"),
        }
    }

    fn bytes(&mut self, _: &'static str) -> Vec<u8> {
        Vec::new()
    }

    fn has_tag(&mut self, _: &'static str) -> bool {
        false
    }

    fn unknown_tags(&mut self) -> Vec<(u32, Vec<u8>)> {
        Vec::new()
    }
}

/// Sends a request on a new connection, as far as the host accepts it.
fn send(address: SocketAddr, frame: &[u8]) -> anyhow::Result<TcpStream> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    match stream.write_all(frame) {
        Err(error) if !is_closed(error.kind()) => Err(error.into()),
        _ => Ok(stream),
    }
}

/// Reads the response unless the connection is closed.
fn finish(mut stream: TcpStream) -> anyhow::Result<()> {
    let mut length = [0; 4];
    match stream.read_exact(&mut length) {
        Err(error) if is_closed(error.kind()) => return Ok(()),
        read => read.context("neither answered nor closed")?,
    }
    let length = u64::from(u32::from_be_bytes(length));
    let taken = std::io::copy(&mut stream.take(length), &mut std::io::sink())?;
    ensure!(taken == length, "a response of {length} bytes ended after {taken}");
    Ok(())
}

fn is_closed(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe)
}
