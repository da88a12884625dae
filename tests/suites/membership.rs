//! Members of a consumer group of Apache Kafka share partitions, and never hold one at the same time.

use anyhow::{Context, ensure};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use verbatim_client::cluster::{Cluster, ClusterConfig, Partition};
use verbatim_client::membership::{Lease, Membership, Ownership};
use verbatim_net::client::{ClientConfig, Connection};
use verbatim_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use verbatim_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use verbatim_protocol::messages::{GroupId, HeartbeatRequest, JoinGroupRequest, SyncGroupRequest};
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::{BesideLog as _, announce, soak, wait_for};

const PATIENCE: Duration = Duration::from_secs(120);

/// The members of one group, and the leases that their tasks use.
struct Group {
    runtime: Runtime,
    config: ClusterConfig,
    name: &'static str,
    board: Arc<Mutex<Board>>,
}

#[derive(Default)]
struct Board {
    /// The leases by partition and member.
    leases: BTreeMap<(i32, char), Lease>,
    overlaps: Vec<(i32, char)>,
    failures: Vec<String>,
}

/// A member with its own thread, so that it can be stopped like a process.
struct Member {
    name: char,
    membership: Membership,
    runtime: Runtime,
}

/// Removes a lease from the board when its task ends.
struct Shown(Arc<Mutex<Board>>, (i32, char));

impl Drop for Shown {
    fn drop(&mut self) {
        lock(&self.0).leases.remove(&self.1);
    }
}

fn lock(board: &Mutex<Board>) -> MutexGuard<'_, Board> {
    board.lock().unwrap_or_else(PoisonError::into_inner)
}

fn runtime() -> std::io::Result<Runtime> {
    Builder::new_multi_thread().worker_threads(1).enable_all().build()
}

fn partition(index: i32) -> Partition {
    Partition { topic: format!("topic-{}", index % 7), index }
}

impl Group {
    fn new(kafka: &Kafka, name: &'static str) -> anyhow::Result<Self> {
        Ok(Self {
            runtime: runtime()?,
            config: ClusterConfig::new(kafka.addresses()),
            name,
            board: Arc::default(),
        })
    }

    fn member(&self, name: char) -> anyhow::Result<Member> {
        let runtime = runtime()?;
        let membership = runtime.block_on(async { Membership::new(self.config.clone(), self.name) });
        Ok(Member { name, membership, runtime })
    }

    /// Lets a member want these partitions and use their leases, until the result is dropped.
    fn want(&self, member: &Member, indexes: Range<i32>) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for index in indexes {
            let mut interest = member.membership.want(partition(index));
            let key = (index, member.name);
            let shown = Shown(Arc::clone(&self.board), key);
            let task = async move {
                loop {
                    let ownership = interest.ownership();
                    lock(&shown.0).show(shown.1, ownership);
                    interest.changed().await;
                }
            };
            tasks.spawn_on(task, self.runtime.handle());
        }
        tasks
    }

    /// Waits until exactly these members hold these numbers of partitions, and returns their leases.
    fn until(&self, what: &str, expected: &[(char, usize)]) -> anyhow::Result<BTreeMap<(i32, char), Lease>> {
        let begun = Instant::now();
        let mut counts = BTreeMap::new();
        let held = wait_for(what, PATIENCE, || {
            let board = lock(&self.board);
            ensure!(board.overlaps.is_empty(), "held by two members: {:?}", board.overlaps);
            let mut held = board.leases.clone();
            held.retain(|_, lease| lease.is_held());
            counts.clear();
            held.keys().for_each(|(_, member)| *counts.entry(*member).or_insert(0) += 1);
            Ok((Vec::from_iter(counts.clone()) == expected).then_some(held))
        });
        println!("{what}: {:?}", begun.elapsed());
        held.with_context(|| format!("{counts:?}, {:?}", lock(&self.board).failures.last()))
    }

    fn until_failure(&self, part: &str) -> anyhow::Result<()> {
        let has = || lock(&self.board).failures.iter().any(|text| text.contains(part));
        wait_for(part, PATIENCE, || Ok(has().then_some(())))
    }
}

