//! The set-up of `docs/operate/one-port.md`: clients run through HAProxy while everything behind it changes.

mod secrets;

use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use verbatim_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use verbatim_protocol::messages::{AlterPartitionReassignmentsRequest, TopicName};
use verbatim_tests::client::Client;
use verbatim_tests::gateway::{Gateway, free_ports};
use verbatim_tests::kafka::STEADY;
use verbatim_tests::migration::live::{EVERYTHING, Family, Fleet, INPUT, Pace, Site};
use verbatim_tests::migration::{Migrating, Mode, PATIENCE};
use verbatim_tests::run::{Killed, Output};
use verbatim_tests::{programs, responses, soak, tools, wait_for};

use self::secrets::USERS;
use super::ledger;
use super::round_trips::UNREPLICATED;
use super::runbooks::replacements;
use super::tls::{Authority, DOMAIN};
use crate::runbooks::page::{Page, run_shell};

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
    let (Some(_), Some(_), Some(_)) =
        (tools::find("haproxy")?, tools::find("openssl")?, tools::find("curl")?)
    else {
        return Ok(());
    };
    let settings = [STEADY, &UNREPLICATED, &secrets::SETTINGS].concat();
    let Some(site) = Site::start(3, &[&settings[..], &["4:node.id=9"]].concat(), &settings)? else {
        return Ok(());
    };
    site.run(|site| {
        let authority = Authority::create(site.clusters.folder())?;
        let port = free_ports()?.port();
        secrets::create(site)?;
        site.clusters.old.run("create forbidden 1 1")?;
        let configuration = set_up(site, port)?;
        site.bootstrap = format!("bootstrap.{DOMAIN}:{port}");
        site.variables = authority.variables();
        clients_reach_gateways_that_are_not_ready(site, &authority, &configuration, port)?;
        let _haproxy = start_balancer(site, &configuration, port)?;

        let fleet = &mut Fleet::start(site, Pace { partitions: 3, interval_ms: 1_000 }, &ROLES)?;
        secrets::change_before_switch(site, fleet, &authority)?;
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
        each_page_has_all_clients(site, fleet)?;
        move_waves(site, fleet)?;
        switch(site, fleet)?;
        let forbidden = list(site, &authority, "bootstrap", (USERS[1], "secret"), "-m 60 -t forbidden")?;
        ensure!(forbidden.stdout.contains("Topic authorization failed"), "{forbidden}");
        renew(site, &authority, port)?;
        secrets::change_after_switch(site, fleet, &authority)?;
        for gateway in &site.gateways {
            let log = gateway.log();
            ensure!(["no server name", "PROXY", "forbidden"].iter().all(|text| !log.contains(text)), log);
        }
        ledger::check(site, fleet)?;
        site.gateways.iter_mut().try_for_each(Gateway::kill)?;
        site.gateways[0].start_again()?;
        secrets::keeps_its_last_password(site, &authority)
    })
}

fn start_balancer(site: &Site, configuration: &str, port: u16) -> anyhow::Result<Killed> {
    let file = site.clusters.folder().join("haproxy.cfg");
    let program = tools::find("haproxy")?.context("no HAProxy")?;
    fs::write(&file, configuration)?;
    let log = File::create(file.with_extension("log"))?;
    let started = Killed(Command::new(program.program()).args(["-db", "-f"]).arg(file).stderr(log).spawn()?);
    wait_for("start of HAProxy", PATIENCE, || Ok(TcpStream::connect(("127.0.0.1", port)).ok()))
        .map(|_| started)
}

/// Lets all checks fail, as in an outage of the cluster. franz-go gives up if the balancer then closes its connections.
fn clients_reach_gateways_that_are_not_ready(
    site: &Site,
    authority: &Authority,
    configuration: &str,
    port: u16,
) -> anyhow::Result<()> {
    let _haproxy = start_balancer(site, &configuration.replace("/readyz", "/failing"), port)?;
    let log = site.clusters.folder().join("haproxy.log");
    wait_for("failed checks", PATIENCE, || {
        Ok((fs::read_to_string(&log)?.matches("is DOWN").count() >= 2).then_some(()))
    })?;
    list(site, authority, "bootstrap", (USERS[0], "secret"), "-m 60")?.success().map(drop)
}

