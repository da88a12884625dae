//! `verbatim cluster elect`: gives partitions of copies without a leader to their replicas with the most data.
//!
//! An unclean election chooses the first running replica, whatever its data. Therefore the replicas are reordered before.

mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use serde::Serialize;
use verbatim::mirror::selection::Selection;
use verbatim::wire::client::Connection;
use verbatim::wire::messages::MetadataRequest;
use verbatim::wire::names::first_of;

use super::super::client::Bootstrap;
use super::super::connect::connect;
use super::super::output::{Output, table};
use super::super::patience::{Temporary, connect_again, patiently};
use super::super::values::patterns;
use super::logs::Named;
use super::status::{CopyStatus, Kind, ReplicaStatus, State, Status, listed};
use super::survey::survey;

/// The number of requests for the new leaders before the command reports that it waits, and the pause between them.
const CONFIRMATIONS_MAX: u32 = 30;
const CONFIRMATION_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub(in super::super) struct Elect {
    /// Copies to elect leaders for, as regular expressions that match the whole name, separated by commas [default: all]
    #[arg(long, alias = "topic", value_name = "PATTERN,..")]
    topics: Vec<String>,
    /// Only show which replicas would lead
    #[arg(long)]
    dry_run: bool,
    /// Also elect a leader while a replica that may have more data does not answer; that data is then lost
    #[arg(long)]
    allow_unresponsive_brokers: bool,
}

/// The result for a partition.
#[derive(Debug, Serialize)]
struct Election {
    topic: String,
    partition: i32,
    /// The new leader, or -1.
    leader: i32,
    /// The first offset that may be lost.
    lost_from: Option<i64>,
    result: &'static str,
    reason: Option<String>,
    /// The replicas before the election.
    replicas: Vec<ReplicaStatus>,
}

/// The results by partition.
type Elections = BTreeMap<Named, Election>;

const ELECTED: &str = "elected";
const POSSIBLE: &str = "can be elected";
const REFUSED: &str = "refused";

impl Elect {
    pub(super) async fn run(self, bootstrap: &Bootstrap, output: Output) -> anyhow::Result<()> {
        let given = patterns("cluster elect", "topics", &self.topics)?;
        let selection = (!given.is_empty()).then(|| Selection::new(&given, &[]));
        // After a lost answer, the next attempt finds a leader. The results must still include the partition.
        let mut elections = Elections::new();
        let attempt = async |first: &Connection| {
            let mut status = survey(bootstrap, first).await?;
            select(&mut status, selection.as_ref())?;
            self.attempt(bootstrap, &status, &mut elections).await
        };
        patiently(bootstrap, attempt).await?;
        if !self.dry_run && elections.values().any(|one| one.result == POSSIBLE) {
            patiently(bootstrap, async |broker| confirm(broker, &mut elections).await).await?;
        }
        let elections: Vec<Election> = elections.into_values().collect();
        output.write_all("election", &elections, || text(&elections))?;
        let refused = elections.iter().filter(|one| one.result == REFUSED).count();
        ensure!(refused == 0, "{refused} of {} partitions get no leader", elections.len());
        Ok(())
    }

    async fn attempt(
        &self,
        bootstrap: &Bootstrap,
        status: &Status,
        elections: &mut Elections,
    ) -> anyhow::Result<()> {
        let (mut due, mut orders) = (Vec::new(), Vec::new());
        for copy in status.copies.iter().filter(|copy| copy.leader < 0) {
            let (place, election) = ((copy.topic.clone(), copy.partition), self.plan(copy));
            if election.result == POSSIBLE {
                orders.extend(order(copy, status).map(|order| (place.clone(), order)));
                due.push(place.clone());
            }
            elections.insert(place, election);
        }
        if self.dry_run || due.is_empty() {
            return Ok(());
        }
        let broker = connect_host(bootstrap, status).await?;
        let mut refused = requests::reorder(&broker, orders).await?;
        due.retain(|place| !refused.contains_key(place));
        refused.extend(requests::elect(&broker, &due).await?);
        for (place, reason) in refused {
            elections.get_mut(&place).into_iter().for_each(|election| election.refuse(&reason));
        }
        Ok(())
    }

    fn plan(&self, copy: &CopyStatus) -> Election {
        let mut election = Election {
            topic: copy.topic.clone(),
            partition: copy.partition,
            leader: -1,
            lost_from: None,
            result: POSSIBLE,
            reason: None,
            replicas: copy.replicas.clone(),
        };
        match (copy.ranking().first(), copy.silent().as_slice()) {
            (None, _) => election.refuse("no replica with a log answers; start the brokers of its replicas"),
            (_, silent @ [_, ..]) if !self.allow_unresponsive_brokers => election.refuse(&format!(
                "replicas that may have more data do not answer: {}; start these brokers, or give up their data with \
                 --allow-unresponsive-brokers",
                listed(silent)
            )),
            (Some(best), _) => election.led_by(best.broker),
        }
        election
    }
}

