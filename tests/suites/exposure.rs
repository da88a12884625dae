//! Addresses that other machines can reach: listeners need a protocol, and metrics need TLS.
//!
//! No machine has the address 192.0.2.1, so that a host that accepts it fails when it tries to listen.

use anyhow::ensure;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Runtime;
use verbatim_net::client::Security;
use verbatim_tests::host::{Home, free_address};
use verbatim_tests::kafka::secured::make_authority;
use verbatim_tests::run::run;
use verbatim_tests::{programs, wait_for};

#[test]
fn other_machines_need_an_explicit_protocol() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    write_tls(folder, "none")?;
    fs::write(folder.join("map"), "listener.security.protocol.map=A:PLAINTEXT,PLAINTEXT:PLAINTEXT")?;
    for (line, expected) in [
        ("serve --listen 192.0.2.1:1", "or PLAINTEXT://192.0.2.1:1 in a trusted network"),
        ("serve --listen 192.0.2.1:1 --listener-config map", "or PLAINTEXT://192.0.2.1:1"),
        ("serve --listen B://192.0.2.1:1 --listener-config map", "or B:PLAINTEXT"),
        ("serve --listen SASL_SLL://192.0.2.1:1", "must have a protocol"),
        ("serve --listen 127.0.0.1:0 --listener-config map", "has no effect"),
        ("serve --metrics-listen 192.0.2.1:1", "unless --metrics-config"),
        ("serve --metrics-config tls", "metrics-listen is required"),
        ("serve --metrics-listen 192.0.2.1:1 --metrics-config map", "ssl.keystore.location"),
        ("serve --control-listen 192.0.2.1:1", "control-listen must be a loopback address"),
        ("serve --control-listen 192.0.2.1:1 --allow-plaintext", "control-token-file is required"),
        ("serve --listen SASL_SLL://192.0.2.1:1 --allow-plaintext", "must have a protocol"),
        ("mirror --metrics-listen 192.0.2.1:1", "unless --metrics-config"),
    ] {
        let output = run(&mut command(folder, line)?, b"")?;
        ensure!(output.status.code() == Some(2) && output.stderr.contains(expected), "{output}");
    }
    for (line, warnings) in [
        ("serve --listen plaintext://192.0.2.1:1", 1),
        ("serve --listen A://192.0.2.1:1,PLAINTEXT://192.0.2.1:2 --listener-config map", 1),
        ("serve --listen SSL://192.0.2.1:1,127.0.0.1:0 --listener-config tls", 0),
        ("serve --listen 127.0.0.1:0 --metrics-listen 192.0.2.1:1 --metrics-config tls", 0),
    ] {
        let output = run(&mut command(folder, line)?, b"")?;
        ensure!(output.stderr.contains("cannot listen"), "{output}");
        ensure!(output.stderr.matches("without encryption").count() == warnings, "{output}");
    }
    Ok(())
}

#[test]
fn allow_plaintext_permits_all_addresses_with_one_warning() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    fs::write(folder.join("old"), "[serve]\nallow-plaintext = true\n[mirror]\nallow-plaintext = true")?;
    fs::write(folder.join("token"), "sixteen characters")?;
    for line in [
        "serve --listen 192.0.2.1:1 --metrics-listen 192.0.2.1:2",
        "serve --listen 127.0.0.1:0 --metrics-listen 192.0.2.1:1",
        "serve --listen 127.0.0.1:0 --control-listen 192.0.2.1:1 --control-token-file token",
        "mirror --source 127.0.0.1:1 --topics a --metrics-listen 192.0.2.1:1",
    ] {
        let by_flag = run(command(folder, line)?.arg("--allow-plaintext"), b"")?;
        let by_file = run(command(folder, line)?.args(["--config-file", "old"]), b"")?;
        let variables = [("VERBATIM_ALLOW_PLAINTEXT", "true"), ("VERBATIM_MIRROR_ALLOW_PLAINTEXT", "true")];
        for output in [by_flag, by_file, run(command(folder, line)?.envs(variables), b"")?] {
            let count = |text| output.stderr.matches(text).count();
            ensure!(count("cannot listen") == 1 && count("listen=`192.0.2.1:1`") == 1, "{output}");
            ensure!(
                count("allow-plaintext is deprecated") == 1 && count("without encryption") == 1,
                "{output}"
            );
        }
    }
    Ok(())
}

