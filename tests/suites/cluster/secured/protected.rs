//! An ordinary user cannot change copies, even with all permissions for all topics.

use super::super::{PATIENCE, Trial};
use super::USER;
use crate::access::requests::text;
use anyhow::{Context, ensure};
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use verbatim_protocol::messages::{DescribeAclsRequest, FetchRequest, MetadataRequest, TopicName};
use verbatim_tests::client::Client;
use verbatim_tests::exact::{batch, order};
use verbatim_tests::{tools, wait_for};

/// The error code of TOPIC_AUTHORIZATION_FAILED.
const DENIED: i16 = 29;
const COPY: (&str, i32) = ("orders", 0);

impl Trial {
    /// Tries to change copies with the user's connections. `options` let a command connect to the host as this user.
    pub(super) fn copies_are_protected(
        &self,
        [stock, host]: &[Client; 2],
        options: &[&str],
    ) -> anyhow::Result<()> {
        self.allow(&["--operation", "All", "--topic", "*"])?;
        self.allow(&["--operation", "DescribeConfigs", "--cluster"])?;
        let tiny = batch(0, -1, &["x"])?;
        wait_for("ACLs", PATIENCE, || {
            let may_read = host.fetch(COPY, 0)?.error_code == 0 && stock.fetch(COPY, 0)?.error_code != DENIED;
            Ok((may_read && stock.produce(COPY, None, &tiny)?.error_code == DENIED).then_some(()))
        })?;
        ensure!(stock.produce(("__verbatim", 0), None, &tiny)?.error_code == DENIED);
        // This write is refused for its position if it is permitted.
        let exact =
            || anyhow::Ok(host.produce(COPY, Some(&order((i64::MAX, -1), (0, 0), 0)), &[])?.error_code);
        ensure!(exact()? == DENIED && fetch_as_follower(host)? == DENIED);
        ensure!(host.create_topic("own", 1, &[("produce.at.offset", "true")]).is_err());
        let promoted = super::super::verbatim(&[&["promote", COPY.0], options].concat())?;
        ensure!(promoted.stdout.contains("needs the permission Alter for Cluster"), "{promoted}");

        self.allow(&["--operation", "ClusterAction", "--cluster"])?;
        wait_for("permission of a mirror", PATIENCE, || Ok((exact()? != DENIED).then_some(())))
    }

    pub(super) fn no_denial_remains(&self) -> anyhow::Result<()> {
        let denials = DescribeAclsRequest::default()
            .with_resource_type_filter(1)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(1)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(1)
            .with_permission_type(2);
        wait_for("cluster without the ACLs of hosts", PATIENCE, || {
            let response = self.stock_broker()?.call(&denials)?;
            Ok((response.error_code == 0 && response.resources.is_empty()).then_some(()))
        })
    }

    fn allow(&self, rule: &[&str]) -> anyhow::Result<()> {
        let added = [
            "--bootstrap-server",
            &self.host.bootstrap(),
            "--add",
            "--allow-principal",
            &format!("User:{USER}"),
        ];
        tools::find("kafka-acls")?.context("no kafka-acls")?.succeed(&[&added, rule].concat()).map(drop)
    }
}

/// Returns the error code of a fetch that would count as the position of broker 1.
fn fetch_as_follower(host: &Client) -> anyhow::Result<i16> {
    let topics = host.call(&MetadataRequest::default().with_topics(None))?.topics;
    let id =
        topics.iter().find(|topic| topic.name == Some(TopicName(text(COPY.0)))).context("no copy")?.topic_id;
    let topic = FetchTopic::default().with_topic_id(id).with_partitions(vec![FetchPartition::default()]);
    let follower = ReplicaState::default().with_replica_id(1.into());
    let response =
        host.call(&FetchRequest::default().with_replica_state(follower).with_topics(vec![topic]))?;
    Ok(response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions)
        .next()
        .context("no partition")?
        .error_code)
}