impl Board {
    fn show(&mut self, key @ (index, _): (i32, char), ownership: Ownership) {
        self.leases.remove(&key);
        match ownership {
            Ownership::Owned(lease) => {
                // In this order, both were held at one moment: an ended lease is never held again.
                if lease.is_held()
                    && self.leases.range((index, 'a')..=(index, 'z')).any(|(_, other)| other.is_held())
                {
                    self.overlaps.push(key);
                }
                self.leases.insert(key, lease);
            }
            Ownership::Failed(error) => self.failures.push(error.to_string()),
            _ => {}
        }
    }
}

impl Member {
    /// Stops the member's thread until the result is dropped.
    fn freeze(&self) -> mpsc::Sender<()> {
        let (thaw, thawed) = mpsc::channel();
        self.runtime.spawn(async move { thawed.recv() });
        thaw
    }
}

#[test]
fn members_share_partitions_and_take_over_from_each_other() -> anyhow::Result<()> {
    let Some(kafka) = Kafka::shared()? else { return Ok(()) };
    let group = Group::new(kafka, "membership-sharing")?;
    let a = group.member('a')?;
    let b = group.member('b')?;
    let c = group.member('c')?;
    let _of_a = group.want(&a, 0..2_000);
    let _unrelated = group.want(&c, 5_000..5_010);
    let mut in_use = group.until("start", &[('a', 2_000), ('c', 10)])?;

    let of_b = group.want(&b, 0..2_000);
    group.until("revocation", &[('a', 1_000), ('c', 10)])?;
    std::thread::sleep(Duration::from_secs(1));
    group.until("wait for the leases", &[('a', 1_000), ('c', 10)])?;
    in_use.retain(|_, lease| lease.is_held());
    group.until("move", &[('a', 1_000), ('b', 1_000), ('c', 10)])?;
    drop(of_b);
    group.until("withdrawal", &[('a', 2_000), ('c', 10)])?;
    // A machine that stalls for four seconds ends leases, too.
    if !in_use.values().all(Lease::is_held) || in_use.len() != 1_010 {
        ensure!(!soak(), "a rebalance has interrupted leases that stay");
        announce("membership: leases that stay were interrupted, which only `make soak` treats as a failure");
    }
    drop(in_use);

    let _of_b = group.want(&b, 0..2_000);
    let mut of_b = group.until("second move", &[('a', 1_000), ('b', 1_000), ('c', 10)])?;
    of_b.retain(|(_, member), _| *member == 'b');
    let frozen = b.freeze();
    group.until("takeover", &[('a', 2_000), ('c', 10)])?;
    drop(frozen);
    group.until("return", &[('a', 1_000), ('b', 1_000), ('c', 10)])?;
    ensure!(!of_b.values().any(Lease::is_held), "an ended lease is held again");
    drop(of_b);
    group.runtime.block_on(a.membership.leave());
    group.until("leave", &[('b', 2_000), ('c', 10)]).map(drop)
}

#[test]
fn malformed_messages_and_refusals_are_survived() -> anyhow::Result<()> {
    let Some(kafka) = Kafka::shared()? else { return Ok(()) };
    let nameless = Group::new(kafka, "")?;
    let member = nameless.member('a')?;
    let _wanted = nameless.want(&member, 0..1);
    nameless.until_failure("INVALID_GROUP_ID")?;

    let group = Group::new(kafka, "membership-malformed")?;
    let a = group.member('a')?;
    let b = group.member('b')?;
    let _of_a = group.want(&a, 0..4);
    group.until("start", &[('a', 4)])?;
    let (joined, has_joined) = mpsc::channel();
    let stranger = group.runtime.spawn(stranger(kafka.bootstrap(), group.name, joined));
    has_joined.recv_timeout(PATIENCE)?;
    group.until("malformed subscription", &[('a', 4)])?;
    group.runtime.block_on(a.membership.leave());
    has_joined.iter().find(|is_leader| *is_leader).context("the stranger has ended")?;
    let _of_b = group.want(&b, 0..4);
    group.until_failure("the assignment from its leader is malformed")?;
    stranger.abort();
    group.until("end of the stranger", &[('b', 4)]).map(drop)
}