#[test]
fn a_host_serves_metrics_with_tls_and_renews_its_certificate() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    let config = write_tls(folder, "none")?;
    let home = Home::new()?.arguments(&["--metrics-listen", "127.0.0.1:0", "--metrics-config", &config]);
    let host = home.start()?;
    let address = host.metrics_address()?;
    ensure!(metrics(folder, address)?.contains("\nverbatim_"));
    make_authority(folder)?;
    ensure!(metrics(folder, address)?.contains("\nverbatim_"));
    fs::write(folder.join("file"), format!("[serve]\nmetrics-listen = '{address}'\nmetrics-config = 'tls'"))?;
    run(&mut command(folder, "health --ready --config-file file")?, b"")?.success()?;
    let plain = run(&mut command(folder, &format!("health --metrics-listen {address}"))?, b"")?;
    ensure!(plain.status.code() == Some(1), "{plain}");
    host.stop()
}

#[test]
fn a_mirror_serves_metrics_only_to_clients_with_a_certificate() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    write_tls(folder, "required")?;
    let client = "security.protocol=SSL\nssl.truststore.location=ca.pem\nssl.keystore.location=client.pem";
    fs::write(folder.join("client"), client)?;
    let options = format!("--metrics-listen {} --metrics-config tls", free_address()?);
    let health = |more: &str| run(&mut command(folder, &format!("health {options} {more}"))?, b"");
    let homes = (Home::new()?, Home::new()?);
    let source = homes.0.start()?;
    let target = homes.1.start()?;
    let line =
        format!("mirror --source {} --target {} --topics a {options}", source.address(), target.address());
    let mut mirror = command(folder, &line)?.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let known = wait_for("healthy mirror", Duration::from_secs(60), || {
        Ok(health("--command-config client")?.success().ok())
    });
    let unknown = known.and_then(|_| health(""));
    mirror.kill()?;
    mirror.wait()?;
    let unknown = unknown?;
    ensure!(unknown.status.code() == Some(1), "{unknown}");
    Ok(())
}

fn command(folder: &Path, line: &str) -> anyhow::Result<Command> {
    let mut command = Command::new(programs::verbatim()?);
    command.current_dir(folder).env("VERBATIM_DATA", "data").args(line.split_whitespace());
    Ok(command)
}

/// Creates certificates and the file `tls` with a server's properties. Returns its path.
fn write_tls(folder: &Path, client_auth: &str) -> anyhow::Result<String> {
    make_authority(folder)?;
    let folder = folder.display();
    let stores =
        format!("ssl.keystore.location={folder}/server.pem\nssl.truststore.location={folder}/ca.pem");
    let file = format!("{folder}/tls");
    fs::write(&file, format!("{stores}\nlistener.name.metrics.ssl.client.auth={client_auth}"))?;
    Ok(file)
}

/// Requests the metrics like a client that trusts only the current authority.
fn metrics(folder: &Path, address: SocketAddr) -> anyhow::Result<String> {
    let authority = folder.join("ca.pem").display().to_string();
    let properties = [("security.protocol", "SSL".to_owned()), ("ssl.truststore.location", authority)];
    let security = Security::from_properties(properties.map(|(name, value)| (name.to_owned(), value)))?;
    Runtime::new()?.block_on(async {
        let (mut reader, mut writer) = security.open(&address.to_string()).await?;
        writer.write_all(b"GET /metrics HTTP/1.1\r\nhost: verbatim.example\r\n\r\n").await?;
        writer.flush().await?;
        let mut response = String::new();
        reader.read_to_string(&mut response).await?;
        Ok(response)
    })
}
