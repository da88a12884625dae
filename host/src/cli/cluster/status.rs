//! The state of the copies in a cluster, as text and as JSON.

use std::collections::BTreeSet;

use serde::Serialize;

use super::super::output::table;
use super::super::terminal::Lines;

/// The maximum number of problems in text output.
const PROBLEMS_MAX: usize = 20;

/// The state of all copies in a cluster.
#[derive(Debug, Serialize)]
pub(super) struct Status {
    pub(super) cluster_id: String,
    /// The copies that need attention, each with the reason.
    pub(super) problems: Vec<String>,
    /// The command that gives leaders to the partitions without one.
    command: Option<String>,
    pub(super) brokers: Vec<BrokerStatus>,
    pub(super) copies: Vec<CopyStatus>,
}

#[derive(Debug, Serialize)]
pub(super) struct BrokerStatus {
    pub(super) id: i32,
    /// HOST:PORT, if the cluster reports it.
    pub(super) address: Option<String>,
    pub(super) kind: Kind,
    pub(super) state: State,
    /// The number of copies' partitions that it leads.
    pub(super) leads: usize,
}

/// The software of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Verbatim,
    Kafka,
    /// It does not answer.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    Running,
    /// The controller considers it running, but this command cannot connect to it.
    Unreachable,
    /// It has no session at the controller.
    Fenced,
}

/// A partition of a copy.
#[derive(Debug, Default, Serialize)]
pub(super) struct CopyStatus {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// The leader's id, or -1.
    pub(super) leader: i32,
    /// The requested number of replicas on stock brokers.
    pub(super) requested: usize,
    pub(super) replicas: Vec<ReplicaStatus>,
    /// The lowest leader epoch of records that do not belong to the copy.
    #[serde(skip)]
    pub(super) epoch_boundary: i32,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct ReplicaStatus {
    pub(super) broker: i32,
    pub(super) in_sync: bool,
    /// The end of its log, or null if the broker does not answer.
    pub(super) end: Option<i64>,
    /// The number of offsets that it lacks, or null if this is unknown.
    pub(super) lag: Option<i64>,
    /// The last leader epoch of the source in its log, and the end of that epoch. They are only known for stock brokers
    /// while the partition has no leader.
    pub(super) last_epoch: Option<i32>,
    pub(super) last_epoch_end: Option<i64>,
    /// True if a host answers that it does not have the partition, for example because its disk was replaced.
    pub(super) lacks_log: bool,
    #[serde(skip)]
    pub(super) is_host: bool,
}

impl ReplicaStatus {
    pub(super) fn new(broker: i32, in_sync: bool) -> Self {
        Self { broker, in_sync, ..Self::default() }
    }

    /// Describes the replica. `lag` is used if it is known, and otherwise the end of its log.
    fn describe(&self, brokers: &[BrokerStatus]) -> String {
        let state = brokers.iter().find(|broker| broker.id == self.broker).map(|broker| broker.state);
        let state = match (state, self.lag, self.copied_end()) {
            (Some(State::Fenced) | None, ..) => "not running".to_owned(),
            (Some(State::Unreachable), ..) => "unreachable".to_owned(),
            (_, Some(lag), _) => format!("{lag} offsets behind"),
            (_, _, Some(end)) => match self.last_epoch {
                Some(epoch) => format!("ends at {end} in epoch {epoch}"),
                None => format!("ends at {end}"),
            },
            _ if self.lacks_log => "has no log".to_owned(),
            _ => "lag unknown".to_owned(),
        };
        format!("{} ({state})", self.broker)
    }
}

/// Lists brokers by their ids.
pub(super) fn listed<'a>(brokers: impl IntoIterator<Item = &'a i32>) -> String {
    brokers.into_iter().map(i32::to_string).collect::<Vec<_>>().join(", ")
}

impl CopyStatus {
    fn end(&self) -> Option<i64> {
        self.replicas.iter().find(|replica| replica.broker == self.leader)?.end
    }

    fn set_lags(&mut self) {
        let end = self.end();
        for replica in &mut self.replicas {
            replica.lag = end.zip(replica.end).map(|(end, own)| end.saturating_sub(own).max(0));
        }
    }

