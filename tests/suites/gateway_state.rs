//! A gateway never forgets its rules or its route without a word, and the plan finds what its clients would lack at the target.

mod losses;
mod plans;
mod protection;

use crate::gateway_differential::client::Client;
use crate::gateway_faults::rules::require_ids;
use crate::gateway_outages::traffic::check_rule;
use anyhow::{Context as _, anyhow, ensure};
use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::MetadataExt as _;
use std::{fs, thread};
use verbatim_tests::BesideLog as _;
use verbatim_tests::gateway::{Gateway, Timings};
use verbatim_tests::kafka::{Kafka, STEADY};

/// A topic with a rule, which both clusters have.
const RULED: &str = "ruled";
const OF_NEW: &[&str] =
    &["cluster.id=dGhlLW5ldy1jbHVzdGVyIQ", "1:node.id=7", "group.coordinator.rebalance.protocols=classic"];

type Case = fn(&mut Site) -> anyhow::Result<()>;

struct Site {
    gateway: Gateway,
    old: Kafka,
    new: Kafka,
}

#[test]
fn rules_and_routes_never_vanish_silently() -> anyhow::Result<()> {
    let Some(mut site) = Site::start()? else { return Ok(()) };
    let cases: [(&str, Case); 10] = [
        ("the cache", a_restart_compiles_nothing),
        ("TLS", tls_at_a_plain_listener_is_named),
        ("changes by clients", protection::clients_cannot_change_the_topic),
        ("a failover", losses::a_failover_keeps_the_rules),
        ("deleted records", losses::deleted_records_stop_all_gateways),
        ("a deleted topic", losses::a_deleted_topic_stops_all_gateways),
        ("a topic that was deleted unnoticed", losses::the_copy_reveals_a_deleted_topic),
        ("the plan", plans::the_plan_names_what_clients_would_lack),
        ("topics that stay", protection::a_topic_that_has_stayed_is_not_created),
        ("a loss after a switch", losses::a_loss_after_a_switch_is_accepted_at_the_new_cluster),
    ];
    cases
        .into_iter()
        .try_for_each(|(name, case)| case(&mut site).context(name).beside("gateway", || site.gateway.log()))
}

impl Site {
    fn start() -> anyhow::Result<Option<Self>> {
        let start = |own| Kafka::start_with(1, &[STEADY, own].concat());
        let (old, new) = thread::scope(|scope| {
            let new = scope.spawn(|| start(OF_NEW));
            (start(&[]), new.join().unwrap_or_else(|_| Err(anyhow!("a panic"))))
        });
        let Some((old, new)) = old?.zip(new?) else { return Ok(None) };
        [&old, &new].into_iter().try_for_each(|cluster| client(cluster)?.create(RULED))?;
        let gateway = Gateway::start_between(Timings::Short, &old.bootstrap(), &new.bootstrap())?;
        require_ids(&gateway, &[RULED])?;
        Ok(Some(Self { gateway, old, new }))
    }
}

fn address(cluster: &Kafka) -> anyhow::Result<SocketAddr> {
    Ok(cluster.bootstrap().parse()?)
}

fn client(cluster: &Kafka) -> anyhow::Result<Client> {
    Ok(Client::new(address(cluster)?, ""))
}

fn a_restart_compiles_nothing(site: &mut Site) -> anyhow::Result<()> {
    let folder = site.gateway.cache().join("verbatim/compiled");
    // A compilation replaces its file, and a use sets its time.
    let files = || {
        let all = fs::read_dir(&folder)?
            .map(|file| file?.metadata().and_then(|one| Ok((one.ino(), one.modified()?))));
        let mut all = all.collect::<Result<Vec<_>, _>>()?;
        all.sort();
        anyhow::Ok(all)
    };
    let before = files()?;
    site.gateway.stop().and_then(|()| site.gateway.start_again())?;
    let after = files()?;
    let are_used = before.iter().zip(&after).all(|(before, after)| before.0 == after.0 && before.1 < after.1);
    ensure!(before.len() == 2 && after.len() == 2 && are_used, "{before:?} became {after:?}");
    check_rule(&site.gateway, RULED)
}

fn tls_at_a_plain_listener_is_named(site: &mut Site) -> anyhow::Result<()> {
    let mut stream = TcpStream::connect(site.gateway.address())?;
    stream.write_all(&[0x16, 0x03, 0x01, 0x02, 0x00, 0x01])?;
    site.gateway.logs("the client speaks TLS").map(drop)
}
