//! Uses the names of release f03f8f7 that have since been moved or replaced, as a program for that release does.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::net::{Ipv4Addr, Ipv6Addr};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;
use verbatim::Modules;
use verbatim::batch::{BatchBuilder, Codec, HEADER_LEN, NewRecord};
use verbatim::broker::{Broker, Config, TopicKeys};
use verbatim::engine::contract::{
    Comparison, CutPreview, Framing, Policy, ProducerState, Reason, Replica, Request, Unreadable,
};
use verbatim::engine::{self, Denied, Engine, Incoming, Judge, Limits, Memory, Module, Partition};
use verbatim::harness::{compress, inflate};
use verbatim::mirror::cluster::{self, Cluster, ClusterConfig};
use verbatim::mirror::fetch::{FetchConfig, Fetcher, Place};
use verbatim::mirror::mirror::{MirrorConfig, PlannedTopic, plan};
use verbatim::mirror::reader::{Reader, ReaderConfig, Seek};
use verbatim::mirror::verify::{Options, whole_name};
use verbatim::modules::{Asker, Beside, Swap, SwapError, Topics, Why};
use verbatim::wire::client::{Address, ClientConfig, Connection, Security};
use verbatim::wire::exact_producer::{self, ExactProducer, Source, Target, Write};
use verbatim::wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use verbatim::wire::messages::{CreateTopicsRequest, TopicName};
use verbatim::wire::server::Server;

const MODULE: &str = "exact-mirroring";
const PATIENCE: Duration = Duration::from_secs(60);
const SECRET: &[u8] = b"4111 1111";

// These types keep their marker traits.
const _: fn() = || {
    fn shared<T: Send + Sync>() {}
    fn unwinds<T: UnwindSafe>() {}
    fn unwinds_shared<T: UnwindSafe + RefUnwindSafe>() {}
    shared::<(engine::Instance<Memory>, engine::Follower<Memory>)>();
    unwinds::<Connection>();
    unwinds_shared::<(engine::Instance<Memory>, engine::Shadow, verbatim::wire::client::ClientProperties)>();
    unwinds_shared::<(Config, ClientConfig, ClusterConfig, MirrorConfig, Options, Server)>();
};

#[derive(Default)]
struct Operator {
    is_gone: bool,
    steps: Mutex<Vec<String>>,
}

impl Asker for Operator {
    fn tell(&self, step: String) {
        self.steps.lock().unwrap().push(step);
    }

    fn is_gone(&self) -> bool {
        self.is_gone
    }
}

/// One topic, without the method `mirrors`. It records the modules whose keys are requested.
#[derive(Default)]
struct OneTopic(Mutex<Vec<String>>);

impl Topics for OneTopic {
    fn of_mode(&self, _: &str, exact: bool) -> Vec<String> {
        exact.then(|| "orders".to_owned()).into_iter().collect()
    }

    fn keys(&self, module: &str, _: &str) -> Vec<TopicKeys> {
        self.0.lock().unwrap().push(module.to_owned());
        Vec::new()
    }
}

#[test]
fn an_asker_follows_a_swap_and_can_abandon_it() {
    let data = tempfile::tempdir().unwrap();
    let modules = Modules::bundled(data.path()).unwrap();
    let topics = OneTopic::default();
    modules.tell_unjudged(&topics);
    assert_eq!(*topics.0.lock().unwrap(), [MODULE]);

    // A custom section changes the digest.
    let module = [verbatim_artifact::exact_mirroring().unwrap(), &[0, 3, 1, b'n', 1]].concat();
    let swap =
        Swap { name: MODULE, module: &module, kafka: false, shadow: None, dry_run: false, force: false };
    let error = modules.swap(&swap, &topics, &Operator { is_gone: true, ..Operator::default() }).unwrap_err();
    assert!(matches!(error, SwapError::Disconnected { .. }) && !error.is_wrong_call(), "{error}");

    let operator = Operator::default();
    let asker: &dyn Asker = &operator;
    assert!(modules.swap(&Swap { name: "other", ..swap }, &topics, asker).unwrap_err().is_wrong_call());
    let swapped = modules.swap(&swap, &topics, asker).unwrap();
    assert!(operator.steps.lock().unwrap().iter().any(|step| step.starts_with("suite contract")));
    assert_eq!((swapped.judges.topics, swapped.judges.mirrors.len()), (1, 0));
    assert_eq!(swapped.serves.cause, Why { cause: "swapped", reason: String::new(), evidence: Vec::new() });
    let _: fn(verbatim::modules::Status) -> Option<Beside> = |status| status.candidate;
}

