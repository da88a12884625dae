//! Follows `docs/runbooks/lost-cluster.md`. The copy lags, so the consumers' positions lie beyond its end.

use super::ledger;
use super::runbooks::{fail_over, replacements, wait_for_status};
use crate::gateway_faults::rules::{require_future_ids, require_ids};
use crate::runbooks::page::{Page, run_shell, shell};
use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::ops::Range;
use std::path::PathBuf;
use std::process::Stdio;
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_tests::gateway::{Gateway, Timings};
use verbatim_tests::host::Home;
use verbatim_tests::kafka::target::User;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::{Application, EVERYTHING, Family, Fleet, INPUT, Pace, Site};
use verbatim_tests::run::Killed;
use verbatim_tests::{bench, wait_for};

const ROLES: [(Family, &str); 3] = [
    (Family::Java, "produce transact eager consumer"),
    (Family::Librdkafka, "produce cooperative consumer"),
    (Family::FranzGo, "produce cooperative"),
];
const PACE: Pace = Pace { partitions: 2, interval_ms: 500 };
const KCAT_LOGIN: &str = "-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=limited -X sasl.password=secret";

#[test]
fn no_consumer_skips_a_record_after_the_loss_of_the_old_cluster() -> anyhow::Result<()> {
    // A killed broker can register again only after its session. This test waits for the real lease.
    let Some(site) = Site::start(1, &["broker.session.timeout.ms=9000"], &[])? else { return Ok(()) };
    site.run(|site| {
        let mut fleet = Fleet::start(site, PACE, &ROLES)?;
        let page = page(site)?;
        let reader = lose_old_cluster(site, &mut fleet)?;
        let planned = page.section("1. See what is lost")?.follow()?;
        let other_server =
            Home::new()?.arguments(&["--metrics-listen", site.clusters.old.bootstrap()]).start()?;
        for (options, next) in [("", "add --address-reused"), ("--address-reused", "are not promoted")] {
            let refused = fail_over(site, site.clusters.old.bootstrap(), options)?;
            ensure!(refused.status.code() == Some(1) && refused.stderr.contains(next), "{refused}");
        }
        drop(other_server);
        page.section("2. Promote the copies")?.follow()?;
        let printed = page.section("3. Fail over")?.follow()?;
        ensure!(printed.lines().take(3).eq(planned.lines().take(3)), "{planned}{printed}");
        wait_for_status(site, "last_switch/outcome", &json!("failed-over"))?;
        site.switches = 1;
        let lost = lost_offsets(site, site.clusters.old.bootstrap())?;
        go_on(site, &mut fleet, &reader, &lost)?;
        super::round_trips::rule_judges(site)?;

        site.clusters.old.kafka.start_again(1)?;
        let is_left = |started: anyhow::Result<Gateway>| match started {
            Ok(mut gateway) => gateway.stop().map(|()| None),
            Err(error) => Ok(format!("{error:#}").contains("have moved to").then_some(())),
        };
        wait_for("mark at the old cluster", PATIENCE, || is_left(site.gateway_without_target()))?;
        fleet.wait_for_progress()?;
        ensure!(site.status("switches")? == [1, 1]);
        let acknowledged = check_records(site, &mut fleet, &reader)?;
        // The list is exact: it has each acknowledged record that is missing.
        let is_listed = |(partition, offset): &(usize, u64)| {
            lost.get(*partition).is_some_and(|lost| lost.contains(offset))
        };
        ensure!(
            !acknowledged.is_empty() && acknowledged.iter().all(is_listed),
            "{acknowledged:?} are missing, and {lost:?} listed"
        );
        Ok(())
    })
}

#[test]
fn gateways_that_were_lost_too_are_replaced_by_an_estimate() -> anyhow::Result<()> {
    let Some(site) = Site::start_timed(Timings::Short, 1, &[], &[])? else { return Ok(()) };
    site.run(|site| {
        let roles = [(Family::Java, "produce eager"), (Family::FranzGo, "produce")];
        let mut fleet = Fleet::start(site, PACE, &roles)?;
        let page = page(site)?;
        let reader = lose_old_cluster(site, &mut fleet)?;
        site.gateways.iter_mut().try_for_each(Gateway::kill)?;
        page.section("2. Promote the copies")?.follow()?;
        let refused = fail_over(site, site.clusters.old.bootstrap(), "")?;
        ensure!(
            refused.status.code() == Some(1) && refused.stderr.contains("--lost-records-max"),
            "{refused}"
        );
        page.section("If a gateway was lost too")?.follow()?;
        site.gateways.iter_mut().try_for_each(Gateway::start_again)?;
        site.switches = 1;
        go_on(site, &mut fleet, &reader, &[])?;
        super::round_trips::rule_judges(site)?;
        check_records(site, &mut fleet, &reader).map(drop)
    })
}

