//! The target or a gateway lacks something that clients need after the switch.

use super::{Site, client};
use crate::gateway::wire::{Wire, name};
use crate::gateway_differential::cases::store;
use crate::gateway_differential::client::{Client, To};
use crate::gateway_faults::site::eventually;
use anyhow::ensure;
use serde_json::json;
use std::net::TcpListener;
use std::process::Command;
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::messages::{ApiVersionsRequest, ConsumerGroupHeartbeatRequest, GroupId};
use verbatim_tests::migration::Migrating;
use verbatim_tests::programs;
use verbatim_tests::proxy::balancer::port_after;

pub(super) const MOVED: &str = "moved";
pub(super) const STAYED: &str = "stayed";
const OLD_REPORT: &str = "switch/gateway/old/0";

pub(super) fn the_plan_names_what_clients_would_lack(site: &mut Site) -> anyhow::Result<()> {
    [MOVED, STAYED].into_iter().try_for_each(|topic| client(&site.old)?.create(topic))?;
    site.gateway.stop()?;
    let occupied = TcpListener::bind(port_after(site.gateway.address(), 2))?;
    site.gateway.start_again()?;
    Wire::connect(site.gateway.broker(1)?)?.call(0, &ApiVersionsRequest::default())?;

    let member = &mut Client::new(site.gateway.address(), "");
    let mut beat = |epoch| {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(MOVED.into()))
            .with_member_id("member".into())
            .with_member_epoch(epoch)
            .with_rebalance_timeout_ms(900_000)
            .with_subscribed_topic_names(Some(vec![name(MOVED)]))
            .with_topic_partitions(Some(Vec::new()));
        let response =
            member.call(&To::Group(MOVED.to_owned()), (1, &request), |response| response.error_code)?;
        ensure!(response.error_code == 0, "{response:?}");
        Ok(())
    };
    let report = json!({ "address": "old:9192", "bootstrap": [], "era": 0, "step": 0, "is_drained": true, "clients": [] });
    let problems = [
        "but broker 7 gets none",
        "the group moved has group.protocol=consumer, which broker 7 of the target has switched off",
        "gateway old:9192 runs an earlier release",
    ];
    eventually("refusal", || {
        let mut report = report.clone();
        report
            .as_object_mut()
            .into_iter()
            .for_each(|fields| drop(fields.insert("at_ms".to_owned(), now_ms().into())));
        store(&site.old, OLD_REPORT, Some(&report.to_string()))?;
        beat(0)?;
        site.migrate("--dry-run")?.end(1)?.says(&problems).map(drop)
    })?;

    drop(occupied);
    beat(-1)?;
    store(&site.old, OLD_REPORT, None)?;
    let notes =
        ["stay at the source", STAYED, "the target has group.coordinator.rebalance.protocols=classic"];
    eventually("plan without problems", || site.migrate("--dry-run")?.end(0)?.says(&notes).map(drop))
}

impl Site {
    pub(super) fn migrate(&self, options: &str) -> anyhow::Result<Migrating> {
        let mut command = Command::new(programs::verbatim()?);
        command.args([
            "migrate",
            "--direct",
            "--live",
            "--source",
            &self.old.bootstrap(),
            "--target",
            &self.new.bootstrap(),
        ]);
        command.args(["--topics", MOVED, "--groups", ".*"]).args(options.split(' '));
        Migrating::start(command)
    }
}