#[test]
fn an_engine_with_a_cache_compiles_a_module_once() {
    let folder = tempfile::tempdir().unwrap();
    for counts in [(0, 1), (1, 0)] {
        let engine = Engine::with_cache(Limits::default(), &folder.path().join("cache")).unwrap();
        let module = Module::load(&engine, verbatim_artifact::exact_mirroring().unwrap()).unwrap();
        assert_eq!(engine.cached(), Some(counts));
        module.prepare::<Memory>().unwrap();
        module.instance::<Memory>().unwrap();
    }
}

#[test]
fn the_positions_of_a_source_have_their_names() {
    use verbatim::engine::Source;

    let mut memory = Memory::new(policy(false));
    memory.source = Some(Source { start: 1, end: 2, epoch: 3 });
    let commit = verbatim::log::Commit { source: memory.source, ..Default::default() };
    assert_eq!(commit.source, Some(verbatim::log::SourcePosition { start: 1, end: 2, epoch: 3 }));
    assert_eq!(verbatim::log::Flush::default(), verbatim::log::Flush::Always);
}

#[test]
fn configurations_can_be_compared() {
    fn same<T: Eq>(one: &T, other: &T) -> bool {
        one == other
    }
    let producer = exact_producer::Config::new;
    assert!(same(&producer("a:1"), &producer("a:1")) && !same(&producer("a:1"), &producer("b:1")));
    let plain = ClientConfig::default();
    assert!(same(&plain, &ClientConfig::default()));
    assert!(!same(&plain, &ClientConfig { client_id: "other".to_owned(), ..plain.clone() }));

    let user = |name: &str| {
        let properties = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.username", name),
            ("sasl.password", "secret"),
        ];
        let security = Security::from_properties(properties.map(|(key, value)| (key.into(), value.into())));
        ClientConfig { security: security.unwrap(), ..plain.clone() }
    };
    let alice = user("alice");
    assert!(same(&alice, &alice.clone()) && !same(&alice, &user("bob")) && !same(&alice, &plain));
}

async fn host() -> (TempDir, Broker) {
    let data = tempfile::tempdir().unwrap();
    let modules = Arc::new(Modules::bundled(data.path()).unwrap());
    let config = Config::new(data.path().to_owned(), ([127, 0, 0, 1], 0).into());
    (data, Broker::start(config, modules).await.unwrap())
}

/// Creates the exact topic `orders` with one record at each of the offsets 0 and 1, and returns these batches.
async fn write_orders(host: &Broker) -> [Vec<u8>; 2] {
    let connection = Connection::connect(host.local_addr(), ClientConfig::default()).await.unwrap();
    let exact =
        CreatableTopicConfig::default().with_name("produce.at.offset".into()).with_value(Some("true".into()));
    let topic = CreatableTopic::default()
        .with_name(TopicName("orders".into()))
        .with_num_partitions(1)
        .with_replication_factor(1)
        .with_configs(vec![exact]);
    connection.call(&CreateTopicsRequest::default().with_topics(vec![topic])).await.unwrap();

    let producer = ExactProducer::start(exact_producer::Config::new(host.local_addr()));
    let mut partition = producer.open(Target::new("orders", 0)).await.unwrap();
    partition.resume_at(0, -1).await.unwrap();
    let batch = |base| BatchBuilder::new(base).leader_epoch(0).record(NewRecord::new(0, 1_000)).build();
    let batches = [0, 1].map(|base| batch(base).unwrap());
    let source = Source { start: 0, end: 2, epoch: 0 };
    let write =
        Write { from: 0, batches: batches.concat().into(), entries: Vec::new(), end_to: None, source };
    partition.write(write).await.unwrap().await.unwrap();
    batches
}

