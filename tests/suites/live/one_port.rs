//! The set-up of `docs/operate/one-port.md`: clients run through HAProxy while everything behind it changes.

use super::ledger;
use super::round_trips::UNREPLICATED;
use super::runbooks::replacements;
use super::tls::{Authority, DOMAIN};
use crate::runbooks::page::{Page, run_shell};
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use verbatim_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use verbatim_protocol::messages::{AlterPartitionReassignmentsRequest, TopicName};
use verbatim_tests::client::Client;
use verbatim_tests::gateway::{Gateway, free_ports};
use verbatim_tests::kafka::STEADY;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::{Family, Fleet, INPUT, Pace, Site};
use verbatim_tests::run::Killed;
use verbatim_tests::{programs, responses, tools, wait_for};

const ROLES: [(Family, &str); 3] = [
    (Family::Java, "produce transact eager consumer"),
    (Family::Librdkafka, "produce copy cooperative"),
    (Family::FranzGo, "produce copy cooperative"),
];
/// The address from which HAProxy connects. The clients have 127.0.0.1.
const BALANCER: &str = "127.0.0.2";
const ADDED_BROKER: i32 = 9;

#[test]
fn clients_run_on_one_port_while_everything_changes() -> anyhow::Result<()> {
    let (Some(haproxy), Some(_), Some(_)) =
        (tools::find("haproxy")?, tools::find("openssl")?, tools::find("curl")?)
    else {
        return Ok(());
    };
    let settings = [STEADY, &UNREPLICATED].concat();
    let Some(site) = Site::start(3, &[&settings[..], &["4:node.id=9"]].concat(), &settings)? else {
        return Ok(());
    };
    site.run(|site| {
        let (authority, port) = (Authority::create(site.clusters.folder())?, free_ports()?.port());
        let configuration = set_up(site, port)?;
        let mut haproxy = Command::new(haproxy.program());
        haproxy
            .args(["-db", "-f", &configuration])
            .stderr(File::create(site.clusters.folder().join("haproxy.log"))?);
        let _haproxy = Killed(haproxy.spawn()?);
        wait_for("start of HAProxy", PATIENCE, || Ok(TcpStream::connect(("127.0.0.1", port)).ok()))?;
        (site.bootstrap, site.variables) = (format!("bootstrap.{DOMAIN}:{port}"), authority.variables());

        let fleet = &mut Fleet::start(site, Pace { partitions: 3, interval_ms: 500 }, &ROLES)?;
        let assignments =
            |fleet: &Fleet| Vec::from_iter(fleet.applications.values().map(|one| one.assignments));
        let before = assignments(fleet);
        add_broker(site)?;
        fleet.wait_for_progress().context("with a further broker")?;
        renew(site, &authority, port)?;
        for number in 0..2 {
            restart(site, number)?;
            fleet.wait_for_progress().context("after a restart")?;
        }
        ensure!(assignments(fleet) == before, "a group has rebalanced");
        unknown_names_are_logged(site, &authority, port)?;
        let clients = Value::from(site.status("clients")?).to_string();
        ensure!(clients.contains(r#""host":"127.0.0.1""#) && !clients.contains(BALANCER), clients);
        let switched = site.switch("")?;
        switched.says(&[r#""host":"127.0.0.1""#])?.never_says(&[BALANCER])?;
        fleet.wait_for_progress().context("after the switch")?;
        for gateway in &site.gateways {
            let log = gateway.log();
            ensure!(!log.contains("no server name") && !log.contains("PROXY"), log);
        }
        ledger::check(site, fleet)
    })
}

/// Replaces the gateways by those of the page. Returns the file with HAProxy's configuration.
fn set_up(site: &mut Site, port: u16) -> anyhow::Result<String> {
    let folder = site.clusters.folder().to_owned();
    let own = [
        ("kafka.example:9192", format!("{DOMAIN}:{port}")),
        ("kafka.example", DOMAIN.to_owned()),
        ("10.0.0.2", BALANCER.to_owned()),
    ];
    let page = Page::read("operate/one-port", &[&own[..], &replacements(site)?].concat())?;
    let ([listener], [options], [mut balancer]) =
        (page.blocks("properties")?, page.blocks("toml")?, page.blocks("haproxy")?);
    // The applications of the tests log in with PLAIN.
    let (certificate, logins) =
        (listener.split("sasl.").next().unwrap_or_default(), folder.join("listener.properties"));
    fs::write(&logins, certificate.to_owned() + &fs::read_to_string(&logins)?)?;
    fs::write(folder.join("metrics.properties"), certificate)?;
    for (number, gateway) in site.gateways.iter_mut().enumerate() {
        let (listen, metrics, file) =
            (free_ports()?, free_ports()?, folder.join(format!("gateway-{number}.toml")));
        fs::write(
            &file,
            options
                .replace("0.0.0.0:9192", &listen.to_string())
                .replace("0.0.0.0:9404", &metrics.to_string()),
        )?;
        let server = format!("{listen} port {} source {BALANCER}", metrics.port());
        balancer = balancer.replace(&format!("10.0.0.{}:9192 port 9404", 7 + number), &server);
        let mut command = Command::new(programs::verbatim()?);
        command.arg("gateway").arg("--config-file").arg(file);
        gateway.stop()?;
        *gateway = Gateway::start_command(command)?.with_tls_page();
        ensure!(gateway.ports().values().eq([&listen.port(); 3]), "{:?}", gateway.ports());
        let next = SocketAddr::new(listen.ip(), listen.port() + 1);
        ensure!(TcpStream::connect(next).is_err(), "a broker has its own port");
    }
    ensure!(!balancer.contains("10.0.0.") && balancer.contains("bind :9192"), balancer);
    let file = folder.join("haproxy.cfg");
    fs::write(&file, balancer.replace("bind :9192", &format!("bind 127.0.0.1:{port}")))?;
    Ok(file.display().to_string())
}

/// Adds a broker whose id neither cluster has, and lets it lead a partition.
fn add_broker(site: &mut Site) -> anyhow::Result<()> {
    let kafka = &mut site.clusters.old.kafka;
    let added = kafka.add_broker()?;
    let moved = ReassignablePartition::default().with_replicas(Some(vec![ADDED_BROKER.into()]));
    let moved = ReassignableTopic::default().with_name(TopicName(INPUT.into())).with_partitions(vec![moved]);
    let request =
        AlterPartitionReassignmentsRequest::default().with_timeout_ms(60_000).with_topics(vec![moved]);
    Client::connect(added)?.call(&request)?;
    wait_for("the added broker as a leader", PATIENCE, || {
        Ok(responses::leader(&kafka.addresses(), (INPUT, 0))
            .ok()
            .filter(|(leader, _)| *leader == added)
            .map(drop))
    })
}

fn renew(site: &Site, authority: &Authority, port: u16) -> anyhow::Result<()> {
    authority
        .issue(|| authority.is_presented(port, "bootstrap").context("with a key that does not match"))?;
    authority.is_presented(port, "bootstrap").context("after the renewal")?;
    // HAProxy may give each connection to the same gateway, so only the logs speak for both.
    site.gateways.iter().try_for_each(|gateway| {
        wait_for("the renewal in the log", PATIENCE, || {
            Ok(gateway.log().contains("certificates have changed").then_some(()))
        })
    })
}

/// Follows the runbook for one gateway.
fn restart(site: &mut Site, number: usize) -> anyhow::Result<()> {
    let file = site.clusters.folder().join(format!("gateway-{number}.toml")).display().to_string();
    let gateway = site.gateways.get_mut(number).context("no gateway")?;
    let own = [("/etc/verbatim/gateway.toml", file), ("9192", gateway.address().port().to_string())];
    Page::read("runbooks/upgrade-gateways", &own)?.follow_with(|command| {
        let restarts = command == "systemctl restart verbatim-gateway";
        restarts.then(|| gateway.stop().and_then(|()| gateway.start_again())).transpose().map(|_| restarts)
    })?;
    let (started, log) =
        (gateway.metric("verbatim_gateway_connections")?, site.clusters.folder().join("haproxy.log"));
    // Only a connection through the balancer shows that it uses the gateway again.
    let port = site.bootstrap.rsplit(':').next().unwrap_or_default().to_owned();
    let mut held = Vec::new();
    let used = wait_for("a connection from the balancer", PATIENCE, || {
        let mut stream = TcpStream::connect(format!("127.0.0.1:{port}"))?;
        std::io::Write::write_all(&mut stream, &[0x16])?;
        held.push(stream);
        std::thread::sleep(std::time::Duration::from_millis(200));
        Ok((gateway.metric("verbatim_gateway_connections")? > started).then_some(()))
    });
    used.with_context(|| fs::read_to_string(log).unwrap_or_default())
}

fn unknown_names_are_logged(site: &Site, authority: &Authority, port: u16) -> anyhow::Result<()> {
    let variables = String::from_iter(
        authority.variables().iter().map(|(name, value)| format!("{name}={} ", value.display())),
    );
    let listed = run_shell(&format!(
        "{variables} kcat -L -b alias.{DOMAIN}:{port} -X security.protocol=SASL_SSL -X ssl.ca.location={} \
         -X sasl.mechanism=PLAIN -X sasl.username=limited -X sasl.password=secret -m 60",
        authority.file().display()
    ))?;
    let listed = listed.success()?;
    ensure!(listed.contains(&format!("broker {ADDED_BROKER} at b{ADDED_BROKER}.{DOMAIN}:{port}")), listed);
    authority.is_presented(port, "b77")?;
    for parts in [["is served as at the bootstrap address", "alias"], ["the cluster has no broker 77", "b77"]]
    {
        let has = |gateway: &Gateway| {
            gateway.log().lines().any(|line| parts.iter().all(|part| line.contains(part)))
        };
        wait_for(parts[0], PATIENCE, || Ok(site.gateways.iter().any(has).then_some(())))?;
    }
    Ok(())
}
