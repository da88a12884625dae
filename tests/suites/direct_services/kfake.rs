//! Moves topics to and from franz-go's kfake, which shares no code with Apache Kafka or Verbatim.

use super::scene::{Kind, Scene, anonymous};
use super::topics::{self, Site};
use crate::direct_readers::side::{PATIENCE, both};
use anyhow::Context;
use std::net::SocketAddr;
use std::process::{Child, Command};
use std::sync::{Mutex, PoisonError};
use verbatim_tests::client::Client;
use verbatim_tests::host::free_address;
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::kafka::target::OWN;
use verbatim_tests::migration::Migrating;
use verbatim_tests::parts::Part;
use verbatim_tests::tools::Tool;
use verbatim_tests::wait_for;

/// One broker whose cleaner runs twice a second. It is killed when it is dropped.
struct Fake {
    address: SocketAddr,
    operator: Mutex<Operator>,
    child: Child,
}

pub(super) fn part(scene: &Scene, program: Tool) -> Part<'_> {
    ("kfake", Box::new(move || both_ways(scene, &program)))
}

fn both_ways(scene: &Scene, program: &Tool) -> anyhow::Result<()> {
    let address = free_address()?;
    let fake = Fake {
        address,
        operator: Mutex::new(Operator::start(&address.to_string())?),
        child: Command::new(program.program()).args([&address.port().to_string(), "500"]).spawn()?,
    };
    let client = wait_for("answer of kfake", PATIENCE, || Ok(Client::connect(address).ok()))?;
    both([true, false], |is_source| {
        if is_source {
            return moves(scene, [&fake, &scene.new], "from-kfake", Kind::ALL);
        }
        moves(scene, [&scene.old, &fake], "to-kfake", Kind::ALL)?;
        // Unlike Kafka's, this cleaner raises the log start offset.
        wait_for("start of the state topic above 0", PATIENCE, || {
            Ok((client.earliest((OWN, 0))?.0 > 0).then_some(()))
        })?;
        moves(scene, [&scene.old, &fake], "later-to-kfake", &[Kind::Plain])
    })
    .map(drop)
}

fn moves(
    scene: &Scene,
    sites @ [source, _]: [&dyn Site; 2],
    prefix: &str,
    kinds: &[Kind],
) -> anyhow::Result<()> {
    let (names, selection) = topics::fill(source, prefix, kinds)?;
    let [source, target] =
        sites.map(|site| Vec::from_iter(site.addresses().iter().map(ToString::to_string)).join(","));
    let line = format!("migrate --direct --yes --quiet-ms 200 {selection}");
    Migrating::start(anonymous((&source, &target), &line)?)?.end(0)?;
    topics::check_same(&scene.consumer, sites, &names)
}

impl Site for Fake {
    fn addresses(&self) -> Vec<SocketAddr> {
        vec![self.address]
    }

    fn operate(&self, commands: &str) -> anyhow::Result<String> {
        // Java's client cannot read kfake's response to CreateTopics.
        if let Some((creation, rest)) = commands.strip_prefix("create ").and_then(|all| all.split_once('\n'))
        {
            let (topic, configs) = creation.split_once(" 1 1").context("not one partition")?;
            let configs = Vec::from_iter(configs.split(' ').filter_map(|one| one.split_once('=')));
            Client::connect(self.address)?.create_topic(topic, 1, &configs)?;
            return self.operate(rest);
        }
        self.operator.lock().unwrap_or_else(PoisonError::into_inner).run(commands)
    }
}

impl Drop for Fake {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}
