//! Apache Kafka: one or more brokers in KRaft mode on loopback addresses, with their data in a temporary folder.

mod format;
pub mod maker;
pub mod operator;
pub mod premise;
mod process;
pub mod secured;
mod shared;
pub mod sources;
pub mod target;
pub mod zookeeper;

use crate::client::Client;
use crate::host::free_address;
use crate::proxy::Proxy;
use crate::tools::{self, Tool};
use anyhow::{Context, ensure};
pub use format::Data;
use process::Process;
use rustix::process::Signal;
use std::fmt::Write as _;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;
use tempfile::TempDir;

/// A setting for brokers with thousands of partitions, which need Java's optimizing compiler and a larger heap.
pub const STRONG: &str = "java=strong";

/// A setting with which an idle controller writes no empty records, which each broker would have to apply.
pub const QUIET: &str = "metadata.max.idle.interval.ms=0";

/// The time limit for starting and stopping a broker.
const PATIENCE: Duration = Duration::from_secs(240);

/// The cluster id: base64 of "verbatim-testing".
const CLUSTER_ID: &str = "dmVyYmF0aW0tdGVzdGluZw";

/// Settings that run the log cleaner and retention several times per second, and quickly replace failed leaders.
pub const LIVELY: &[&str] = &[
    "transaction.max.timeout.ms=3600000",
    "broker.heartbeat.interval.ms=300",
    "broker.session.timeout.ms=3000",
    "replica.lag.time.max.ms=3000",
    "auto.leader.rebalance.enable=false",
    "log.cleaner.backoff.ms=100",
    "log.retention.check.interval.ms=200",
    "log.initial.task.delay.ms=100",
    "log.segment.delete.delay.ms=100",
];

/// The setting for migrations of Kafka Streams. The copy of a topic that it has purged can wait for the brokers' retention check,
/// which by default runs every five minutes.
pub const PROMPT_RETENTION: &str = "log.retention.check.interval.ms=5000";

/// Settings for a single broker that is always stopped properly. With a shorter timeout, it would begin new leader epochs
/// whenever a busy machine delays its heartbeats.
pub const STEADY: &[&str] = &["broker.session.timeout.ms=60000", "transaction.max.timeout.ms=3600000"];

/// Running brokers with the ids 1, 2 and so on, which end when they are dropped. The first one is also the
/// controller, so it must not be stopped if there are others. With the setting `controllers=all`, each of them is one.
#[derive(Debug)]
pub struct Kafka {
    server: Tool,
    storage: Tool,
    settings: Vec<String>,
    brokers: Vec<Broker>,
    folder: TempDir,
}

#[derive(Debug)]
struct Broker {
    id: usize,
    address: SocketAddr,
    /// The address of its controller, if it is one.
    controller: Option<SocketAddr>,
    process: Option<Process>,
}

impl Kafka {
    /// Starts one broker with Kafka's defaults, except that internal topics have a single partition, and that retention
    /// is disabled because tests write records with old timestamps. Returns `None` if Kafka is missing (see [`tools::find`]).
    ///
    /// # Errors
    /// Fails with the broker's log if it does not start.
    pub fn start() -> anyhow::Result<Option<Self>> {
        Self::start_with(1, &["log.retention.ms=-1"])
    }

    /// Starts this number of brokers with these settings, and waits until all of them are available. The setting
    /// `listeners` adds listeners to those of a broker, with a free port instead of port 0, `release.version` selects the features of an earlier release, `cluster.id` another id, and
    /// `version` another installed version of Kafka. `{address}` stands for a broker's own address. Returns `None` if Kafka is missing.
    ///
    /// # Errors
    /// Fails with the log of a broker that does not start.
    pub fn start_with(brokers: usize, settings: &[&str]) -> anyhow::Result<Option<Self>> {
        Self::start_known(brokers, settings, None, |_| ())
    }

    /// Starts one broker with a copy of the data of another one.
    ///
    /// # Errors
    /// Fails with the broker's log if it does not start.
    pub fn start_from(data: &Data) -> anyhow::Result<Option<Self>> {
        Self::start_from_with(data, &[])
    }

    /// Starts one broker like [`Kafka::start_from`], with further settings.
    ///
    /// # Errors
    /// Fails with the broker's log if it does not start.
    pub fn start_from_with(data: &Data, settings: &[&str]) -> anyhow::Result<Option<Self>> {
        Self::start_known(1, &[STEADY, settings].concat(), Some(data), |_| ())
    }

