//! The topic of the gateways loses its records, or its cluster.

use super::{RULED, Site, client};
use crate::gateway::wire::{Wire, produce};
use crate::gateway_faults::rules::{require_future_ids, require_ids};
use crate::gateway_faults::site::eventually;
use crate::gateway_outages::traffic::check_rule;
use anyhow::{Context as _, ensure};
use std::process::Command;
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_tests::gateway::Gateway;
use verbatim_tests::kafka::Kafka;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::{programs, run, wait_for};

const LATER: &str = "ruled-later";
const REMEDY: &str = "--accept-lost-state";

pub(super) fn a_failover_keeps_the_rules(site: &mut Site) -> anyhow::Result<()> {
    // A gateway that was tried at the new cluster leaves rules there, as a failed cut-over does. They must not hide later ones.
    Gateway::start(&site.new.bootstrap(), &[])?.stop()?;
    client(&site.old)?.create(LATER)?;
    require_ids(&site.gateway, &[LATER])?;
    require_future_ids(&site.gateway, "fresh.*")?;
    site.gateway.stop()?;
    site.old.freeze(1, true)?;
    let started = Gateway::start(&site.new.bootstrap(), &[]);
    site.old.freeze(1, false)?;
    let mut at_new = started?;
    client(&site.new)?.create(LATER)?;
    client(&site.new)?.create("fresh-after-loss")?;
    [RULED, LATER, "fresh-after-loss"].into_iter().try_for_each(|topic| check_rule(&at_new, topic))?;
    at_new.logs("now has those that the gateways of another cluster")?;
    // A removed rule must not come back from the copy.
    at_new.module(&["remove", "has-id", "--topics", &format!("{RULED},{LATER}")])?.success()?;
    at_new.stop().and_then(|()| at_new.start_again())?;
    ensure!(!at_new.get("/status.json")?.1.contains(RULED));
    at_new.stop()?;
    client(&site.new)?.delete(GATEWAYS_TOPIC)?;
    site.gateway.start_again()?;
    eventually("new copy of the rules", || {
        let (records, _) = client(&site.new)?.read(GATEWAYS_TOPIC, 0, 0)?;
        ensure!(records.iter().any(|(_, value)| value.contains("sha256")));
        Ok(())
    })
}

pub(super) fn deleted_records_stop_all_gateways(site: &mut Site) -> anyhow::Result<()> {
    site.set_policy("delete")?;
    site.wait_for_page("/status.json", "set its cleanup.policy to compact")?;
    client(&site.old)?.purge(GATEWAYS_TOPIC, 0)?;
    site.set_policy("compact")?;
    site.stops_until_accepted("records below offset")
}

pub(super) fn a_deleted_topic_stops_all_gateways(site: &mut Site) -> anyhow::Result<()> {
    client(&site.old)?.delete(GATEWAYS_TOPIC)?;
    site.stops_until_accepted("deleted while gateways were running")
}

pub(super) fn the_copy_reveals_a_deleted_topic(site: &mut Site) -> anyhow::Result<()> {
    site.gateway.stop()?;
    client(&site.old)?.delete(GATEWAYS_TOPIC)?;
    let refusal = format!("{:#}", site.gateway.start_again().err().context("it serves without rules")?);
    ensure!(refusal.contains("has a copy of its rules") && refusal.contains(REMEDY), refusal);
    site.resume()
}

pub(super) fn a_loss_after_a_switch_is_accepted_at_the_new_cluster(site: &mut Site) -> anyhow::Result<()> {
    site.gateway.stop()?;
    client(&site.new)?.delete(GATEWAYS_TOPIC)?;
    let refusal = format!("{:#}", site.gateway.start_again().err().context("it serves without a route")?);
    ensure!(refusal.contains("it has no route") && refusal.contains(REMEDY), refusal);
    let start = || Gateway::start(&site.new.bootstrap(), &[]);
    ensure!(start().is_err_and(|error| format!("{error:#}").contains(REMEDY)));
    site.accept(&site.new)?;
    check_rule(&start()?, RULED)
}

impl Site {
    fn set_policy(&self, policy: &'static str) -> anyhow::Result<()> {
        let request = super::protection::altering(&[GATEWAYS_TOPIC], policy);
        let response = Wire::connect(super::address(&self.old)?)?.call(1, &request)?;
        ensure!(response.responses.iter().all(|one| one.error_code == 0), "{response:?}");
        Ok(())
    }

    fn wait_for_page(&self, path: &str, text: &str) -> anyhow::Result<()> {
        wait_for(text, PATIENCE, || Ok(self.gateway.get(path)?.1.contains(text).then_some(())))
    }

    fn stops_until_accepted(&mut self, sign: &str) -> anyhow::Result<()> {
        ["/readyz", "/status.json"].into_iter().try_for_each(|path| self.wait_for_page(path, sign))?;
        ensure!(self.gateway.get("/readyz")?.0 == 503);
        self.gateway.logs(sign)?;
        let mut wire = Wire::connect(self.gateway.address())?;
        wire.send(9, &produce(RULED, &[r#"{"id":"valid"}"#])?)?;
        eventually("sign in the topic", || {
            let mut direct = client(&self.old)?;
            let start = direct.offset(GATEWAYS_TOPIC, 0, crate::gateway_differential::topics::EARLIEST)?;
            ensure!(direct.read(GATEWAYS_TOPIC, 0, start)?.0.iter().any(|(_, value)| value.contains(sign)));
            Ok(())
        })?;
        let refusal =
            Gateway::start(&self.old.bootstrap(), &[]).err().context("a gateway serves without rules")?;
        ensure!([sign, REMEDY].iter().all(|part| format!("{refusal:#}").contains(part)), "{refusal:#}");
        drop(wire);
        self.gateway.stop()?;
        ensure!(client(&self.old)?.read(RULED, 0, 0)?.0.is_empty(), "a write was forwarded");
        self.resume()
    }

    fn accept(&self, cluster: &Kafka) -> anyhow::Result<()> {
        let mut command = Command::new(programs::verbatim()?);
        command.args([
            "gateway",
            "--bootstrap-server",
            &self.old.bootstrap(),
            "--target",
            &self.new.bootstrap(),
            REMEDY,
        ]);
        let output = run::run(&mut command, b"")?.success()?;
        let expected =
            format!("may serve {} again, and only these topics have rules: {RULED}", cluster.bootstrap());
        ensure!(output.contains(&expected), output);
        Ok(())
    }

    fn resume(&mut self) -> anyhow::Result<()> {
        self.accept(&self.old)?;
        self.gateway.start_again()?;
        check_rule(&self.gateway, RULED)
    }
}