#[test]
fn the_clients_return_if_the_new_cluster_is_lost_after_a_switch() -> anyhow::Result<()> {
    let Some(site) = Site::start_timed(Timings::Short, 1, &[], &[])? else { return Ok(()) };
    site.run(|site| {
        let mut fleet = Fleet::start(
            site,
            PACE,
            &[(Family::Java, "produce eager"), (Family::Librdkafka, "produce cooperative")],
        )?;
        replacements(site)?;
        let reader = Reader::start(site)?;
        site.switch("")?;
        require_ids(&site.gateways[0], &[INPUT])?;
        let reader = reader.pause_beyond(&mut fleet)?;
        fleet.errors = Some(Vec::new());
        site.clusters.new.kafka.freeze(1, true)?;
        // One gateway reports when it is stopped, and the other one when its lease ends.
        site.gateways[0].stop()?;
        // This user may not write markers, so empty transactions use up the offsets.
        site.clusters.old.run(&format!("acl ALLOW limited ALL TOPIC {GATEWAYS_TOPIC}"))?;
        let login = site.clusters.old.properties(User::Limited);
        let options = format!("--command-config {}", login.display());
        fail_over(site, site.clusters.new.bootstrap(), &options)?.success()?;
        let lost = lost_offsets(site, site.clusters.new.bootstrap())?;
        site.gateways[0].start_again()?;
        site.switches = 2;
        wait_for_status(site, "switches", &json!(2))?;
        go_on(site, &mut fleet, &reader, &lost)?;
        super::round_trips::rule_judges(site)?;
        site.clusters.new.kafka.freeze(1, false)?;
        fleet.wait_for_progress()?;
        check_records(site, &mut fleet, &reader).map(drop)
    })
}

#[test]
fn gateways_that_never_reached_the_new_cluster_need_no_estimate() -> anyhow::Result<()> {
    let Some(site) = Site::start_timed(Timings::Short, 1, &[], &[])? else { return Ok(()) };
    site.run(|site| {
        let mut fleet = Fleet::start(site, PACE, &[(Family::Java, "produce eager")])?;
        replacements(site)?;
        let reader = Reader::start(site)?;
        let command = site.migrate_until("copy-rest")?;
        fleet.errors = Some(Vec::new());
        site.gateways.iter().try_for_each(|gateway| gateway.signal(Signal::STOP))?;
        command.signal(Signal::CONT)?;
        wait_for("end of the switch", PATIENCE, || {
            Ok(command.output().stderr.contains("\"finish\"").then_some(()))
        })?;
        drop(command);
        site.clusters.new.kafka.kill(1)?;
        site.gateways.iter().try_for_each(|gateway| gateway.signal(Signal::CONT))?;
        wait_for_status(site, "stage", &json!("left"))?;
        let printed = fail_over(site, site.clusters.new.bootstrap(), "")?.success()?;
        ensure!(printed.contains("the records of 0 offsets that") && printed.contains("now serve"), printed);
        site.switches = 2;
        fleet.wait_for_progress()?;
        ensure!(check_records(site, &mut fleet, &reader)?.is_empty());
        Ok(())
    })
}

#[test]
fn neither_a_restart_nor_an_outdated_copy_of_the_rules_hides_anything() -> anyhow::Result<()> {
    let Some(site) = Site::start_timed(Timings::Short, 1, &[], &[])? else { return Ok(()) };
    site.run(|site| {
        let mut fleet = Fleet::start(site, PACE, &[(Family::FranzGo, "produce")])?;
        let page = page(site)?;
        drop(mirror(site, &fleet)?);
        fleet.wait_for_progress()?;
        fleet.stop(&fleet.instances(|_| true))?;
        let client = bench::client(&site.clusters.old.kafka)?;
        let ends = [0, 1]
            .map(|index| client.latest((INPUT, index)).ok().and_then(|(end, _)| u64::try_from(end).ok()));
        for gateway in &mut site.gateways {
            gateway.stop().and_then(|()| gateway.start_again())?;
        }
        // This also takes longer than the gateways need to learn the ends.
        site.clusters.new.kafka.freeze(1, true)?;
        require_future_ids(&site.gateways[0], INPUT)?;
        site.clusters.old.kafka.kill(1)?;
        site.clusters.new.kafka.freeze(1, false)?;
        page.section("2. Promote the copies")?.follow()?;
        let lost = lost_offsets(site, site.clusters.old.bootstrap())?;
        ensure!(lost.iter().map(|lost| Some(lost.end)).eq(ends), "{lost:?} instead of {ends:?}");
        wait_for_status(site, "switches", &json!(1))?;
        wait_for_status(site, "patterns/first/0/topics", &json!(INPUT))?;
        super::round_trips::rule_judges(site)
    })
}

