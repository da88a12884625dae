//! The selection of stock brokers for the replicas of copies.

use super::{PATIENCE, Trial};
use anyhow::ensure;
use verbatim_protocol::messages::BrokerId;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::{tools, wait_for};

/// Broker 3 is alone in its rack.
pub(super) const RACKS: [&str; 3] = ["1:broker.rack=a", "2:broker.rack=a", "3:broker.rack=b"];

impl Trial {
    pub(super) fn replicas_are_spread_over_racks(&mut self) -> anyhow::Result<()> {
        let count = self.replicas_on_third_broker("racks")?;
        ensure!(count == 3, "{count} of 3 partitions have a replica in the second rack");
        Ok(())
    }

    pub(super) fn cordoned_brokers_get_no_replicas(&mut self) -> anyhow::Result<()> {
        let Some(configs) = tools::for_part("cordoned brokers", || tools::find("kafka-configs"))? else {
            return Ok(());
        };
        let alter = |change: [&str; 2], accepting: usize| {
            let broker = ["--bootstrap-server", &self.kafka.bootstrap(), "--alter", "--broker", "3"];
            configs.succeed(&[&broker[..], &change].concat())?;
            wait_for("change of the broker", PATIENCE, || {
                let create = [
                    "topic",
                    "create",
                    "refused",
                    "--replication-factor",
                    "4",
                    "--partitions",
                    "1",
                    "--config",
                    EXACT,
                ];
                let refused = self.host.verbatim(&create, b"")?;
                Ok(refused.stderr.contains(&format!("must be 1 to {accepting},")).then_some(()))
            })
        };
        alter(["--add-config", "cordoned.log.dirs=*"], 2)?;
        // This copy now waits for higher leader epochs, which the controller refuses.
        let client = Client::connect(self.host.address())?;
        let batch = batch(0, 500, &["a"])?;
        client.produce(("racks", 0), Some(&order((0, -1), (0, 1), 500)), &batch)?;
        let count = self.replicas_on_third_broker("cordoned")?;
        ensure!(count == 0, "the cordoned broker has {count} replicas");
        let promotion = self.host.verbatim(&["promote", "racks", "--force"], b"")?;
        let departure =
            super::verbatim(&["cluster", "leave", "--data", &self.home.data().display().to_string()])?;
        for refused in [promotion, departure] {
            ensure!(!refused.status.success() && refused.to_string().contains("-0 on broker 3"), "{refused}");
        }
        alter(["--delete-config", "cordoned.log.dirs"], 3)?;
        self.write("racks", &order((0, -1), (0, 1), 500), &batch)
    }

    /// Counts the replicas on broker 3 of a new copy with three partitions and two stock replicas.
    fn replicas_on_third_broker(&self, topic: &str) -> anyhow::Result<usize> {
        let create =
            ["topic", "create", topic, "--partitions", "3", "--replication-factor", "2", "--config", EXACT];
        self.host.verbatim(&create, b"")?.success()?;
        let partitions = wait_for("replicas", PATIENCE, || {
            let mut partitions = self.partitions(topic)?;
            partitions.retain(|partition| partition.isr_nodes.len() == 3);
            Ok((partitions.len() == 3).then_some(partitions))
        })?;
        Ok(partitions.iter().filter(|partition| partition.replica_nodes.contains(&BrokerId(3))).count())
    }
}