    /// Starts one broker like [`Kafka::start_from`], which clients connect to through this proxy.
    ///
    /// # Errors
    /// Fails with the broker's log if it does not start.
    pub fn start_behind(proxy: &Proxy, data: &Data) -> anyhow::Result<Option<Self>> {
        let advertised = format!("advertised.listeners=PLAINTEXT://{}", proxy.address());
        let settings = [STEADY, &[advertised.as_str()]].concat();
        Self::start_known(1, &settings, Some(data), |broker| proxy.forward_to(broker))
    }

    /// Passes the address of the first broker to `known`, then starts the brokers with this data or without any.
    fn start_known(
        brokers: usize,
        settings: &[&str],
        data: Option<&Data>,
        known: impl Fn(SocketAddr),
    ) -> anyhow::Result<Option<Self>> {
        let version = settings.iter().find_map(|setting| setting.strip_prefix("version="));
        let version = version.map(|version| format!("-{version}")).unwrap_or_default();
        let tool = |name: &str| tools::find(&format!("{name}{version}"));
        let (Some(storage), Some(server)) = (tool("kafka-storage")?, tool("kafka-server")?) else {
            return Ok(None);
        };
        let folder = tempfile::Builder::new().prefix("verbatim-kafka-").tempdir()?;
        let is_controller = |id| id == 1 || settings.contains(&"controllers=all");
        let broker = |id| {
            let controller = is_controller(id).then(free_address).transpose()?;
            Ok(Broker { id, address: free_address()?, controller, process: None })
        };
        let brokers = (1..=brokers).map(broker).collect::<anyhow::Result<Vec<_>>>()?;
        brokers.first().into_iter().for_each(|first| known(first.address));
        let mut kafka = Self {
            server,
            storage,
            settings: settings.iter().map(ToString::to_string).collect(),
            brokers,
            folder,
        };
        kafka.format(0, data)?;
        let ids = 1..=kafka.brokers.len();
        ids.clone().try_for_each(|id| kafka.spawn(id))?;
        ids.clone().try_for_each(|id| kafka.wait_until_ready(id))?;
        kafka.wait_until_known()?;
        Ok(Some(kafka))
    }

    /// Returns the addresses of the brokers for command lines.
    pub fn bootstrap(&self) -> String {
        let addresses: Vec<String> = self.brokers.iter().map(|broker| broker.address.to_string()).collect();
        addresses.join(",")
    }

    /// Returns the addresses of the controllers for command lines.
    pub fn controllers(&self) -> String {
        let addresses = self.brokers.iter().filter_map(|broker| broker.controller);
        addresses.map(|address| address.to_string()).collect::<Vec<_>>().join(",")
    }

