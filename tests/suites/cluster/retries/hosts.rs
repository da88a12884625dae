//! Clients of a cluster with several hosts.

use super::super::{NODE, PATIENCE, partitions, verbatim};
use super::{SECOND, Site, THIRD};
use anyhow::{Context, ensure};
use rustix::process::Signal;
use std::process::Command;
use std::thread;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use verbatim_protocol::messages::{
    AlterConfigsRequest, CreatePartitionsRequest, IncrementalAlterConfigsRequest, TopicName,
    alter_configs_request, incremental_alter_configs_request as incremental,
};
use verbatim_protocol::protocol::StrBytes;
use verbatim_tests::client::Client;
use verbatim_tests::{programs, run, wait_for};

/// The resource type of topics.
const TOPIC: i8 = 2;
const KEPT: StrBytes = StrBytes::from_static_str("kept");

impl Site {
    pub(super) fn new_topics_are_copied_after_a_failover(&mut self) -> anyhow::Result<()> {
        self.start(SECOND)?;
        let mirror = self.mirror("kept|meanwhile|later-.*", &[NODE, SECOND])?;
        self.is_led_by("kept", NODE, 5)?;
        self.is_led_by("taken", NODE, 5)?;
        self.hosts.remove(&NODE).context("no host")?.stop()?;
        self.add("meanwhile")?;
        self.is_copied(&mirror, "meanwhile")?;
        self.start(NODE)?;
        self.is_led_by("kept", NODE, 5)?;
        let later: Vec<String> = (0..5).map(|number| format!("later-{number}")).collect();
        later.iter().try_for_each(|topic| self.add(topic))?;
        later.iter().try_for_each(|topic| self.is_copied(&mirror, topic))?;
        self.is_copied(&mirror, "kept")?;
        self.runtime.block_on(mirror.stop());
        self.is_identical("kept|meanwhile|later-.*")
    }

    pub(super) fn any_host_answers_for_any_copy(&mut self) -> anyhow::Result<()> {
        self.start(THIRD)?;
        let third = self.hosts.get(&THIRD).context("no host")?;
        let described = third.verbatim(&["topic", "describe", "kept"], b"")?.success()?;
        ensure!(
            described.contains("produce.at.offset=true") && !described.contains("max.message.bytes=78"),
            "{described}"
        );

        let client = Client::connect(third.address())?;
        let removal = incremental::AlterableConfig::default()
            .with_name(StrBytes::from_static_str("max.message.bytes"))
            .with_config_operation(1);
        let changed =
            incremental::AlterConfigsResource::default().with_resource_type(TOPIC).with_resource_name(KEPT);
        let changed = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![changed.with_configs(vec![removal])]);
        let replaced = alter_configs_request::AlterConfigsResource::default().with_resource_type(TOPIC);
        let replaced = AlterConfigsRequest::default().with_resources(vec![replaced.with_resource_name(KEPT)]);
        let grown =
            CreatePartitionsTopic::default().with_name(TopicName(KEPT)).with_count(3).with_assignments(None);
        let codes = [
            client.call(&changed)?.responses.pop().map(|one| one.error_code),
            client.call(&replaced)?.responses.pop().map(|one| one.error_code),
            client
                .call(&CreatePartitionsRequest::default().with_topics(vec![grown]))?
                .results
                .pop()
                .map(|one| one.error_code),
        ];
        ensure!(codes == [Some(ErrorCode::NotController.number()); 3], "{codes:?}");
        let stock = self.at_broker(&["topic", "describe", "kept"])?.success()?;
        ensure!(stock.contains("max.message.bytes=78"), "{stock}");

        // A mirror takes its changes to the next address.
        let grown =
            CreatePartitionsTopic::default().with_name(TopicName(KEPT)).with_count(3).with_assignments(None);
        Client::connect(self.source.address())?
            .call(&CreatePartitionsRequest::default().with_topics(vec![grown]))?;
        self.once("kept", &[THIRD, NODE, SECOND])?.success()?;
        ensure!(partitions(&self.broker()?, "kept")?.len() == 3);
        self.is_identical("kept")
    }

    pub(super) fn any_address_promotes(&mut self) -> anyhow::Result<()> {
        let is_promoted = |promoted: String, partitions| {
            ensure!(promoted.matches("  promoted").count() == partitions, "{promoted}");
            Ok(())
        };
        is_promoted(self.at_broker(&["promote", "later-[0-2]", "--force"])?.success()?, 6)?;
        for (node, topics, partitions) in [(THIRD, "later-3|meanwhile", 4), (SECOND, "kept", 3)] {
            let address = self.home(node)?.address().to_string();
            is_promoted(
                verbatim(&["promote", topics, "--force", "--bootstrap-server", &address])?.success()?,
                partitions,
            )?;
        }
        is_promoted(self.at_broker(&["promote", "later-4", "--force"])?.success()?, 2)?;
        for node in [THIRD, SECOND] {
            let mut leave = Command::new(programs::verbatim()?);
            run::run(leave.args(["cluster", "leave", "--data"]).arg(self.home(node)?.data()), b"")?
                .success()?;
            self.hosts.remove(&node);
        }

        // The command waits for a host that is dead but not yet fenced.
        self.is_led_by("taken", NODE, 4)?;
        self.hosts.remove(&NODE).context("no host")?.kill()?;
        let address = self.kafka.bootstrap();
        let promotion =
            thread::spawn(move || verbatim(&["promote", "taken", "--force", "--bootstrap-server", &address]));
        wait_for("fenced host", PATIENCE, || Ok((self.broker()?.brokers()? == 3).then_some(())))?;
        self.start(NODE)?;
        let promoted = promotion.join().ok().context("the thread has failed")??;
        ensure!(promoted.stderr.contains("waiting: no Verbatim host answers"), "{promoted}");
        is_promoted(promoted.success()?, 2)
    }

    pub(super) fn a_frozen_host_is_passed_over(&mut self) -> anyhow::Result<()> {
        self.start(SECOND)?;
        self.add("before")?;
        self.once("before", &[NODE])?.success()?;
        self.is_led_by("before", NODE, 5)?;
        let mirror = self.mirror("before|frozen", &[NODE, SECOND])?;
        self.is_copied(&mirror, "before")?;
        self.hosts.get(&NODE).context("no host")?.signal(Signal::STOP)?;
        self.add("frozen")?;
        self.is_identical("before")?;
        self.is_copied(&mirror, "before")?;
        self.is_copied(&mirror, "frozen")?;
        self.hosts.get(&NODE).context("no host")?.signal(Signal::CONT)?;
        self.is_led_by("before", NODE, 5)?;
        self.is_copied(&mirror, "before")?;
        self.runtime.block_on(mirror.stop());
        self.is_identical("before|frozen")?;
        let mut leave = Command::new(programs::verbatim()?);
        run::run(leave.args(["cluster", "leave", "--data"]).arg(self.home(SECOND)?.data()), b"")?
            .success()
            .map(drop)
    }
}