impl Election {
    fn led_by(&mut self, leader: i32) {
        let replica = self.replicas.iter().find(|replica| replica.broker == leader);
        (self.leader, self.lost_from) = (leader, replica.and_then(ReplicaStatus::copied_end));
    }

    fn refuse(&mut self, reason: &str) {
        (self.leader, self.lost_from, self.result, self.reason) =
            (-1, None, REFUSED, Some(reason.to_owned()));
    }
}

/// Keeps the selected copies.
fn select(status: &mut Status, selection: Option<&Selection>) -> anyhow::Result<()> {
    let Some(selection) = selection else { return Ok(()) };
    let names: BTreeSet<&str> = status.copies.iter().map(|copy| copy.topic.as_str()).collect();
    let selected = selection.select(names.into_iter().map(|name| (name, false)));
    let unmatched = selected.unmatched.join(", ");
    ensure!(unmatched.is_empty(), "no copy matches {unmatched}; `verbatim cluster status` shows all copies");
    status.copies.retain(|copy| selected.topics.contains(&copy.topic));
    Ok(())
}

/// Returns the new order of the replicas, unless the controller would already elect one of the best.
fn order(copy: &CopyStatus, status: &Status) -> Option<Vec<i32>> {
    let is_fenced =
        |node| status.brokers.iter().all(|broker| broker.id != node || broker.state == State::Fenced);
    let (ranking, first) = (copy.ranking(), copy.replicas.iter().find(|replica| !is_fenced(replica.broker))?);
    if ranking.first()?.broker == first.broker && !first.is_host {
        return None;
    }
    let unknown = copy.replicas.iter().filter(|replica| replica.end.is_none());
    Some(ranking.into_iter().chain(unknown).map(|replica| replica.broker).collect())
}

/// Connects to a running host, which lets the controller accept replicas on all hosts, or else to any broker.
async fn connect_host(bootstrap: &Bootstrap, status: &Status) -> anyhow::Result<Connection> {
    let hosts = status.brokers.iter().filter(|broker| broker.kind == Kind::Verbatim);
    for address in hosts.filter_map(|host| host.address.clone()) {
        if let Ok(host) = connect(&Bootstrap { address, ..bootstrap.clone() }).await {
            return Ok(host);
        }
    }
    connect_again(bootstrap).await
}

/// Records the leaders that the controller has chosen.
async fn confirm(broker: &Connection, elections: &mut Elections) -> anyhow::Result<()> {
    for _ in 0..CONFIRMATIONS_MAX {
        for topic in broker.call(&MetadataRequest::default().with_topics(None)).await?.topics {
            let name = topic.name.map(|name| name.to_string()).unwrap_or_default();
            for partition in topic.partitions.iter().filter(|partition| partition.leader_id.0 >= 0) {
                let election = elections.get_mut(&(name.clone(), partition.partition_index));
                let Some(election) = election.filter(|one| one.result == POSSIBLE) else { continue };
                // A host takes the leadership over as soon as it has the same data.
                let is_known = |one: &ReplicaStatus| one.broker == partition.leader_id.0 && one.end.is_some();
                if election.replicas.iter().any(|one| is_known(one) && !one.is_host) {
                    election.led_by(partition.leader_id.0);
                }
                election.result = ELECTED;
            }
        }
        if elections.values().all(|one| one.result != POSSIBLE) {
            return Ok(());
        }
        tokio::time::sleep(CONFIRMATION_PAUSE).await;
    }
    Err(Temporary(
        "the controller has elected leaders, but the brokers do not report all of them yet".to_owned(),
    )
    .into())
}

fn text(elections: &[Election]) -> Vec<String> {
    if elections.is_empty() {
        return vec!["no partition of these copies lacks a leader".to_owned()];
    }
    let mut rows = vec![["COPY", "PARTITION", "LEADER", "MAY BE LOST", "RESULT"].map(str::to_owned).to_vec()];
    rows.extend(elections.iter().map(|one| {
        vec![
            one.topic.clone(),
            one.partition.to_string(),
            if one.leader < 0 { "none".to_owned() } else { one.leader.to_string() },
            one.lost_from.map_or_else(|| "-".to_owned(), |from| format!("offsets from {from} on")),
            one.result.to_owned(),
        ]
    }));
    let mut reasons: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (one, reason) in elections.iter().filter_map(|one| Some((one, one.reason.as_deref()?))) {
        reasons.entry(reason).or_default().push(format!("{}-{}", one.topic, one.partition));
    }
    let reasons = reasons.iter().map(|(reason, names)| format!("{}: {reason}", first_of(names, names.len())));
    table(&rows).into_iter().chain(reasons).collect()
}