/// Takes part in a group with malformed messages, and reports for each generation whether it leads it.
async fn stranger(address: String, group: &'static str, joined: mpsc::Sender<bool>) -> anyhow::Result<()> {
    let connection = Connection::connect(address, ClientConfig::default()).await?;
    let group = GroupId(group.into());
    let junk = Bytes::from_static(br#"{"wanted":[1,2"#);
    let mut join = JoinGroupRequest::default()
        .with_group_id(group.clone())
        .with_session_timeout_ms(6_000)
        .with_rebalance_timeout_ms(6_000)
        .with_protocol_type("verbatim".into())
        .with_protocols(vec![
            JoinGroupRequestProtocol::default().with_name("leases-1".into()).with_metadata(junk.clone()),
        ]);
    loop {
        let response = connection.call(&join).await?;
        join.member_id = response.member_id.clone();
        if response.error_code != 0 {
            continue;
        }
        let junk =
            |id| SyncGroupRequestAssignment::default().with_member_id(id).with_assignment(junk.clone());
        let sync = SyncGroupRequest::default()
            .with_group_id(group.clone())
            .with_generation_id(response.generation_id)
            .with_member_id(response.member_id.clone())
            .with_assignments(response.members.into_iter().map(|member| junk(member.member_id)).collect());
        connection.send(3, &sync).await?;
        joined.send(response.leader == response.member_id)?;
        let beat = HeartbeatRequest::default()
            .with_group_id(group.clone())
            .with_generation_id(response.generation_id)
            .with_member_id(response.member_id);
        while connection.call(&beat).await?.error_code == 0 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

#[test]
#[ignore = "long: faults of the coordinator"]
fn members_follow_a_coordinator_that_is_stopped_killed_or_frozen() -> anyhow::Result<()> {
    let settings = [LIVELY, &["controllers=all", "group.min.session.timeout.ms=8000"]].concat();
    let Some(mut kafka) = Kafka::start_with(3, &settings)? else { return Ok(()) };
    let group = Group::new(&kafka, "moving")?;
    let a = group.member('a')?;
    let b = group.member('b')?;
    let mut wanted = vec![group.want(&a, 0..10), group.want(&b, 0..10)];
    group.until("start", &[('a', 5), ('b', 5)])?;
    for (fault, share) in ["stop", "kill", "freeze"].into_iter().zip(6..) {
        let cluster = Cluster::new(group.config.clone());
        let id = usize::try_from(group.runtime.block_on(cluster.coordinator(group.name))?)?;
        match fault {
            "stop" => kafka.stop(id)?,
            "kill" => kafka.kill(id)?,
            _ => kafka.freeze(id, true)?,
        }
        // Only a rebalance at the new coordinator can assign these.
        let more = share * 2 - 2..share * 2;
        wanted.extend([group.want(&a, more.clone()), group.want(&b, more)]);
        let share = usize::try_from(share)?;
        group.until(fault, &[('a', share), ('b', share)])?;
        if fault == "freeze" {
            kafka.freeze(id, false)?
        } else {
            kafka.start_again(id)?
        }
        // A broker that is still starting ends if it cannot register in time.
        kafka.wait_until_known()?;
        group.until("return", &[('a', share), ('b', share)])?;
    }
    (1..=3).try_for_each(|id| kafka.freeze(id, true))?;
    group.until("no cluster", &[])?;
    group.until_failure("gave up")?;
    (1..=3).try_for_each(|id| kafka.freeze(id, false))?;
    let held = group.until("end", &[('a', 8), ('b', 8)]).beside("Kafka", || kafka.log())?;
    ensure!(held.keys().map(|(index, _)| index).collect::<BTreeSet<_>>().len() == 16, "{:?}", held.keys());
    Ok(())
}