#[test]
fn offsets_are_reused_on_demand_where_too_many_are_lost() -> anyhow::Result<()> {
    let Some(site) = Site::start_timed(Timings::Short, 1, &[], &[])? else { return Ok(()) };
    site.run(|site| {
        let mut fleet = Fleet::start(site, PACE, &[(Family::FranzGo, "produce")])?;
        let page = page(site)?;
        drop(mirror(site, &fleet)?);
        fleet.stop(&fleet.instances(|_| true))?;
        write(site, 0, 10_000_001)?;
        write(site, 1, 5)?;
        site.clusters.old.kafka.kill(1)?;
        page.section("2. Promote the copies")?.follow()?;
        let client = bench::client(&site.clusters.new.kafka)?;
        let end = |index| client.latest((INPUT, index)).map(|(end, _)| end);
        let copied = [end(0)?, end(1)?];

        let refused = fail_over(site, site.clusters.old.bootstrap(), "")?;
        ensure!(
            refused.status.code() == Some(1) && refused.stderr.contains("add --reuse-offsets"),
            "{refused}"
        );
        fail_over(site, site.clusters.old.bootstrap(), "--reuse-offsets")?.success()?;
        wait_for_status(site, "switches", &json!(1))?;
        write(site, 0, 1)?;
        ensure!(end(0)? == copied[0] + 1, "the new record has not got the first lost offset");
        ensure!(end(1)? >= copied[1] + 5, "the few lost offsets of the other partition are not skipped");
        Ok(())
    })
}

/// Writes tiny records into a partition, through the gateways.
fn write(site: &Site, partition: i32, records: u32) -> anyhow::Result<()> {
    let batching = "-z lz4 -X batch.num.messages=50000 -X linger.ms=100";
    let kcat = format!("kcat -P -b {} -t {INPUT} -p {partition} {batching} {KCAT_LOGIN}", site.bootstrap);
    run_shell(&format!("yes | head -n {records} | {kcat}"))?.success().map(drop)
}

fn page(site: &Site) -> anyhow::Result<Page> {
    Page::read("runbooks/lost-cluster", &replacements(site)?)
}

/// A consumer without a group, which would continue at the end if its position were out of range.
struct Reader {
    process: Killed,
    output: PathBuf,
}

impl Reader {
    fn start(site: &Site) -> anyhow::Result<Self> {
        let output = site.clusters.folder().join("reader.txt");
        let mut kcat = shell(&format!(
            "exec kcat -C -u -q -E -b {} -t {INPUT} -o beginning -X auto.offset.reset=latest {KCAT_LOGIN} -f '%k|%o\\n'",
            site.bootstrap
        ))?;
        Ok(Self {
            process: Killed(kcat.stdout(File::create(&output)?).stderr(Stdio::null()).spawn()?),
            output,
        })
    }

    /// Lets it read new records of each partition, and then pauses it.
    fn pause_beyond(self, fleet: &mut Fleet) -> anyhow::Result<Self> {
        (0..3).try_for_each(|_| fleet.wait_for_progress())?;
        let written = fleet.applications.values().flat_map(|one| one.records.iter().rev().take(2));
        self.wait_for(&written.filter_map(|seen| Some((seen.partition, seen.offset?))).collect())?;
        self.signal(Signal::STOP).map(|()| self)
    }

    fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill_process(Pid::from_child(&self.process.0), signal)?)
    }

    /// Waits until it has read these offsets, each once.
    fn wait_for(&self, expected: &BTreeSet<(usize, u64)>) -> anyhow::Result<()> {
        let mut missing = Vec::new();
        let waited = wait_for("the records at the reader", PATIENCE, || {
            let text = fs::read_to_string(&self.output)?;
            let read = BTreeSet::from_iter(text.lines());
            ensure!(read.len() + 1 >= text.lines().count(), "it has read an offset twice");
            missing = Vec::from_iter(
                expected.iter().filter(|(key, offset)| !read.contains(&*format!("{key}|{offset}"))),
            );
            Ok(missing.is_empty().then_some(()))
        });
        waited.with_context(|| format!("it has skipped {missing:?}"))
    }
}

