//! Topics of every kind and committed offsets, copied by users with different permissions.

use super::{PATIENCE, Scene};
use crate::inventory::has_items;
use anyhow::{Context, anyhow, ensure};
use std::net::SocketAddr;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_mirror::mirror::state::State;
use verbatim_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use verbatim_protocol::messages::{GroupId, OffsetFetchRequest};
use verbatim_tests::client::Client;
use verbatim_tests::exact::{TIMESTAMP_MS, batch, repeated};
use verbatim_tests::kafka::Kafka;
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::kafka::sources::{EveryKind, partitions};
use verbatim_tests::kafka::target::User;
use verbatim_tests::{bench, responses, segments, soak, wait_for};

/// The partitions that [`add_more`] creates.
const MORE: [(&str, i32); 6] =
    [("single", 0), ("far", 0), ("aborted", 0), ("shortened", 0), ("sparse", 0), ("sparse", 1)];
/// Topics that are expensive to copy and compare. In short runs, only one user copies them.
const EXPENSIVE: [&str; 4] = ["large", "huge", "far", "sparse"];
/// Compacted topics whose fillers can only be removed with other settings than those of the source.
const NEED_SETTINGS: [&str; 2] = ["shortened", "sparse"];
/// The number of records in a batch that only moves the end of a log.
const MANY: i32 = 100_000;

/// Adds the cases that are difficult only for direct copies, and a group for each user.
pub(super) fn add_more(EveryKind { kafka, maker }: &mut EveryKind) -> anyhow::Result<()> {
    let mut operator = Operator::start(&kafka.bootstrap())?;
    let client = bench::client(kafka)?;
    let (batches, aborted) = if soak() { (30, 2_000) } else { (2, 40) };
    operator.run("default log.cleaner.backoff.ms 100")?;
    maker.run_all(&format!(
        "create single 1 1
         create far 1 1 retention.ms=-1
         create aborted 1 1
         create shortened 1 1
         create sparse 2 1 cleanup.policy=compact segment.ms=50000 min.cleanable.dirty.ratio=0
         write single 0 1 100 1
         transact aborted 0 1 {aborted} abort fifth
         transact aborted 0 2 5 commit fifth
         write shortened 0 1 1 30 keys=30
         trim shortened 0 13
         alter shortened cleanup.policy=compact"
    ))?;
    let fill = |name, key, (batches, records)| {
        let batch = repeated(key, records)?;
        (0..batches).try_for_each(|_| {
            let response = client.produce(name, None, &batch)?;
            ensure!(response.error_code == 0, "{response:?}");
            Ok(())
        })
    };
    fill(("far", 0), "far", (batches, MANY))?;
    maker.run_all(&format!("trim far 0 {}\nwrite far 0 1 2 10", batches * MANY - 7))?;
    // One gap follows a record and precedes a value, the other one begins the log and precedes a tombstone. The active
    // segments repeat keys, so that a copy must not be compacted further than its source.
    let first = batch(0, 0, &["first"])?;
    ensure!(client.produce(("sparse", 0), None, &first)?.error_code == 0, "the first record was refused");
    fill(("sparse", 0), "key-0", (batches, MANY))?;
    fill(("sparse", 1), "gone", (1, 3_000))?;
    let tombstone = BatchBuilder::new(0).record(NewRecord::new(0, TIMESTAMP_MS).key(b"gone")).build();
    let response = client.produce(("sparse", 1), None, &tombstone.map_err(|error| anyhow!("{error:?}"))?)?;
    ensure!(response.error_code == 0, "{response:?}");
    for index in 0..2 {
        maker.run_all(&format!("write sparse {index} 1 1 12 keys=12\nwrite sparse {index} 2 2 5 keys=3"))?;
    }
    for index in 0..2 {
        wait_for("compaction", PATIENCE, || {
            // Until then, a fetch may end within a batch.
            let headers = client.fetch_all(("sparse", index), 0).and_then(|log| segments::headers(&log));
            let records =
                headers.map(|headers| headers.iter().map(|header| header.record_count).sum::<i32>());
            Ok(records.ok().filter(|records| *records == 23))
        })?;
    }
    for user in [User::Admin, User::Limited, User::Fixed] {
        let group = user.name();
        operator.run(&format!(
            "consume {group} idempotent\ncommit {group} orders 1 31\ncommit {group} trimmed 0 150"
        ))?;
    }
    Ok(())
}