    /// Returns the addresses of the brokers.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.brokers.iter().map(|broker| broker.address).collect()
    }

    /// Returns the data folder of the first broker.
    pub fn data(&self) -> PathBuf {
        self.data_of(1)
    }

    /// Returns the data folder of a broker.
    pub fn data_of(&self, id: usize) -> PathBuf {
        self.folder.path().join(format!("data-{id}"))
    }

    /// Returns the address of a broker's listener with this name.
    ///
    /// # Errors
    /// Fails if there is none.
    pub fn listener(&self, id: usize, name: &str) -> anyhow::Result<SocketAddr> {
        let properties = fs::read_to_string(self.properties_of(id))?;
        let listeners = properties.lines().find_map(|line| line.strip_prefix("listeners="));
        let mut all = listeners.unwrap_or_default().split(',').filter_map(|one| one.split_once("://"));
        let address = all.find(|(own, _)| *own == name).map(|(_, address)| address.parse());
        Ok(address.with_context(|| format!("broker {id} has no listener {name}"))??)
    }

    /// Returns the process id of a broker.
    ///
    /// # Errors
    /// Fails if the broker is not running.
    pub fn process(&self, id: usize) -> anyhow::Result<u32> {
        let broker = self.brokers.iter().find(|broker| broker.id == id);
        Ok(broker
            .and_then(|broker| broker.process.as_ref())
            .context("the broker is not running")?
            .child()
            .id())
    }

    /// Stops the only broker and returns its data.
    ///
    /// # Errors
    /// Fails if the broker does not end in time.
    pub fn stop_and_copy(&mut self) -> anyhow::Result<Data> {
        self.stop(1)?;
        Data::read(&self.data())
    }

    /// Returns the output of all brokers.
    pub fn log(&self) -> String {
        self.brokers.iter().fold(String::new(), |mut text, broker| {
            // Writing to a string cannot fail.
            let _ = write!(text, "broker {}\n{}", broker.id, self.log_of(broker.id));
            text
        })
    }

    /// Stops a broker as SIGTERM does, so that it hands over its partitions first.
    ///
    /// # Errors
    /// Fails if the broker is not running or does not end in time.
    pub fn stop(&mut self, id: usize) -> anyhow::Result<()> {
        let process = self.broker(id)?.process.take().context("the broker is not running")?;
        process.stop().with_context(|| self.log_of(id))
    }

    /// Kills a broker with SIGKILL.
    ///
    /// # Errors
    /// Fails if the broker is not running.
    pub fn kill(&mut self, id: usize) -> anyhow::Result<()> {
        self.broker(id)?.process.take().map(drop).context("the broker is not running")
    }

    /// Freezes a broker with SIGSTOP, or resumes it with SIGCONT. While it is frozen, its connections stay open but
    /// it does not respond.
    ///
    /// # Errors
    /// Fails if the broker is not running.
    pub fn freeze(&mut self, id: usize, frozen: bool) -> anyhow::Result<()> {
        let process = self.broker(id)?.process.as_ref().context("the broker is not running")?;
        process.signal(if frozen { Signal::STOP } else { Signal::CONT })
    }

    /// Starts a stopped or killed broker with its previous address and data, and waits until it responds.
    ///
    /// # Errors
    /// Fails with the broker's log if it does not start.
    pub fn start_again(&mut self, id: usize) -> anyhow::Result<()> {
        self.spawn(id)?;
        self.wait_until_ready(id)
    }

    /// Starts a further broker with the same settings, and returns its address.
    ///
    /// # Errors
    /// Fails with the broker's log if it does not start.
    pub fn add_broker(&mut self) -> anyhow::Result<SocketAddr> {
        let others = self.brokers.len();
        let address = free_address()?;
        self.brokers.push(Broker { id: others + 1, address, controller: None, process: None });
        self.format(others, None)?;
        self.start_again(others + 1)?;
        self.wait_until_known().map(|()| address)
    }

    /// Restarts the only broker without the files of a partition, whose topic keeps its id.
    ///
    /// # Errors
    /// Fails if there is no such partition, or if the broker does not start.
    pub fn lose_files(&mut self, topic: &str, partition: u32) -> anyhow::Result<()> {
        self.stop(1)?;
        for entry in fs::read_dir(crate::segments::folder(&self.data(), topic, partition)?)? {
            let path = entry?.path();
            if !path.ends_with("partition.metadata") {
                fs::remove_file(path)?;
            }
        }
        self.start_again(1)
    }

    fn broker(&mut self, id: usize) -> anyhow::Result<&mut Broker> {
        self.brokers.iter_mut().find(|broker| broker.id == id).with_context(|| format!("no broker {id}"))
    }

    fn log_of(&self, id: usize) -> String {
        fs::read_to_string(self.folder.path().join(format!("broker-{id}.log"))).unwrap_or_default()
    }

    fn properties_of(&self, id: usize) -> PathBuf {
        self.folder.path().join(format!("broker-{id}.properties"))
    }

    /// Prepares the brokers after this number of others.
    fn format(&self, others: usize, data: Option<&Data>) -> anyhow::Result<()> {
        let storage = &self.storage;
        let settings = &Vec::from_iter(self.settings.iter().map(String::as_str));
        for broker in self.brokers.iter().skip(others) {
            fs::write(self.properties_of(broker.id), self.properties(broker, settings)?)?;
        }
        if let Some(data) = data {
            return data.write(&self.data());
        }
        let release = settings.iter().find_map(|setting| setting.strip_prefix("release.version="));
        let format = |broker: &Broker| {
            let id = broker.id;
            let data = self.data_of(broker.id);
            let kind = (broker.node(settings), broker.controller.is_some(), release);
            format::format(storage, kind, &self.properties_of(id), &data)?;
            let cluster = settings.iter().find_map(|setting| setting.strip_prefix("cluster.id="));
            let meta = data.join("meta.properties");
            Ok(fs::write(
                &meta,
                fs::read_to_string(&meta)?.replace(CLUSTER_ID, cluster.unwrap_or(CLUSTER_ID)),
            )?)
        };
        self.brokers.iter().skip(others).try_for_each(format)
    }

    fn properties(&self, broker: &Broker, settings: &[&str]) -> anyhow::Result<String> {
        let id = broker.id;
        let address = broker.address;
        let data = self.data_of(broker.id);
        let replicas = self.brokers.len().min(3);
        let (role, also) = match broker.controller {
            Some(controller) => ("broker,controller", format!(",CONTROLLER://{controller}")),
            None => ("broker", String::new()),
        };
        let voter = |broker: &Broker| Some(format!("{}@{}", broker.node(settings), broker.controller?));
        let voters: Vec<String> = self.brokers.iter().filter_map(voter).collect();
        let more = settings.iter().filter_map(|setting| setting.strip_prefix("listeners="));
        let more = more.flat_map(|listeners| listeners.split(',')).map(|listener| {
            let port =
                listener.strip_suffix(":0").map(|name| Ok(format!(",{name}:{}", free_address()?.port())));
            port.unwrap_or_else(|| Ok(format!(",{listener}")))
        });
        let more = more.collect::<anyhow::Result<String>>()?;
        let own = ["listeners=", "release.version=", "version=", "controllers=", "cluster.id="];
        let is_own = |setting: &str| own.iter().any(|own| setting.starts_with(own));
        // A setting such as `2:broker.rack=a` applies to one broker.
        let settings =
            settings.iter().map(|setting| setting.strip_prefix(&format!("{id}:")).unwrap_or(setting));
        let settings: Vec<_> =
            settings.filter(|setting| !is_own(setting) && !setting.starts_with(char::is_numeric)).collect();
        Ok(format!(
            "process.roles={role}\n\
             node.id={id}\n\
             controller.quorum.voters={}\n\
             controller.listener.names=CONTROLLER\n\
             listeners=PLAINTEXT://{address}{also}{more}\n\
             log.dirs={data}\n\
             offsets.topic.replication.factor={replicas}\n\
             transaction.state.log.replication.factor={replicas}\n\
             transaction.state.log.min.isr=1\n\
             group.initial.rebalance.delay.ms=0\n\
             offsets.topic.num.partitions=1\n\
             transaction.state.log.num.partitions=1\n\
             log.cleaner.dedupe.buffer.size=4194304\n\
             log.flush.start.offset.checkpoint.interval.ms=500\n\
             {}\n",
            voters.join(","),
            settings.join("\n").replace("{address}", &address.to_string()),
            data = data.display()
        ))
    }

    fn spawn(&mut self, id: usize) -> anyhow::Result<()> {
        let process = Process::spawn(self.server.program(), &self.properties_of(id))?;
        self.broker(id)?.process = Some(process);
        Ok(())
    }

    fn wait_until_ready(&mut self, id: usize) -> anyhow::Result<()> {
        crate::wait_for("answer of the broker", PATIENCE, || {
            let broker = self.broker(id)?;
            let address = broker.address;
            let ended = broker.process.as_mut().context("the broker was not started")?.has_ended()?;
            ensure!(!ended, "broker {id} ended\n{}", self.log_of(id));
            Ok(TcpStream::connect(address).ok().map(drop))
        })
    }

    /// Waits until each broker knows all of them. Only then can each broker lead partitions and answer all requests.
    ///
    /// # Errors
    /// Fails with the logs if this takes too long.
    pub fn wait_until_known(&self) -> anyhow::Result<()> {
        for broker in &self.brokers {
            let known = crate::wait_for("answer that names all brokers", PATIENCE, || {
                let known =
                    Client::connect(broker.address).and_then(|client| client.brokers()).unwrap_or_default();
                Ok((known == self.brokers.len()).then_some(()))
            });
            known.with_context(|| self.log())?;
        }
        Ok(())
    }
}

impl Broker {
    /// Returns its id in the cluster, which a setting such as `3:node.id=4` changes.
    fn node(&self, settings: &[&str]) -> usize {
        let key = format!("{}:node.id=", self.id);
        settings.iter().find_map(|setting| setting.strip_prefix(&key)?.parse().ok()).unwrap_or(self.id)
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        std::thread::scope(|scope| {
            for process in self.brokers.iter_mut().filter_map(|broker| broker.process.take()) {
                scope.spawn(|| process.discard());
            }
        });
    }
}