/// Checks too that other machines get only the metrics and the health, with or without a PROXY header.
fn each_page_has_all_clients(site: &Site, fleet: &Fleet) -> anyhow::Result<()> {
    let instances = fleet.instances(|_| true);
    let has_all = |page: &Value| instances.iter().all(|one| page.to_string().contains(&format!("\"{one}\"")));
    wait_for("all clients on each page", PATIENCE, || {
        Ok(site.status("clients")?.iter().all(has_all).then_some(()))
    })?;
    let clients = Value::from(site.status("clients")?).to_string();
    ensure!(clients.contains(r#""host":"127.0.0.1""#) && !clients.contains(BALANCER), clients);
    let address = site.gateways[0].metrics_address()?;
    for way in [format!("--interface {BALANCER}"), "--haproxy-protocol".to_owned()] {
        for (path, status) in [("", 403), ("status.json", 403), ("metrics", 200), ("readyz", 200)] {
            let head = run_shell(&format!("curl -skI --noproxy '*' {way} https://{address}/{path}"))?;
            ensure!(head.stdout.starts_with(&format!("HTTP/1.1 {status}")), "{head}");
        }
    }
    Ok(())
}

/// Separates the readers' groups from their topic, and brings them back. The long form also moves the topic and the transactions.
fn move_waves(site: &mut Site, fleet: &mut Fleet) -> anyhow::Result<()> {
    let readers = fleet
        .applications
        .keys()
        .filter(|name| ["eager", "consumer", "cooperative"].iter().any(|role| name.ends_with(role)));
    let groups = format!("--wave {}", Vec::from_iter(readers.map(|name| format!("group:{name}"))).join(","));
    let further = [format!("--wave {}", USERS[..2].join(",")), format!("--back {groups}")]
        .into_iter()
        .filter(|_| soak());
    for options in [groups].into_iter().chain(further).chain(["--back --wave 1".to_owned()]) {
        let command = site.clusters.command(Mode::Direct, &format!("{EVERYTHING} --live --yes {options}"))?;
        site.count_switch(&Migrating::start(command)?.end(0)?)?;
        fleet.wait_for_progress().with_context(|| format!("after `{options}`"))?;
    }
    Ok(())
}

fn switch(site: &mut Site, fleet: &mut Fleet) -> anyhow::Result<()> {
    let switched = site.switch("")?;
    let fragile = format!("{}; give their producers metadata.recovery.strategy=none", USERS[1]);
    switched.says(&[r#""host":"127.0.0.1""#, &fragile])?.never_says(&[BALANCER, "permissions at"])?;
    fleet.wait_for_progress().context("after the switch")
}

/// Lists the brokers through the balancer.
fn list(
    site: &Site,
    authority: &Authority,
    host: &str,
    (user, password): (&str, &str),
    options: &str,
) -> anyhow::Result<Output> {
    let variables = String::from_iter(
        authority.variables().iter().map(|(name, value)| format!("{name}={} ", value.display())),
    );
    run_shell(&format!(
        "{variables} kcat -L -b {} -X security.protocol=SASL_SSL -X ssl.ca.location={} \
         -X sasl.mechanism=SCRAM-SHA-512 -X sasl.username={user} -X sasl.password={password} {options}",
        site.bootstrap.replace("bootstrap", host),
        authority.file().display()
    ))
}

/// Replaces the gateways by those of the page. Returns HAProxy's configuration.
fn set_up(site: &mut Site, port: u16) -> anyhow::Result<String> {
    let folder = site.clusters.folder().to_owned();
    let own = [
        ("kafka.example:9192", format!("{DOMAIN}:{port}")),
        ("kafka.example", DOMAIN.to_owned()),
        ("10.0.0.2", BALANCER.to_owned()),
    ];
    let page = Page::read("operate/one-port", &[&own[..], &replacements(site)?].concat())?;
    let [listener, metrics] = page.blocks("properties")?;
    let [options] = page.blocks("toml")?;
    let [mut balancer] = page.blocks("haproxy")?;
    fs::write(folder.join("listener.properties"), listener)?;
    fs::write(folder.join("metrics.properties"), metrics)?;
    for (number, gateway) in site.gateways.iter_mut().enumerate() {
        let listen = free_ports()?;
        let metrics = free_ports()?;
        let file = folder.join(format!("gateway-{number}.toml"));
        fs::write(
            &file,
            options
                .replace("0.0.0.0:9192", &listen.to_string())
                .replace("0.0.0.0:9404", &metrics.to_string()),
        )?;
        let machine = format!("10.0.0.{}:9192", 7 + number);
        balancer =
            balancer.replace(&format!("{machine} port 9404"), &format!("{machine} port {}", metrics.port()));
        balancer = balancer.replace(&machine, &format!("{listen} source {BALANCER}"));
        let mut command = Command::new(programs::verbatim()?);
        command.arg("gateway").arg("--config-file").arg(file);
        gateway.stop()?;
        *gateway = Gateway::start_command(command)?.with_tls_page();
        ensure!(gateway.ports().values().eq([&listen.port(); 3]), "{:?}", gateway.ports());
        let next = SocketAddr::new(listen.ip(), listen.port() + 1);
        ensure!(TcpStream::connect(next).is_err(), "a broker has its own port");
    }
    ensure!(!balancer.contains("10.0.0.") && balancer.contains("bind :9192"), balancer);
    Ok(balancer.replace("bind :9192", &format!("bind 127.0.0.1:{port}")))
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
    site.gateways.iter().try_for_each(|gateway| gateway.logs("certificates have changed").map(drop))
}

/// Follows the runbook for one gateway.
fn restart(site: &mut Site, number: usize) -> anyhow::Result<()> {
    let file = site.clusters.folder().join(format!("gateway-{number}.toml")).display().to_string();
    let gateway = site.gateways.get_mut(number).context("no gateway")?;
    let own = [("/etc/verbatim/gateway.toml", file), ("9192", gateway.address().port().to_string())];
    Page::read("operate/upgrade-gateways", &own)?.follow_with(|command| {
        let restarts = command == "systemctl restart verbatim-gateway";
        restarts.then(|| gateway.stop().and_then(|()| gateway.start_again())).transpose().map(|_| restarts)
    })?;
    let started = gateway.metric("verbatim_gateway_connections")?;
    let log = site.clusters.folder().join("haproxy.log");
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
    let listed = list(site, authority, "alias", (USERS[1], "secret"), "-m 60")?.success()?;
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