pub(super) fn are_copied(scene: &Scene, source: &Kafka, user: User) -> anyhow::Result<()> {
    let mut names: Vec<(&str, i32)> =
        partitions().iter().map(|one| (one.topic, one.index)).chain(MORE).collect();
    names.retain(|(topic, _)| soak() || user == User::Admin || !EXPENSIVE.contains(topic));
    names.retain(|(topic, _)| user != User::Fixed || !NEED_SETTINGS.contains(topic));
    let mut topics: Vec<&str> = names.iter().map(|(topic, _)| *topic).collect();
    topics.dedup();
    let options = format!("--topics {} --groups {}", topics.join(","), user.name());
    let ended = scene.once(user, &source.bootstrap(), &options)?.with_code(i32::from(user == User::Fixed))?;
    let caught_up = ended.partitions.iter().filter(|status| status.is(State::CaughtUp));
    ensure!(
        caught_up.count() == names.len(),
        "not all of {} partitions have caught up: {ended}",
        names.len()
    );
    let records = scene.compare(&source.addresses(), user, &names)?;
    ensure!(records > 2_000, "only {records} records were compared");
    offsets_have_no_epoch(scene, source, user)?;
    let replicas = scene.target.run(&format!("replicas {}", user.copy_of("orders")))?;
    ensure!(replicas == "3", "{replicas} replicas");
    if user != User::Fixed {
        return Ok(());
    }
    has_items(&ended.json, &["setting message.timestamp.type failed"])?;
    let failed = ended.json.to_string().matches("\"state\":\"failed\"").count();
    ensure!(failed == 1, "{failed} items have failed: {}", ended.json);
    are_copied_or_refused_unwritten(scene, source)
}

/// Checks the topics that may be impossible to copy without changing settings.
fn are_copied_or_refused_unwritten(scene: &Scene, source: &Kafka) -> anyhow::Result<()> {
    // Transactions would need hours for the larger gap.
    let options = format!("--topics {} --markers-max 10000", NEED_SETTINGS.join(","));
    let ended = scene.once(User::Fixed, &source.bootstrap(), &options)?;
    for name @ (topic, index) in MORE.into_iter().filter(|(topic, _)| NEED_SETTINGS.contains(topic)) {
        let status = super::mirror::status(&ended.partitions, name).with_context(|| ended.to_string())?;
        if status.is(State::CaughtUp) {
            scene.compare(&source.addresses(), User::Fixed, &[name])?;
            continue;
        }
        ensure!(status.is_stopped() && ended.output.status.code() == Some(1), "{ended}");
        let copy = (&*User::Fixed.copy_of(topic), index);
        if let Ok((leader, _)) = responses::leader(&scene.target.kafka.addresses(), copy) {
            let (end, _) = Client::connect(leader)?.latest(copy)?;
            ensure!(end == 0, "{copy:?} was refused after {end} offsets: {status:?}");
        }
    }
    Ok(())
}

fn offsets_have_no_epoch(scene: &Scene, source: &Kafka, user: User) -> anyhow::Result<()> {
    let ours = committed(&source.addresses(), user.name())?;
    ensure!(ours.len() == 3 && ours.iter().any(|(.., epoch)| *epoch >= 0), "the source has {ours:?}");
    let expected: Vec<_> =
        ours.iter().map(|(topic, index, offset, _)| (user.copy_of(topic), *index, *offset, -1)).collect();
    let found = committed(&scene.target.kafka.addresses(), user.name())?;
    ensure!(found == expected, "committed offsets {found:?}, expected {expected:?}");
    Ok(())
}

/// Returns the topic, partition, offset and leader epoch of everything that a group has committed.
fn committed(cluster: &[SocketAddr], group: &str) -> anyhow::Result<Vec<(String, i32, i64, i32)>> {
    let group =
        OffsetFetchRequestGroup::default().with_group_id(GroupId(group.to_owned().into())).with_topics(None);
    let request = OffsetFetchRequest::default().with_groups(vec![group]);
    let ask = |address: &SocketAddr| {
        let response = Client::connect(*address).and_then(|client| client.call(&request));
        response.ok()?.groups.pop().filter(|group| group.error_code == 0)
    };
    let group = wait_for("answer of the coordinator", PATIENCE, || Ok(cluster.iter().find_map(ask)))?;
    let mut all = Vec::new();
    for topic in &group.topics {
        all.extend(topic.partitions.iter().map(|one| {
            (topic.name.to_string(), one.partition_index, one.committed_offset, one.committed_leader_epoch)
        }));
    }
    all.sort();
    Ok(all)
}