/// Starts a mirror, and waits until it has copied records, and commits of each group.
fn mirror(site: &Site, fleet: &Fleet) -> anyhow::Result<Killed> {
    let clusters = &site.clusters;
    let log = site.clusters.folder().join("mirror.log");
    let groups = Vec::from_iter(fleet.applications.iter().filter(|(_, one)| !one.is_producer()));
    let selection = if groups.is_empty() { "--topics limited.*" } else { EVERYTHING };
    let mut mirror = clusters.new.mirror(User::Admin, clusters.old.bootstrap(), selection)?;
    mirror.arg("--source-command-config").arg(clusters.old.properties(User::Admin));
    let mirror = Killed(mirror.stdout(Stdio::null()).stderr(File::create(log)?).spawn()?);
    let client = bench::client(&clusters.new.kafka)?;
    for index in 0..2 {
        wait_for("copied records", PATIENCE, || {
            Ok(client.latest((INPUT, index)).ok().filter(|(end, _)| *end > 0))
        })?;
        for (group, _) in &groups {
            let commit = || clusters.new.run(&format!("offset {group} {INPUT} {index}"));
            wait_for("copied commits", PATIENCE, || Ok((commit()?.trim() != "-1").then_some(())))?;
        }
    }
    Ok(mirror)
}

/// Stops the mirror, lets the clients go on for a while, and kills their cluster.
fn lose_old_cluster(site: &mut Site, fleet: &mut Fleet) -> anyhow::Result<Reader> {
    require_ids(&site.gateways[0], &[INPUT])?;
    let reader = Reader::start(site)?;
    drop(mirror(site, fleet)?);
    let reader = reader.pause_beyond(fleet)?;
    fleet.errors = Some(Vec::new());
    site.clusters.old.kafka.kill(1).map(|()| reader)
}

/// Fails over, or repeats that, and returns the lost offsets of each partition.
fn lost_offsets(site: &Site, from: &str) -> anyhow::Result<Vec<Range<u64>>> {
    let result: Value = serde_json::from_str(&fail_over(site, from, "--output json")?.success()?)?;
    ensure!(result.pointer("/result/is_exact") == Some(&json!(true)), "{result}");
    let number = |index, field| result.pointer(&format!("/result/offsets/{index}/{field}"))?.as_u64();
    let lost = (0..PACE.partitions).map(|index| Some(number(index, "from")?..number(index, "to")?));
    lost.collect::<Option<_>>().with_context(|| result.to_string())
}

/// Lets the producers write more than was lost, and only then wakes the reader.
fn go_on(site: &Site, fleet: &mut Fleet, reader: &Reader, lost: &[Range<u64>]) -> anyhow::Result<()> {
    fleet.wait_for_progress().context("after the fail-over")?;
    let client = bench::client(&site.active().kafka)?;
    for (index, lost) in (0..).zip(lost) {
        let end = || anyhow::Ok(u64::try_from(client.latest((INPUT, index))?.0)?);
        wait_for("new records", PATIENCE, || Ok((end()? > 2 * lost.end - lost.start).then_some(())))?;
    }
    reader.signal(Signal::CONT)
}

/// Checks that each consumer has read each record of the remaining cluster. Returns the acknowledged ones that it lacks.
fn check_records(site: &Site, fleet: &mut Fleet, reader: &Reader) -> anyhow::Result<Vec<(usize, u64)>> {
    fleet.stop(&fleet.instances(Application::is_producer))?;
    let stored = ledger::read(site, INPUT, |_| Ok(()))?;
    let places = BTreeSet::from_iter(stored.iter().map(|one| (one.key, one.offset)));
    reader.wait_for(&places)?;
    fleet.wait_for("each record", |one| {
        let read =
            BTreeSet::from_iter(one.records.iter().map(|seen| (seen.partition, seen.offset, &seen.value)));
        one.is_producer()
            || stored.iter().all(|record| read.contains(&(record.key, Some(record.offset), &record.value)))
    })?;
    let errors = BTreeSet::from_iter(fleet.errors.iter().flatten().map(|line| format!("{line:.200}")));
    errors.iter().for_each(|line| verbatim_tests::announce(&format!("live: at the fail-over: {line}")));
    let written = fleet.applications.values().filter(|one| one.is_producer()).flat_map(|one| &one.records);
    Ok(written
        .filter_map(|seen| Some((seen.partition, seen.offset?)))
        .filter(|place| !places.contains(place))
        .collect())
}
