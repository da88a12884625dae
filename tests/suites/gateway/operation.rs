//! Options, monitoring and the shutdown.

use super::scene::{PATIENCE, Scene, words};
use super::wire::{Wire, codes, fetch, produce};
use crate::inventory::check;
use crate::rules::fails;
use anyhow::ensure;
use serde_json::{Value, json};
use std::fs;
use std::net::TcpListener;
use std::process::Command;
use std::thread;
use verbatim_protocol::messages::FetchRequest;
use verbatim_tests::browser::{Browser, Look};
use verbatim_tests::gateway::{Gateway, free_ports};
use verbatim_tests::{programs, run, wait_for};

const REQUESTS: &str = "verbatim_gateway_requests_total";

fn command(scene: &Scene, line: &str) -> anyhow::Result<Command> {
    let mut command = Command::new(programs::verbatim()?);
    command.arg("gateway").args(words(line)).current_dir(scene.folder.0.path());
    Ok(command)
}

pub(super) fn bad_options_are_explained(scene: &Scene) -> anyhow::Result<()> {
    let ends =
        |line: &str, code, expected| check(run::run(&mut command(scene, line)?, b"")?, code, &[expected]);
    let free = free_ports()?;
    let cluster = scene.kafka.bootstrap();
    let occupant = TcpListener::bind((free.ip(), free.port() + 2))?;
    let taken = occupant.local_addr()?;
    fs::write(scene.folder.0.path().join("mistyped.toml"), "[gateway]\nlisten-on = \"127.0.0.1:0\"\n")?;
    for (options, code, expected) in [
        // The missing folder is noticed later, and keeps a gateway off the network if one of these checks fails.
        ("127.0.0.1 --logins missing", 2, "HOST:PORT"),
        ("0.0.0.0:0 --logins missing", 2, "PLAINTEXT://"),
        ("PLAINTEXT://0.0.0.0:0 --logins missing", 2, "advertise"),
        ("SSL://127.0.0.1:0", 2, "listener-config"),
        ("127.0.0.1:0 --advertise gateway.invalid:9192", 2, "a fixed port"),
        ("127.0.0.1:0 --in-flight-bytes-max 1MiB", 2, "at least twice request-bytes-max"),
        ("127.0.0.1:0 --connections-max 0", 2, "connections-max"),
        ("127.0.0.1:0 --logins missing", 2, "cannot read the folder"),
        ("127.0.0.1:0 --control-listen 127.0.0.1:0", 2, "control-token-file"),
        ("127.0.0.1:0 --config-file mistyped.toml", 2, "listen-on"),
        ("127.0.0.1:0 --advertise-brokers b{id}.invalid", 2, "only TLS carries the name"),
        ("127.0.0.1:0 --advertise-brokers broker.invalid", 2, "with {id}"),
        ("127.0.0.1:0 --proxy-protocol-from balancer.invalid", 2, "IP addresses or networks"),
        ("127.0.0.1:0 --fail-over-from 127.0.0.1:1", 2, "target is required"),
        (
            "127.0.0.1:0 --target 127.0.0.1:2 --fail-over-from 127.0.0.1:1",
            2,
            "an address in --bootstrap-server or in --target",
        ),
        (&format!("127.0.0.1:0 --metrics-listen {taken}"), 1, "metrics-listen"),
        (&taken.to_string(), 1, "choose another address"),
        (&free.to_string(), 1, "broker 2 gets none"),
    ] {
        ends(&format!("--bootstrap-server {cluster} --listen {options}"), code, expected)?;
    }
    ends("--listen 127.0.0.1:0 --logins missing", 2, "bootstrap-server")?;
    fails(
        scene.folder.module(&["status", "--gateway", &free.port().to_string()]),
        "cannot connect to a gateway",
    )
}

