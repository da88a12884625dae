//! What a mirror selects, changes and reports.

use anyhow::ensure;
use tokio::runtime::Runtime;
use verbatim_client::cluster::{Cluster, ClusterConfig};
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::{Home, Host, free_address};
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::run::Output;
use verbatim_tests::{tools, wait_for};

use super::{PATIENCE, spawn};
use crate::inputs::Desk;
use crate::inventory::Running;
use crate::metrics::get;
use crate::mirror_basic::pair::alter;

/// Everyone may do everything with a resource that has no ACL.
const AUTHORIZER: [&str; 2] = ["--authorizer", "--allow-everyone-if-no-acl-found"];

/// Two hosts, of which the source has the topic `orders` with three records.
struct Pair {
    source: Host,
    target: Host,
    _homes: [Home; 2],
}

impl Pair {
    fn start(of_source: &[&str], of_target: &[&str]) -> anyhow::Result<Self> {
        let homes = [Home::new()?.arguments(of_source), Home::new()?.arguments(of_target)];
        let source = homes[0].start()?;
        let target = homes[1].start()?;
        source.create_topic("orders", 1, &["retention.ms=-1"])?;
        produce(&source, "orders")?;
        wait_for("start", PATIENCE, || Ok(target.log().find("serves on")))?;
        Ok(Self { source, target, _homes: homes })
    }

    fn line(&self, command: &str) -> String {
        format!("{command} --source {} --target {}", self.source.address(), self.target.address())
    }

    fn expect(&self, command: &str, code: i32, texts: &[&str]) -> anyhow::Result<Output> {
        Desk::new()?.expect(&self.line(command), code, texts)
    }

    fn mirror(&self, options: &str) -> anyhow::Result<Running> {
        spawn(&self.line(&format!("mirror --topics orders --refresh-ms 300 {options}")))
    }

    /// Returns the operators of source and target, or `None` if Kafka is missing.
    fn operators(&self) -> anyhow::Result<Option<(Operator, Operator)>> {
        let both =
            |_| Ok((Operator::start(&self.source.bootstrap())?, Operator::start(&self.target.bootstrap())?));
        tools::find("kafka-server")?.map(both).transpose()
    }
}

pub(super) fn produce(host: &Host, topic: &str) -> anyhow::Result<()> {
    let response =
        Client::connect(host.address())?.produce((topic, 0), None, &batch(0, -1, &["a", "b", "c"])?)?;
    ensure!(response.error_code == 0, "{response:?}");
    Ok(())
}

#[test]
fn topics_with_underscores_and_lookalikes_are_named_with_the_option_that_decides() -> anyhow::Result<()> {
    let pair = Pair::start(&[], &[])?;
    ["__state", "a.b", "a-b"].iter().try_for_each(|name| pair.source.create_topic(name, 1, &[]))?;
    let warning = "topics that begin with __ are selected: __state;";
    for command in ["mirror --dry-run", "mirror --once", "verify"] {
        pair.expect(&format!("{command} --topics .*"), 0, &[warning, "--exclude '__.*'"])?;
        pair.expect(
            &format!("{command} --topics a.b"),
            0,
            &["a-b is excluded", "add its name to select it"],
        )?;
    }
    for decided in [".*,__.*", ".* --exclude __.*", "a.b,a-b"] {
        let output = pair.expect(&format!("mirror --dry-run --topics {decided}"), 0, &[])?.to_string();
        ensure!(!output.contains(warning) && !output.contains("a-b is excluded"), "{output}");
    }
    Ok(())
}

