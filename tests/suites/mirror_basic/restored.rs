//! A source that was restored from a backup with all its metadata, so that it uses the same leader epochs and offsets
//! again for different records.

use super::pair::{Pair, Running, once, only, produce};
use anyhow::ensure;
use std::path::Path;
use std::process::Command;
use verbatim_client::cluster::ClusterConfig;
use verbatim_mirror::mirror::MirrorConfig;
use verbatim_mirror::mirror::state::State;
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::Home;
use verbatim_tests::proxy::{Faults, Proxy};
use verbatim_tests::segments;

/// The number of identical heartbeats, which exceeds the number of batches at the end that the mirror compares.
const HEARTBEATS: usize = 80;

/// Sends one ordinary batch for each value.
fn send(client: &Client, topic: &str, values: &[&str]) -> anyhow::Result<()> {
    for value in values {
        let response = client.produce((topic, 0), None, &batch(0, 0, &[value])?)?;
        ensure!(response.error_code == 0, "{response:?}");
    }
    Ok(())
}

/// Writes a history: specific batches, followed on one topic by the same heartbeats as in any other history.
fn history(client: &Client, own: &[&str]) -> anyhow::Result<()> {
    send(client, "live", own)?;
    send(client, "alike", own)?;
    send(client, "alike", &[""; HEARTBEATS])
}

fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    let status = Command::new("cp").arg("-a").arg(from).arg(to).status()?;
    ensure!(status.success(), "cp: {status}");
    Ok(())
}

/// The source is restored while it is unreachable, and has passed the end of the copy before the mirror reconnects.
#[test]
fn a_copy_never_continues_with_a_different_history() -> anyhow::Result<()> {
    let proxy = Proxy::bind(0, Faults::NONE)?;
    let home = Home::new()?.arguments(&["--advertise", &proxy.address().to_string()]);
    let data = home.data();
    let backup = home.data().with_file_name("backup");
    let Pair { from: (home, host), to, source, copy: target } = Pair::of(home, Home::new()?)?;
    for topic in ["live", "alike"] {
        source.create_topic(topic, 1, &[])?;
        produce(&source, (topic, 0), 3)?;
    }
    drop(source);
    host.stop()?;
    copy(&data, &backup)?;

    let host = home.start()?;
    proxy.forward_to(host.address());
    let source = Client::connect(host.address())?;
    history(&source, &["A1", "A2", "A3"])?;
    let pair = Pair { from: (home, host), to, source, copy: target };
    let config = |topic| -> anyhow::Result<MirrorConfig> {
        Ok(MirrorConfig { source: ClusterConfig::new([proxy.address()]), ..pair.config(&[topic])? })
    };
    let live = config("live")?;
    let alike = config("alike")?;
    ensure!(only(&once(alike.clone())?)?.state == State::CaughtUp);
    let mirror = Running::start(live)?;
    mirror.until_end(("live", 0), 12)?;
    let copied = |pair: &Pair| -> anyhow::Result<_> {
        let log = |topic| segments::log_bytes(&pair.to.0.data(), topic, 0);
        Ok((log("live")?, log("alike")?))
    };
    let before = copied(&pair)?;

    let Pair { from: (home, host), to, source, copy: target } = pair;
    proxy.go_down();
    drop(source);
    host.kill()?;
    std::fs::remove_dir_all(&data)?;
    copy(&backup, &data)?;
    let host = home.start()?;
    let source = Client::connect(host.address())?;
    history(&source, &["B1", "B2", "B3"])?;
    history(&source, &["B4", "B5", "B6"])?;
    let pair = Pair { from: (home, host), to, source, copy: target };
    proxy.forward_to(pair.from.1.address());

    let found = mirror.until_state(("live", 0), State::Diverged)?;
    let reason = found.reason.unwrap_or_default();
    ensure!(reason.contains("the record at offset") && reason.contains("differs in value"), "{reason}");
    mirror.stop();
    // A mirror that is started later also detects this, although the last batches are equal.
    let snapshot = once(alike)?;
    ensure!(only(&snapshot)?.state == State::Diverged, "{snapshot:#?}");
    assert_eq!(copied(&pair)?, before, "nothing was appended after the different history");
    pair.stop()
}