pub(super) fn a_configured_gateway_shows_its_work(scene: &Scene) -> anyhow::Result<()> {
    scene.create("watched", &[1, 1, 1])?;
    scene.deploy_suffix("watched")?.success()?;
    let listen = free_ports()?;
    let cluster = scene.kafka.bootstrap();
    let file = format!(
        "bootstrap-server = \"{cluster}\"\n[gateway]\nlisten = \"{listen}\"\nmetrics-listen = \"127.0.0.1:0\"\n\
         request-bytes-max = \"10kB\"\nconnections-max = 100\n"
    );
    fs::write(scene.folder.0.path().join("gateway.toml"), file)?;
    let mut gateway =
        Gateway::start_command(command(scene, "--config-file gateway.toml --connections-max 1")?)?;
    ensure!(
        gateway.address() == listen && gateway.get("/readyz")?.0 == 200 && gateway.get("/healthz")?.0 == 200
    );
    let mut wire = Wire::connect(gateway.broker(1)?)?;
    ensure!(codes(&wire.call(12, &produce("watched", &["a", "drop", "b"])?)?) == [(0, 0), (1, 87), (2, 0)]);
    ensure!(Wire::connect(listen)?.ends(), "the flag does not take precedence");
    for (series, expected) in [
        ("connections", 1..=1),
        ("refused_connections_total", 1..=1),
        ("requests_total", 1..=1),
        (r#"batches_total{verdict="accepted"}"#, 0..=0),
        (r#"batches_total{verdict="changed"}"#, 2..=2),
        (r#"batches_total{verdict="refused"}"#, 1..=1),
        (r#"forwarded_bytes_total{direction="request"}"#, 200..=500),
        (r#"forwarded_bytes_total{direction="response"}"#, 100..=500),
        (r#"refusals_total{module="watched"}"#, 1..=1),
        ("clients", 1..=1),
        ("brokers", 3..=3),
        ("lease_seconds", 1..=30),
    ] {
        let value = gateway.metric(&format!("verbatim_gateway_{series}"))?;
        ensure!(expected.contains(&value), "{series} is {value} instead of {expected:?}");
    }
    ensure!(
        gateway.metric(r#"verbatim_generation_batches_total{module="exact-mirroring",generation="1"}"#)? >= 3
    );
    status_page(&gateway)?;
    wire.send(12, &produce("watched", &[&"a".repeat(10_000)])?)?;
    ensure!(wire.ends(), "the limit of the file has no effect");
    wait_for("end of the connection", PATIENCE, || {
        Ok((gateway.metric("verbatim_gateway_connections")? == 0).then_some(()))
    })?;
    gateway.stop()
}

fn status_page(gateway: &Gateway) -> anyhow::Result<()> {
    let status = serde_json::from_str::<Value>(&gateway.get("/status.json")?.1)?;
    let port = gateway.broker(3)?.port();
    for (path, expected) in [
        ("/problems/first", json!([])),
        ("/gateway/address", json!(gateway.bootstrap())),
        ("/gateway/changed_batches", json!(2)),
        ("/gateway/brokers/first/2/port", json!(port)),
    ] {
        ensure!(status.pointer(path) == Some(&expected), "{path} is not {expected} in {status}");
    }
    let topics = status.pointer("/gateway/topics/first").and_then(Value::as_array);
    ensure!(
        topics.is_some_and(|all| all.contains(&json!({"topic": "watched", "modules": ["watched"]}))),
        "{status}"
    );
    let Some(mut browser) = Browser::start()? else { return Ok(()) };
    for width in [1_200, 360] {
        let url = Some(format!("http://{}/", gateway.metrics_address()?));
        let seen = browser.look(&Look { url, until: Some("No problems"), width, ..Look::default() })?;
        let has_all =
            ["Refused batches", "watched", &port.to_string()].iter().all(|text| seen.text.contains(text));
        ensure!(has_all && seen.errors.is_empty() && seen.content_width <= width, "{seen:?}");
    }
    Ok(())
}

pub(super) fn requests_in_flight_are_answered(scene: &Scene) -> anyhow::Result<()> {
    scene.create("awaited", &[1])?;
    let mut gateway = Gateway::start(&scene.kafka.bootstrap(), &[])?;
    let [idle, waiting, direct] =
        [gateway.address(), gateway.broker(1)?, scene.broker(1)?].map(Wire::connect);
    let mut idle = idle?;
    let mut waiting = waiting?;
    let mut direct = direct?;
    let page = gateway.metrics_address()?;
    // The first write to a partition may take longer than a gateway waits.
    direct.call(12, &produce("awaited", &["first"])?)?;
    let id = waiting.send(12, &fetch("awaited").with_min_bytes(100).with_max_wait_ms(120_000))?;
    wait_for("forwarded fetch", PATIENCE, || Ok((gateway.metric(REQUESTS)? == 1).then_some(())))?;
    thread::scope(|scope| {
        let stopped = scope.spawn(|| gateway.stop());
        ensure!(idle.ends(), "an idle connection stays open");
        let ready = crate::metrics::get(page, "/readyz")?;
        ensure!(ready.starts_with("HTTP/1.1 503"), "{ready}");
        direct.call(12, &produce("awaited", &["second"])?)?;
        let response = waiting.receive_body::<FetchRequest>(12, id)?;
        ensure!(String::from_utf8_lossy(&response).contains("second") && waiting.ends(), "{response:?}");
        drop((idle, waiting));
        stopped.join().map_err(|_| anyhow::anyhow!("panicked"))?
    })
}