    /// Returns the reason why the partition needs attention.
    fn problem(&self, brokers: &[BrokerStatus]) -> Option<String> {
        let of = |id: i32| brokers.iter().find(|broker| broker.id == id);
        let is_host = |id: i32| of(id).is_some_and(|broker| broker.kind == Kind::Verbatim);
        let missing = self.replicas.iter().filter(|replica| !replica.in_sync || self.leader < 0);
        let missing: Vec<String> = missing.map(|replica| replica.describe(brokers)).collect();
        let stock = self.replicas.iter().filter(|replica| !is_host(replica.broker)).count();
        let name = format!("{}-{}", self.topic, self.partition);
        if self.leader < 0 {
            return Some(format!("{name} has no leader; replicas: {}", missing.join(", ")));
        }
        if of(self.leader).is_some_and(|broker| broker.state == State::Unreachable) {
            return Some(format!("{name} is unavailable: its leader {} is unreachable", self.leader));
        }
        if !missing.is_empty() {
            let all = self.replicas.len();
            let in_sync = all.saturating_sub(missing.len());
            return Some(format!(
                "{name} has {in_sync} of {all} replicas in sync; missing: {}",
                missing.join(", ")
            ));
        }
        let is_wanted = |broker: &&BrokerStatus| {
            broker.state == State::Fenced && self.replicas.iter().all(|replica| replica.broker != broker.id)
        };
        (stock < self.requested).then(|| {
            let stopped = listed(brokers.iter().filter(is_wanted).map(|broker| &broker.id));
            let cause = if stopped.is_empty() {
                stopped
            } else {
                format!("; brokers that are not running: {stopped}")
            };
            format!("{name} has {stock} of {} requested replicas on stock brokers{cause}", self.requested)
        })
    }

    fn row(&self) -> Vec<String> {
        let in_sync = self.replicas.iter().filter(|replica| replica.in_sync);
        let in_sync: Vec<String> = in_sync.map(|replica| replica.broker.to_string()).collect();
        let followers = self.replicas.iter().filter(|replica| replica.broker != self.leader);
        let lags = followers.map(|replica| format!("{}: {}", replica.broker, shown(replica.lag)));
        vec![
            self.topic.clone(),
            self.partition.to_string(),
            if self.leader < 0 { "none".to_owned() } else { self.leader.to_string() },
            in_sync.join(","),
            shown(self.end()),
            lags.collect::<Vec<_>>().join(", "),
        ]
    }
}

fn shown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "?".to_owned(), |value| value.to_string())
}

impl Status {
    pub(super) fn new(cluster_id: String, brokers: Vec<BrokerStatus>, mut copies: Vec<CopyStatus>) -> Self {
        copies.iter_mut().for_each(CopyStatus::set_lags);
        let mut status = Self { cluster_id, problems: Vec::new(), command: None, brokers, copies };
        status.problems = status.problems_of(|_| true);
        status
    }

    /// Returns the partitions without a leader for which a replica can be elected.
    fn electable(&self) -> impl Iterator<Item = &CopyStatus> {
        self.copies.iter().filter(|copy| copy.leader < 0 && !copy.ranking().is_empty())
    }

    /// Returns the brokers that do not answer, and may have the most data of these partitions.
    fn silent(&self) -> BTreeSet<i32> {
        self.electable().flat_map(CopyStatus::silent).collect()
    }

    /// Adds the command that elects leaders, if it is needed. `elect` is that command with the options for this cluster.
    pub(super) fn advise(&mut self, elect: &str) {
        let option = if self.silent().is_empty() { "" } else { " --allow-unresponsive-brokers" };
        let is_needed = self.electable().next().is_some();
        self.command = is_needed.then(|| format!("{elect}{option}"));
    }

    /// Returns the problems of the copies with these names.
    pub(super) fn problems_of(&self, is_included: impl Fn(&str) -> bool) -> Vec<String> {
        let mut included: Vec<_> = self.copies.iter().filter(|copy| is_included(&copy.topic)).collect();
        // Only the first problems are shown, and a missing leader is the worst.
        included.sort_by_key(|copy| copy.leader >= 0);
        included.into_iter().filter_map(|copy| copy.problem(&self.brokers)).collect()
    }