#[test]
fn a_stopped_topic_announces_its_copy_and_a_promoted_one_has_both_names() -> anyhow::Result<()> {
    let pair = Pair::start(&[], &[])?;
    let metrics = free_address()?;
    pair.target.create_topic("orders", 1, &[])?;
    let announced = "a running mirror creates the copy";
    pair.expect("mirror --dry-run --topics orders", 1, &[announced])?;
    let mirror = pair.mirror(&format!("--output json --metrics-listen {metrics}"))?;
    mirror.says(announced)?;
    pair.target.verbatim(&["topic", "delete", "orders"], b"")?.success()?;
    mirror.says(r#""state":"caught-up""#)?;
    let said = mirror.texts().concat();
    ensure!(!said.contains("former_state") && !said.contains("in a cluster"), "{said}");
    pair.target.verbatim(&["promote", "orders", "--force"], b"")?.success()?;
    mirror.says(r#""state":"promoted","former_state":"target-not-exact""#)?;
    let labels = r#"mirror="verbatim-mirror",topic="orders",partition="0""#;
    for (family, state) in [("state", "promoted"), ("former_state", "target-not-exact")] {
        let series = format!("verbatim_mirror_{family}{{{labels},state=\"{state}\"}} 1");
        wait_for(&series, PATIENCE, || Ok(get(metrics, "/metrics")?.find(&series)))?;
    }
    Ok(())
}

#[test]
fn read_is_enough_to_copy_groups_and_a_moved_one_has_both_verdicts() -> anyhow::Result<()> {
    let pair = Pair::start(&[], &AUTHORIZER)?;
    let Some((mut old, mut new)) = pair.operators()? else { return Ok(()) };
    new.run("acl ALLOW ANONYMOUS READ GROUP * \n acl DENY ANONYMOUS ALL GROUP __verbatim.bare")?;
    old.run("grow orders 2")?;
    for group in ["bare", "noted"] {
        old.run(&format!("commit {group} orders 0 2 \n commit {group} orders 1 0"))?;
    }
    let mirror = "mirror --once --topics orders --groups bare,noted";
    pair.expect(mirror, 0, &["the target refuses its receipts", "Grant this user Read and Delete"])?;
    // Consumers would skip records at the target, so a deletion that is not followed is no success.
    old.run("forget bare orders 1 \n forget noted orders 1 \n commit bare orders 0 3")?;
    pair.expect(
        mirror,
        1,
        &["group bare is failed", "group noted is denied", "a mirror needs Read and Delete"],
    )?;
    assert_eq!((new.number("offset bare orders 0")?, new.number("offset noted orders 1")?), (3, 0));
    new.run("commit noted orders 0 3")?;
    let both = r#""verdict":"moved","former_verdict":"diverged""#;
    pair.expect("verify --topics orders --groups noted --output json", 0, &[both]).map(drop)
}

#[test]
fn a_copied_prefix_opens_no_other_topic_or_group_of_the_target() -> anyhow::Result<()> {
    let options = ["--authorizer", "--super-users", "User:ANONYMOUS"];
    let pair = Pair::start(&options, &options)?;
    let Some((mut old, mut new)) = pair.operators()? else { return Ok(()) };
    new.run("create organs 1 1 \n commit bills organs 0 0")?;
    old.run("create organs 1 1 \n commit billing orders 0 1 \n acl ALLOW ann READ GROUP bill+")?;
    old.run("acl ALLOW ann READ TOPIC or+ \n acl ALLOW bob READ TOPIC orders+")?;
    let mirror = |mode| format!("mirror {mode} --topics orders --groups billing --acls");
    let narrowed = "covers other topics or groups of the target";
    for mode in ["--dry-run", "--once"] {
        pair.expect(&mirror(mode), 0, &[narrowed])?;
    }
    assert_eq!(new.run("acls")?, "[ann GROUP billing, ann TOPIC orders, bob TOPIC orders+]");
    new.run("acl ALLOW ann READ TOPIC or+ \n acl ALLOW ann READ GROUP bill+")?;
    let output = pair.expect(&mirror("--once"), 0, &[])?;
    ensure!(!output.to_string().contains(narrowed), "{output}");
    Ok(())
}

#[test]
fn copies_in_a_cluster_keep_their_protection_and_need_their_replicas() -> anyhow::Result<()> {
    let settings = [STEADY, &["default.replication.factor=2", "log.retention.ms=-1"]].concat();
    let Some(mut kafka) = Kafka::start_with(2, &settings)? else { return Ok(()) };
    let pair = Pair::start(&[], &["--node-id", "100", "--join", &kafka.bootstrap()])?;
    a_retention_of_brokers_counts_as_set(&kafka)?;
    min_insync_replicas_only_rises(&pair)?;
    a_deleted_copy_returns_as_announced(&pair)?;
    kafka.stop(2)?;
    ["later", "single"].iter().try_for_each(|name| pair.source.create_topic(name, 1, &[]))?;
    pair.expect("mirror --once --topics later", 1, &["later-0 has 1 of 2 requested replicas"])?;
    // This is the remedy of the upgrade notes.
    pair.expect("mirror --once --topics single --replication-factor 1", 0, &[]).map(drop)
}

fn a_retention_of_brokers_counts_as_set(kafka: &Kafka) -> anyhow::Result<()> {
    let broker = kafka.listener(1, "PLAINTEXT")?;
    Client::connect(broker)?.create_topic("plain", 1, &[])?;
    let runtime = Runtime::new()?;
    let cluster = Cluster::new(ClusterConfig::new([broker]));
    let configs =
        wait_for("configs", PATIENCE, || Ok(runtime.block_on(cluster.topic_configs("plain")).ok()))?;
    let set: Vec<&String> =
        configs.iter().filter(|(_, config)| config.is_set).map(|(name, _)| name).collect();
    assert_eq!(set, ["retention.ms"]);
    Ok(())
}

fn min_insync_replicas_only_rises(pair: &Pair) -> anyhow::Result<()> {
    const KEY: &str = "min.insync.replicas";
    let set = |host: &Host, value| alter(&Client::connect(host.address())?, "orders", (KEY, value), false);
    let once = "mirror --once --topics orders";
    let kept = "1 at the source, 2 at the target: a mirror never lowers";
    pair.expect(once, 0, &[])?;
    set(&pair.target, Some("2"))?;
    for command in ["mirror --dry-run --topics orders", once, "verify --topics orders"] {
        pair.expect(command, 0, &[kept])?;
    }
    set(&pair.target, Some("1"))?;
    set(&pair.source, Some("2"))?;
    for command in ["mirror --dry-run --topics orders", once] {
        pair.expect(command, 0, &["rises from 1 to 2", "--target-config min.insync.replicas=1"])?;
    }
    Ok(())
}

fn a_deleted_copy_returns_as_announced(pair: &Pair) -> anyhow::Result<()> {
    let announced = "a running mirror creates a deleted copy again";
    pair.expect("mirror --dry-run --topics orders", 0, &[announced])?;
    let mirror = pair.mirror("")?;
    mirror.says(announced)?;
    mirror.says("orders-0 is caught-up")?;
    pair.target.verbatim(&["topic", "delete", "orders"], b"")?.success()?;
    mirror.says("so it is filled again")
}