#[tokio::test(flavor = "multi_thread")]
async fn the_crate_of_the_mirror_reads_fetches_and_plans() {
    let ((_data, source), (_other_data, target)) = (host().await, host().await);
    let batches = write_orders(&source).await;
    let at = |host: &Broker| ClusterConfig::new([host.local_addr()]);
    let orders = cluster::Partition { topic: "orders".to_owned(), index: 0 };

    let mut reader = Reader::new(Cluster::new(at(&source)), ReaderConfig::default());
    reader.assign(&orders, Seek::Beginning);
    assert_eq!(tokio::time::timeout(PATIENCE, reader.next()).await.unwrap().unwrap().offset, 0);

    let fetcher = Fetcher::start(Cluster::new(at(&source)), FetchConfig::default());
    let mut followed = fetcher.follow(orders, Place { offset: 0, last_epoch: -1 }, 0);
    for expected in [batches.concat(), batches[1].clone()] {
        let piece = tokio::time::timeout(PATIENCE, followed.next()).await.unwrap().unwrap();
        assert_eq!(piece.batches, expected);
        followed.go_on(Place { offset: 1, last_epoch: 0 }, 0);
    }

    let mut config = MirrorConfig::new(at(&source), at(&target));
    config.topics = vec![whole_name("orders").unwrap()];
    let mut planned = plan(&config).await.unwrap();
    planned.sort_by_key(|topic| topic.topic.clone());
    let slice: &[PlannedTopic] = &planned;
    assert_eq!((slice.len(), planned.len(), (&planned).into_iter().count()), (1, 1, 1));
    assert_eq!(planned.into_iter().map(|topic| topic.topic).collect::<Vec<_>>(), ["orders"]);
    source.shutdown().await;
    target.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_accepts_the_addresses_of_both_releases() {
    async fn generic(address: impl ToString) -> Connection {
        Connection::connect(address, ClientConfig::default()).await.unwrap()
    }
    let (_data, host) = host().await;
    let (port, config) = (host.local_addr().port(), ClientConfig::default);
    Connection::connect(("127.0.0.1", port), config()).await.unwrap();
    Connection::connect_raw((Ipv4Addr::LOCALHOST, port), config()).await.unwrap();
    let pair = ("127.0.0.1".to_owned(), port);
    tokio::spawn(async move { Connection::connect(&pair, config()).await }).await.unwrap().unwrap();
    tokio::spawn(generic(host.local_addr())).await.unwrap();
    assert_eq!((Ipv6Addr::LOCALHOST, 9092).host_and_port(), "[::1]:9092");
    host.shutdown().await;
}

/// The partition of a broker that does not implement `has_hidden_bytes`.
struct Embedded(Memory);

impl Partition for Embedded {
    fn compare(&mut self, batch: &Incoming, base_offset: i64) -> Comparison {
        self.0.compare(batch, base_offset)
    }
    fn cut(&mut self, to: i64) -> CutPreview {
        self.0.cut(to)
    }
    fn producer(&mut self, producer_id: i64) -> Option<ProducerState> {
        self.0.producer(producer_id)
    }
    fn replicas(&mut self) -> Vec<Replica> {
        self.0.replicas()
    }
    fn records(&mut self, index: u32, batch: &Incoming, max: u32) -> Result<Vec<u8>, Unreadable> {
        self.0.records(index, batch, max)
    }
    fn inflated(&mut self, index: u32, batch: &Incoming) -> Result<Bytes, Unreadable> {
        self.0.inflated(index, batch)
    }
    fn compress(&mut self, codec: Codec, plain: &[u8]) -> Result<Vec<u8>, String> {
        compress(codec, plain)
    }
    fn start_over(&mut self) {
        self.0.start_over();
    }
    fn config(&mut self, key: &str) -> Option<String> {
        (key == "redact.mask.keys").then(|| "card".to_owned())
    }
    fn trace(&mut self, _: &str) {}
}

fn policy(may_rewrite: bool) -> Policy {
    Policy {
        exact: false,
        rewind_truncate: false,
        validate_records: true,
        may_rewrite,
        compacted: false,
        log_append_time: false,
        max_message_bytes: 1 << 20,
        segment_bytes: 1 << 30,
        before_max_ms: i64::MAX,
        after_max_ms: i64::MAX,
        min_insync: 1,
        topic_id: (0, 1),
        partition: 0,
        config_generation: 0,
    }
}

fn embedded(may_rewrite: bool) -> Embedded {
    let mut memory = Memory::new(policy(may_rewrite));
    memory.inflate = inflate;
    Embedded(memory)
}

/// Returns a batch with one harmless record, and with these bytes after its compressed data.
fn compressed(codec: Codec, hidden: &[u8]) -> Bytes {
    let builder = BatchBuilder::new(0).record(NewRecord::new(0, 1_000).value(b"harmless"));
    let payload = compress(codec, &builder.plain_records().unwrap()).unwrap();
    builder.build_compressed(codec, &[&payload, hidden].concat()).unwrap().into()
}

/// Returns the data that the module `redact` lets the partition store after the header of this batch.
fn redacted(partition: Embedded, batch: &Bytes) -> Result<Bytes, Denied> {
    static REDACT: LazyLock<Module> = LazyLock::new(|| {
        Module::load(&Engine::new(Limits::default()).unwrap(), verbatim_artifact::redact().unwrap()).unwrap()
    });
    let request = Request {
        now_ms: 1_000,
        acks: -1,
        api_version: 9,
        transactional: false,
        framing: Framing::Complete,
        has_tag: false,
        source_topic_matches: true,
        expected_end: 0,
        epoch_before: -1,
        source_start: 0,
        source_end: 0,
        source_epoch: 0,
        end_to: None,
        truncate_to: None,
    };
    let call = partition.0.call(request, Vec::new(), batch);
    let plan = REDACT.instance().unwrap().judge(call, partition).verdict?;
    Ok(plan.appends().first().unwrap().payload.clone())
}

#[test]
fn redaction_stores_no_hidden_bytes_in_a_partition_that_does_not_look_for_them() {
    let (clean, hiding) = (compressed(Codec::Gzip, b""), compressed(Codec::Gzip, SECRET));
    assert_eq!(redacted(embedded(true), &hiding).unwrap(), clean.slice(HEADER_LEN..));
    let refused = redacted(embedded(false), &hiding);
    assert!(matches!(&refused, Err(Denied::Refused(why)) if why.reason == Reason::Other(44)), "{refused:?}");
}

#[test]
fn such_a_partition_still_accepts_ordinary_compressed_batches() {
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let batch = compressed(codec, b"");
        assert_eq!(redacted(embedded(false), &batch).unwrap(), batch.slice(HEADER_LEN..), "{codec:?}");
    }
}

#[test]
fn bytes_count_as_hidden_if_the_partition_does_not_inflate_them() {
    let batch = Incoming::new(compressed(Codec::Zstd, b""));
    let mut partition = embedded(false);
    assert!(!partition.has_hidden_bytes(0, &batch));
    partition.0.inflate = |codec, payload| {
        let mut inflated = inflate(codec, payload)?;
        inflated.records.truncate(1);
        Ok(inflated)
    };
    assert!(partition.has_hidden_bytes(0, &batch));
    partition.0.inflate = |_, _| Err(Unreadable::UnknownCodec);
    assert!(partition.has_hidden_bytes(0, &batch));
}

#[test]
fn inflated_records_can_be_used_as_bytes() {
    let inflated = inflate(Codec::Lz4, &compress(Codec::Lz4, SECRET).unwrap()).unwrap();
    assert_eq!(inflated.to_vec(), SECRET);
    assert_eq!(Bytes::from(inflated), SECRET);
}
