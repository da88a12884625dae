//! Judges the timeouts, batch sizes, codecs, logins, commit metadata and timestamps of a client, and its creation of topics by using them.
//! Makes no request.

use verbatim_protocol::ApiKey;

use super::libraries::{has_faulty_scram, is_java};
use super::{Clusters, Doubt};
use crate::cluster::limits::{
    AUTO_CREATE, METADATA_BYTES_MAX, REQUEST_BYTES_MAX, SESSION_MAX, SESSION_MIN, TRANSACTION_MAX,
};
use crate::records::demands::{METADATA_STEP, batch_step};

/// The first versions of Produce and Fetch with zstd.
const ZSTD_FROM: [(ApiKey, i16); 2] = [(ApiKey::Produce, 7), (ApiKey::Fetch, 10)];
/// The version of ApiVersions that came with the stricter check of SCRAM.
const STRICT_SCRAM_FROM: i16 = 4;
const BATCH_BYTES_MAX: &str = "max.message.bytes";
const TIMESTAMP_LIMITS: [&str; 3] = [
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.difference.max.ms",
];
const LOOK_UP: &str = "compare it with the limits of the target, or grant DescribeConfigs on its cluster";

pub(crate) fn of_session(ms: i32, clusters: &Clusters) -> Option<Doubt> {
    let has = format!("it has a session timeout of {ms} ms");
    let remedy = "change its session.timeout.ms, or the limit at the target";
    let target = &clusters.target;
    match (target.session_range(), target.sessions.get(&ms)) {
        (Some(allowed), _) if allowed.contains(&ms.into()) => None,
        (Some(allowed), _) if i64::from(ms) < *allowed.start() => Some(Doubt::failure(
            format!("{has}, and the target has {SESSION_MIN}={}", allowed.start()),
            remedy,
        )),
        (Some(allowed), _) => {
            Some(Doubt::failure(format!("{has}, and the target has {SESSION_MAX}={}", allowed.end()), remedy))
        }
        (None, Some(true)) => None,
        (None, Some(false)) => Some(Doubt::failure(format!("{has}, which the target refuses"), remedy)),
        (None, None) => {
            Some(Doubt::unknown(format!("{has}, and the target does not show its limits"), LOOK_UP))
        }
    }
}

/// Returns the doubt about a member that has joined its group before the gateways noted its needs.
pub(super) fn of_unseen_session(clusters: &Clusters) -> Option<Doubt> {
    let ranges = clusters.source.session_range().zip(clusters.target.session_range());
    let is_as_wide =
        ranges.is_some_and(|(ours, theirs)| theirs.contains(ours.start()) && theirs.contains(ours.end()));
    (!is_as_wide).then(|| {
        let reason =
            "no gateway has seen it join its group, and the target may not allow its session timeout";
        Doubt::unknown(reason, "restart one of its consumers, and repeat the plan")
    })
}

pub(crate) fn of_transaction(ms: i32, clusters: &Clusters) -> Option<Doubt> {
    let has = format!("it has a transaction timeout of {ms} ms");
    match clusters.target.number(TRANSACTION_MAX) {
        None => Some(Doubt::unknown(format!("{has}, and the target does not show its limit"), LOOK_UP)),
        Some(limit) => (i64::from(ms) > limit).then(|| {
            let remedy = "lower its transaction.timeout.ms, or raise the limit at the target";
            Doubt::failure(format!("{has}, and the target has {TRANSACTION_MAX}={limit}"), remedy)
        }),
    }
}

