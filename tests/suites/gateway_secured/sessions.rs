//! Connections that outlive their sessions at the gateway and at the broker.

use super::cluster::{Cluster, SECRET, SESSION};
use super::programs::Programs;
use super::raw::Raw;
use super::setup::{Running, Setup, acts_as, is_disconnected};
use anyhow::{Context as _, anyhow, ensure};
use std::time::Duration;
use std::{fs, thread};
use verbatim_protocol::messages::MetadataRequest;
use verbatim_tests::client::with_brief_sessions;

/// One pause ends the broker's session, and two end the gateway's and the first token.
const PAUSE: Duration = SESSION.saturating_add(Duration::from_millis(500));
const GATEWAY_SESSION_MS: u32 = 10_000;
const TOKEN_SECONDS: i64 = 11;

pub(super) fn renewals(cluster: &Cluster, programs: &Programs) -> anyhow::Result<()> {
    let logins = vec![("shop", cluster.scram("shop", "shop")), ("leaver", cluster.plain("shop"))];
    let mut setup = Setup { upstream: "BRIEF", ..Setup::new(cluster, logins) };
    setup.listener += &format!("connections.max.reauth.ms={GATEWAY_SESSION_MS}");
    setup.run(|running| {
        thread::scope(|scope| {
            let busy = scope.spawn(|| under_load(running, programs));
            after_pauses(running).and(busy.join().map_err(|_| anyhow!("a panic"))?)
        })
    })
}

/// Checks clients that never reconnect.
fn after_pauses(running: &Running<'_>) -> anyhow::Result<()> {
    let cluster = running.cluster;
    let without_renewal =
        |address| Raw::connect(running, address)?.begin("PLAIN", format!("\0shop\0shop{SECRET}"));
    let direct = without_renewal(cluster.kafka.listener(1, "BRIEF")?)?;
    let forwarded = without_renewal(running.gateway.address())?;
    let leaver = running.connect(&cluster.scram("leaver", "shop"))?;
    fs::remove_file(running.login_file("leaver"))?;
    with_brief_sessions(|| idle_clients_continue(running))?;
    direct.is_closed_by(&MetadataRequest::default()).context("the broker's sessions do not end")?;
    forwarded.is_closed_by(&MetadataRequest::default()).context("the gateway's sessions do not end")?;
    is_disconnected(&leaver).context("a session is renewed without its file")
}

fn idle_clients_continue(running: &Running<'_>) -> anyhow::Result<()> {
    let cluster = running.cluster;
    let token = cluster.file(&cluster.issuer.token("audit", TOKEN_SECONDS, None)?)?;
    let clients = [
        (running.connect(&cluster.token_in(&token))?, "audit"),
        (running.connect(&cluster.plain("audit"))?, "audit"),
        (running.connect(&cluster.scram("shop", "shop"))?, "shop"),
    ];
    fs::write(&token, cluster.issuer.token("audit", 3_600, None)?)?;
    for pause in 1..=3 {
        thread::sleep(PAUSE);
        for (number, (client, user)) in clients.iter().enumerate() {
            acts_as(client, user).with_context(|| format!("client {number} after pause {pause}"))?;
        }
    }
    Ok(())
}

/// Checks Java's producer, which has requests in flight during the renewals.
fn under_load(running: &Running<'_>, programs: &Programs) -> anyhow::Result<()> {
    let cluster = running.cluster;
    let properties = format!(
        "{}bootstrap.servers={}\nlinger.ms=0",
        cluster.scram("shop", "shop"),
        running.gateway.bootstrap()
    );
    let file = cluster.file(&properties)?;
    let load = "--topic steady --num-records 2000 --throughput 50 --record-size 100 --print-metrics";
    let output =
        programs.load.succeed(&Vec::from_iter(load.split(' ').chain(["--command-config", &file])))?;
    let total = |name: &str| {
        let line = output.lines().find(|line| line.starts_with(&format!("producer-metrics:{name}-total:")));
        line.and_then(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
            .with_context(|| format!("no {name} in {output}"))
    };
    let renewed = total("successful-reauthentication")?;
    let closed = total("connection-close")?;
    // On a busy machine, a request can arrive after the end of its session, as it can without a gateway.
    println!("Java has renewed {renewed} sessions, and lost {closed} connections");
    ensure!(renewed > 0.0 && total("failed-reauthentication")? == 0.0, "{output}");
    ensure!(cluster.end("steady")? == 2_000, "{output}");
    Ok(())
}