    /// Formats the status for people, with the problems first.
    pub(super) fn lines(&self) -> Lines {
        let mut lines: Vec<String> = self.problems.iter().take(PROBLEMS_MAX).cloned().collect();
        if self.problems.len() > PROBLEMS_MAX {
            let more = self.problems.len().saturating_sub(PROBLEMS_MAX);
            lines.push(format!("{more} more partitions have problems"));
        }
        lines.extend(self.command.iter().map(|command| match listed(&self.silent()).as_str() {
            "" => format!("to elect the replicas with the most data, run: {command}"),
            silent => format!(
                "start the brokers that may have more data ({silent}), or give up that data with: {command}"
            ),
        }));
        let heading = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
        let mut brokers = vec![heading(&["BROKER", "ADDRESS", "KIND", "STATE", "COPIES LED"])];
        brokers.extend(self.brokers.iter().map(|broker| {
            let (kind, state) = (format!("{:?}", broker.kind), format!("{:?}", broker.state));
            let address = shown(broker.address.as_ref());
            vec![
                broker.id.to_string(),
                address,
                kind.to_lowercase(),
                state.to_lowercase(),
                broker.leads.to_string(),
            ]
        }));
        lines.extend(table(&brokers));
        if self.copies.is_empty() {
            lines.push("there are no copies in this cluster".to_owned());
        } else {
            let mut copies = vec![heading(&["COPY", "PARTITION", "LEADER", "IN SYNC", "END", "LAG"])];
            copies.extend(self.copies.iter().map(CopyStatus::row));
            lines.extend(table(&copies));
        }
        lines.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(partition: i32, leader: i32, replicas: &[(i32, bool, i64)]) -> CopyStatus {
        let replica = |(broker, in_sync, end): &(i32, bool, i64)| ReplicaStatus {
            end: (*end >= 0).then_some(*end),
            ..ReplicaStatus::new(*broker, *in_sync)
        };
        let replicas = replicas.iter().map(replica).collect();
        CopyStatus {
            topic: "orders".to_owned(),
            partition,
            leader,
            requested: 2,
            replicas,
            epoch_boundary: 100,
        }
    }

    #[test]
    fn problems_come_first_with_their_reasons() {
        let broker = |id, kind, state, leads| BrokerStatus {
            id,
            address: (state != State::Fenced).then(|| format!("kafka-{id}:9092")),
            kind,
            state,
            leads,
        };
        let brokers = vec![
            broker(1, Kind::Kafka, State::Running, 0),
            broker(2, Kind::Unknown, State::Fenced, 0),
            broker(4, Kind::Verbatim, State::Running, 3),
        ];
        let copies = vec![
            copy(0, 4, &[(4, true, 100), (1, true, 90), (3, true, 100)]),
            copy(1, 4, &[(4, true, 100), (1, false, 60), (2, false, -1)]),
            copy(2, -1, &[(4, false, 100), (2, false, -1)]),
            copy(3, 4, &[(4, true, 0), (1, true, 0)]),
        ];
        let expected = "\
orders-2 has no leader; replicas: 4 (ends at 100), 2 (not running)
orders-1 has 1 of 3 replicas in sync; missing: 1 (40 offsets behind), 2 (not running)
orders-3 has 1 of 2 requested replicas on stock brokers; brokers that are not running: 2
start the brokers that may have more data (2), or give up that data with: elect --allow-unresponsive-brokers
BROKER  ADDRESS       KIND      STATE    COPIES LED
1       kafka-1:9092  kafka     running  0
2       ?             unknown   fenced   0
4       kafka-4:9092  verbatim  running  3
COPY    PARTITION  LEADER  IN SYNC  END  LAG
orders  0          4       4,1,3    100  1: 10, 3: 0
orders  1          4       4        100  1: 40, 2: ?
orders  2          none             ?    4: ?, 2: ?
orders  3          4       4,1      0    1: 0";
        let mut status = Status::new("id".to_owned(), brokers, copies);
        status.advise("elect");
        assert_eq!(status.lines().to_string(), expected);
    }

    #[test]
    fn a_copy_with_an_unreachable_leader_has_a_problem() {
        let leader =
            BrokerStatus { id: 4, address: None, kind: Kind::Unknown, state: State::Unreachable, leads: 1 };
        let copies = vec![copy(0, 4, &[(4, true, -1), (1, true, 90), (3, true, 90)])];
        let status = Status::new("id".to_owned(), vec![leader], copies);
        assert_eq!(status.problems, ["orders-0 is unavailable: its leader 4 is unreachable"]);
    }

    #[test]
    fn a_cluster_without_copies_has_no_problems() {
        let status = Status::new("id".to_owned(), Vec::new(), Vec::new());
        assert!(status.problems.is_empty());
        assert!(status.lines().to_string().ends_with("there are no copies in this cluster"));
    }
}