pub(super) fn of_batch(
    bytes: u32,
    has_several: bool,
    library: Option<&str>,
    clusters: &Clusters,
) -> Option<Doubt> {
    let limits = [
        (BATCH_BYTES_MAX, clusters.chosen.get(BATCH_BYTES_MAX).and_then(|bytes| bytes.trim().parse().ok())),
        (REQUEST_BYTES_MAX, clusters.target.number(REQUEST_BYTES_MAX)),
    ];
    let (limit, name) = limits.into_iter().filter_map(|(name, limit)| Some((limit?, name))).min()?;
    let largest = i64::from(bytes) + i64::from(batch_step(bytes)) - 1;
    let reason =
        format!("it writes batches of {bytes} to {largest} bytes, and the target gets {name}={limit}");
    let remedy = "let it write smaller batches and records, or raise the limit";
    // Java's producer splits a batch that the topic refuses.
    let may_split = has_several && is_java(library) && name != REQUEST_BYTES_MAX;
    if i64::from(bytes) > limit && !may_split {
        return Some(Doubt::failure(reason, remedy));
    }
    (largest > limit).then(|| Doubt::unknown(reason, remedy))
}

pub(super) fn of_zstd(clusters: &Clusters) -> Option<Doubt> {
    let is_older = |(api, first): &(ApiKey, i16)| {
        clusters.target.versions.get(&api.number()).is_some_and(|theirs| theirs.end() < first)
    };
    let reason = "it compresses with zstd, which the target lacks";
    ZSTD_FROM.iter().any(is_older).then(|| Doubt::failure(reason, "give it another compression.type"))
}

pub(super) fn of_scram(library: Option<&str>, clusters: &Clusters) -> Option<Doubt> {
    let is_recent = clusters.target.has(ApiKey::ApiVersions.number(), STRICT_SCRAM_FROM);
    let reason =
        "its release of librdkafka logs in with SCRAM in a way that gateways accept, but Kafka 4 refuses";
    let remedy = "upgrade librdkafka to 2.6.1 or later before it leaves the gateways";
    (is_recent && has_faulty_scram(library?)).then(|| Doubt::unknown(reason, remedy))
}

pub(super) fn of_metadata(bytes: u16, clusters: &Clusters) -> Option<Doubt> {
    let largest = i64::from(bytes) + i64::from(METADATA_STEP) - 1;
    let has = format!("it commits {bytes} to {largest} bytes of metadata");
    let Some(limit) = clusters.target.number(METADATA_BYTES_MAX) else {
        return Some(Doubt::unknown(format!("{has}, and the target does not show its limit"), LOOK_UP));
    };
    let reason = format!("{has}, and the target has {METADATA_BYTES_MAX}={limit}");
    let remedy = "raise that limit";
    if i64::from(bytes) > limit {
        return Some(Doubt::failure(reason, remedy));
    }
    let is_lower = clusters.source.number(METADATA_BYTES_MAX).is_none_or(|ours| limit < ours);
    (is_lower && largest > limit).then(|| Doubt::unknown(reason, remedy))
}

pub(super) fn of_created_topic(clusters: &Clusters) -> Option<Doubt> {
    let [ours, theirs] = [&clusters.source, &clusters.target]
        .map(|side| side.configs.get(AUTO_CREATE).map(|value| value == "true"));
    let creates = if theirs.is_some() { "does not" } else { "may not" };
    let reason =
        format!("it has created a topic by using it, and the target {creates} create topics in that way");
    let remedy = format!("create its future topics beforehand, or set {AUTO_CREATE}=true at the target");
    (ours != Some(false) && theirs != Some(true)).then(|| Doubt::unknown(reason, remedy))
}

/// Returns the doubt about any producer. Gateways do not note how far timestamps lie from their clocks.
pub(super) fn of_timestamps(clusters: &Clusters) -> Option<Doubt> {
    let is_limit = |(_, ms): &(&String, &String)| ms.trim().parse() != Ok(i64::MAX);
    let (name, ms) =
        TIMESTAMP_LIMITS.iter().find_map(|name| clusters.chosen.get_key_value(*name).filter(is_limit))?;
    Some(Doubt::unknown(
        format!("its topics get {name}={ms}"),
        "check that the timestamps of its records stay within that limit",
    ))
}
