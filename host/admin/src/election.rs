//! Gives partitions of copies without a leader to their replicas with the most data.
//!
//! An unclean election chooses the first running replica, whatever its data. Therefore the replicas are reordered before.

mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::ensure;
use serde::Serialize;
use verbatim_mirror::inventory::Note;
use verbatim_mirror::selection::Selection;
use verbatim_net::client::Connection;
use verbatim_protocol::messages::MetadataRequest;

use crate::Notify;
use crate::connect::{self, Bootstrap, Temporary, connect};
use crate::patience::{connect_again, patiently};
use crate::status::logs::Named;
use crate::status::survey::survey;
use crate::status::{CopyStatus, Kind, ReplicaStatus, State, Status, listed};

/// The number of requests for the new leaders before the command reports that it waits, and the pause between them.
const CONFIRMATIONS_MAX: u32 = 30;
const CONFIRMATION_PAUSE: Duration = Duration::from_millis(100);

/// The choices of the operator. By default, all copies get leaders.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ElectionOptions {
    /// Limits the copies.
    pub selection: Option<Selection>,
    /// True to change nothing.
    pub dry_run: bool,
    /// True to elect a leader while a replica that may have more data does not answer.
    pub allow_unresponsive_brokers: bool,
}

/// The result for a partition.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct Election {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The new leader, or -1.
    pub leader: i32,
    /// The first offset that may be lost.
    pub lost_from: Option<i64>,
    /// `elected`, `can be elected` or `refused`.
    pub result: &'static str,
    /// The reason for a refusal.
    pub reason: Option<String>,
    /// The replicas before the election.
    pub replicas: Vec<ReplicaStatus>,
}

/// The results by partition.
type Elections = BTreeMap<Named, Election>;

const ELECTED: &str = "elected";
const POSSIBLE: &str = "can be elected";
const REFUSED: &str = "refused";

/// Elects a leader for each partition of a copy that has none. Records that this replica lacks are lost.
///
/// # Errors
/// The cluster does not answer, or a pattern matches no copy.
pub async fn elect(
    bootstrap: &Bootstrap,
    options: &ElectionOptions,
    notify: Notify<'_>,
) -> anyhow::Result<Vec<Election>> {
    // After a lost response, the next attempt finds a leader. The results must still include the partition.
    let mut elections = Elections::new();
    let attempt = async |first: &Connection| {
        let mut status = survey(bootstrap, first).await?;
        if let Some(selection) = &options.selection {
            let listed = first.call(&MetadataRequest::default().with_topics(None)).await?;
            let all = listed.topics.iter().filter_map(|topic| Some(topic.name.as_ref()?.as_str().to_owned()));
            select(&mut status, selection, &Vec::from_iter(all), notify)?;
        }
        options.attempt(bootstrap, &status, &mut elections).await
    };
    patiently(bootstrap, notify, attempt).await?;
    if !options.dry_run && elections.values().any(|one| one.result == POSSIBLE) {
        patiently(bootstrap, notify, async |broker| confirm(broker, &mut elections).await).await?;
    }
    Ok(elections.into_values().collect())
}

impl ElectionOptions {
    async fn attempt(
        &self,
        bootstrap: &Bootstrap,
        status: &Status,
        elections: &mut Elections,
    ) -> anyhow::Result<()> {
        let mut due = Vec::new();
        let mut orders = Vec::new();
        for copy in status.copies.iter().filter(|copy| copy.leader < 0) {
            let place = (copy.topic.clone(), copy.partition);
            let election = self.plan(copy);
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
        self.leader = leader;
        self.lost_from = replica.and_then(ReplicaStatus::copied_end);
    }

    fn refuse(&mut self, reason: &str) {
        self.leader = -1;
        self.lost_from = None;
        self.result = REFUSED;
        self.reason = Some(reason.to_owned());
    }
}

/// Keeps the selected copies. `all` are the topics of the cluster.
fn select(
    status: &mut Status,
    selection: &Selection,
    all: &[String],
    notify: Notify<'_>,
) -> anyhow::Result<()> {
    let names: BTreeSet<&str> = status.copies.iter().map(|copy| copy.topic.as_str()).collect();
    let selected = selection.select_eligible(&names, all);
    selected.warnings.iter().for_each(|warning| notify(warning));
    Note::all(&selected.excluded.items).iter().for_each(|note| notify(&format!("note: {note}")));
    let unmatched = selected.unmatched.join(", ");
    ensure!(unmatched.is_empty(), "no copy matches {unmatched}; `verbatim cluster status` shows all copies");
    status.copies.retain(|copy| selected.topics.contains(&copy.topic));
    Ok(())
}

/// Returns the new order of the replicas, unless the controller would already elect one of the best.
fn order(copy: &CopyStatus, status: &Status) -> Option<Vec<i32>> {
    let is_fenced =
        |node| status.brokers.iter().all(|broker| broker.id != node || broker.state == State::Fenced);
    let ranking = copy.ranking();
    let first = copy.replicas.iter().find(|replica| !is_fenced(replica.broker))?;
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
        for topic in connect::all_topics(broker).await?.topics {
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
