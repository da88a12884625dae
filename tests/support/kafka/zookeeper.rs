//! One broker of an old version of Apache Kafka with its ZooKeeper, on loopback addresses.

use super::PATIENCE;
use crate::client::Client;
use crate::host::free_address;
use crate::run;
use crate::tools::{self, Tool};
use anyhow::{Context, ensure};
use bytes::Bytes;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::{DeleteTopicsRequest, ProduceRequest, TopicName};
use verbatim_protocol::protocol::StrBytes;

/// A ZooKeeper and a broker, which are killed when they are dropped.
#[derive(Debug)]
pub struct OldKafka {
    java: Tool,
    address: SocketAddr,
    zookeeper_address: SocketAddr,
    zookeeper: Option<Child>,
    broker: Option<Child>,
    folder: TempDir,
}

impl OldKafka {
    /// Starts ZooKeeper, but no broker yet. Returns `None` if this version is missing (see [`tools::find`]).
    ///
    /// # Errors
    /// Fails if ZooKeeper does not start.
    pub fn new(version: &str) -> anyhow::Result<Option<Self>> {
        let Some(java) = tools::find(&format!("zookeeper-java-{version}"))? else { return Ok(None) };
        let folder = tempfile::Builder::new().prefix("verbatim-zookeeper-").tempdir()?;
        let address = free_address()?;
        let zookeeper_address = free_address()?;
        let mut kafka = Self { java, address, zookeeper_address, zookeeper: None, broker: None, folder };
        let properties = format!(
            "dataDir={}\nclientPortAddress={}\nclientPort={}\nadmin.enableServer=false\nforceSync=no\nmaxSessionTimeout=120000\n",
            kafka.path("zookeeper").display(),
            zookeeper_address.ip(),
            zookeeper_address.port()
        );
        kafka.zookeeper = Some(kafka.spawn("org.apache.zookeeper.server.ZooKeeperServerMain", &properties)?);
        let started =
            crate::wait_for("ZooKeeper", PATIENCE, || Ok(TcpStream::connect(zookeeper_address).ok()));
        started.with_context(|| kafka.log())?;
        Ok(Some(kafka))
    }

    /// Starts the broker with these settings and its earlier data, and returns a client once it knows its cluster.
    ///
    /// # Errors
    /// Fails with the log if it does not start.
    pub fn start(&mut self, settings: &[&str]) -> anyhow::Result<Client> {
        let properties = format!(
            "broker.id=1\nlisteners=PLAINTEXT://{}\nlog.dirs={}\nzookeeper.connect={}\n\
             zookeeper.session.timeout.ms=120000\nzookeeper.connection.timeout.ms=120000\n\
             auto.create.topics.enable=false\nlog.retention.ms=-1\nlog.cleaner.dedupe.buffer.size=4194304\n{}\n",
            self.address,
            self.data().display(),
            self.zookeeper_address,
            settings.join("\n")
        );
        super::process::count_start("new")?;
        let address = self.address;
        let broker = self.spawn("kafka.Kafka", &properties)?;
        let broker = self.broker.insert(broker);
        let client = crate::wait_for("answer of the broker", PATIENCE, || {
            ensure!(broker.try_wait()?.is_none(), "the broker ended");
            Ok(Client::connect(address).ok().filter(|client| client.brokers().is_ok_and(|count| count > 0)))
        });
        client.with_context(|| self.log())
    }

    /// Stops the broker with SIGTERM.
    ///
    /// # Errors
    /// Fails if it is not running or does not end in time.
    pub fn stop(&mut self) -> anyhow::Result<()> {
        let broker = self.broker.as_mut().context("the broker was not started")?;
        kill_process(Pid::from_child(broker), Signal::TERM)?;
        run::wait(broker, PATIENCE).map(drop)
    }

    /// Begins to add a replica to the first partition of a topic. This never ends, because its broker does not exist.
    ///
    /// # Errors
    /// Fails if ZooKeeper refuses it.
    pub fn reassign(&self, topic: &str) -> anyhow::Result<()> {
        let plan =
            format!(r#"{{"version":1,"partitions":[{{"topic":"{topic}","partition":0,"replicas":[1,2]}}]}}"#);
        let class = "org.apache.zookeeper.ZooKeeperMain";
        let server = self.zookeeper_address.to_string();
        self.java
            .succeed(&[class, "-server", &server, "create", "/admin/reassign_partitions", &plan])
            .map(drop)
    }

    /// Returns the address of the broker for command lines.
    pub fn bootstrap(&self) -> String {
        self.address.to_string()
    }

    /// Returns the data folder of the broker.
    pub fn data(&self) -> PathBuf {
        self.path("data")
    }

    /// Returns the output of both processes.
    pub fn log(&self) -> String {
        fs::read_to_string(self.path("output")).unwrap_or_default()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn spawn(&self, class: &str, properties: &str) -> anyhow::Result<Child> {
        let file = self.path(&format!("{class}.properties"));
        fs::write(&file, properties)?;
        let log = File::options().append(true).create(true).open(self.path("output"))?;
        let mut command = Command::new(self.java.program());
        command.arg(class).arg(file).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        command.spawn().with_context(|| format!("cannot start {command:?}"))
    }
}

impl Drop for OldKafka {
    fn drop(&mut self) {
        for child in self.broker.iter_mut().chain(&mut self.zookeeper) {
            // It may have ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Writes a batch to the first partition of a topic with a version that every broker supports, once the broker leads it.
///
/// # Errors
/// Fails if the broker refuses the batch for too long.
pub fn produce(client: &Client, topic: &str, batch: &[u8]) -> anyhow::Result<()> {
    let partition = PartitionProduceData::default().with_records(Some(Bytes::copy_from_slice(batch)));
    let topic = TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![partition]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    crate::wait_for("leader", PATIENCE, || {
        let response = client.send((3, 8), &request)?;
        let code = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partition_responses)
            .map(|one| one.error_code)
            .max();
        ensure!(matches!(code, Some(0 | 3 | 6)), "Produce answered {code:?}");
        Ok((code == Some(0)).then_some(()))
    })
}

/// Deletes a topic, and creates it again with one partition and these settings.
///
/// # Errors
/// Fails if the deletion does not end in time.
pub fn recreate(client: &Client, topic: &str, settings: &[(&str, &str)]) -> anyhow::Result<()> {
    client.send(
        (1, 5),
        &DeleteTopicsRequest::default().with_timeout_ms(30_000).with_topic_names(vec![name(topic)]),
    )?;
    crate::wait_for("end of the deletion", PATIENCE, || Ok(client.create_topic(topic, 1, settings).ok()))
}

fn name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}
