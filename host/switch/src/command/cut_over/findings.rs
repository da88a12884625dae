//! Decides what keeps the gateways and their clients from moving. Makes no request.
//!
//! It also finds the clients that bypass the gateways, and limits the hold by the shortest session timeout of the members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use verbatim_client::cluster::Partition;
use verbatim_protocol::names::GATEWAYS_TOPIC;

use super::Scope;
use crate::applications::Client;
use crate::command::given_up::GivenUp;
use crate::command::leaving::Leaving;
use crate::command::remedy::Remediable;
use crate::command::survey::{FoundGroup, Survey, Transaction};
use crate::command::waves::Waves;
use crate::gateway::producer_ids::{ASSIGNED_MAX, ERA_MAX, at_client};
use crate::records::moving_set::MovingSet;
use crate::records::report::{LEVEL, Report, SWITCHING_LEVEL};
use crate::records::route::{Route, Stage};
use crate::records::usage::Resource;
use crate::verdicts::Concern;
use crate::{listed, named};

/// The age from which on the plan mentions an open transaction. It is only a hint, because it compares two clocks.
const LONG_MS: u64 = 5_000;
/// The time after its last record for which a producer that bypasses the gateways is waited for, and for which it is listed.
const ACTIVE_MS: u64 = 10_000;
const LISTED_MS: u64 = 3_600_000;

#[derive(Debug, Default)]
pub struct Findings {
    pub gateways: Vec<String>,
    pub clients: BTreeSet<Client>,
    /// Describes the consumers and producers that do not use a gateway.
    pub bypassing: Vec<String>,
    /// The obstacles that need the operator, and those that may end by themselves.
    pub problems: Vec<String>,
    pub waits: Vec<String>,
    /// Those of the problems that a change of the command ends.
    pub refusals: Vec<Remediable>,
    /// What the operator should know, although it prevents nothing.
    pub notes: Vec<String>,
    /// The notes that warn of a loss, of a failing application, or of a protection that ends.
    pub dangers: Vec<String>,
    /// What may keep single applications from working at the target.
    pub concerns: Vec<Concern>,
    /// The predicted pause of writes.
    pub pause: Option<Duration>,
    pub waves: Waves,
    /// The first offsets of the open transactions that the cut-over does not wait for by itself.
    pub foreign_transactions: BTreeSet<(Partition, i64)>,
    shortest_session: Option<Duration>,
}

/// Judges a migration of which an earlier run has moved the topics or the clients.
pub(super) fn of_earlier_run(
    given_up: &GivenUp<'_>,
    scope: &Scope,
    moving_set: &MovingSet,
    has_moved: bool,
) -> Findings {
    let GivenUp { cluster: target, route, .. } = *given_up;
    let to = &route.attempt.address;
    let left = listed(&scope.topics);
    let problem = match route.stage {
        _ if has_moved && !moving_set.moves_route() => left.map(|topics| format!("the wave has moved already, but {topics} has not; check it with `verbatim verify`")),
        Stage::Promoting if route.attempt.moving_set != *moving_set => Some("another command is moving other applications; repeat this one afterwards".to_owned()),
        Stage::Promoting | Stage::Left if route.attempt.target != target => Some(format!("the clients of the source's gateways have moved to {to}")),
        Stage::Promoting => None,
        Stage::Left => left.map(|topics| format!("the clients have moved to {to} already; move {topics} without --live")),
        _ if given_up.has_any() => Some(GivenUp::problem()),
        _ => Some("the topics have moved without --live, and the gateways still serve the source; restart the applications at the target, and repeat the command without --live to find the records that they have written since".to_owned()),
    };
    Findings { problems: Vec::from_iter(problem), ..Findings::default() }
}

pub(super) fn of_clients(survey: &Survey, leaving: &Leaving<'_>, scope: &Scope) -> Findings {
    let mut found = Findings { foreign_transactions: survey.foreign_transactions(), ..Findings::default() };
    found.add_selection(survey, scope, leaving.moving_set);
    found.add_producers(survey, leaving);
    found.add_long_transactions(survey);
    found.add_groups(&survey.groups);
    let members = survey.groups.iter().flat_map(|found| &found.group.members);
    found.shortest_session = members
        .filter_map(|member| member.classic.as_ref()?.session_ms.try_into().ok())
        .min()
        .map(Duration::from_millis);
    found
}

pub(super) fn open_transactions(transactions: &BTreeMap<String, Transaction>) -> Option<String> {
    let open = named(transactions.iter().filter(|(_, found)| found.is_open()).map(|(id, _)| id))?;
    Some(format!("the transactional id {open} has an open transaction"))
}

pub(super) fn rebalances(groups: &[FoundGroup]) -> Option<String> {
    let unstable = named(
        groups.iter().filter(|found| found.is_movable() && !found.is_stable).map(|found| &found.group.id),
    )?;
    Some(format!("the group {unstable} is rebalancing"))
}

/// Returns true if the target's route, `theirs`, shows that its clients have left, as before a way back.
pub(super) fn is_left(ours: &Route, theirs: &Route) -> bool {
    theirs.stage == Stage::Left || theirs.stage == Stage::Promoting && theirs.attempt.arrival == ours.arrival
}

impl Findings {
    pub(super) fn with_waves(self, waves: Waves) -> Self {
        Self { waves, ..self }
    }

    /// Returns the longest hold that the clients survive. A member's last heartbeat may be a third of its session ago.
    pub(super) fn hold(&self, accepted: Duration) -> Duration {
        self.shortest_session.map_or(accepted, |session| accepted.min(session / 5 * 3))
    }

    fn add_selection(&mut self, survey: &Survey, scope: &Scope, moving_set: &MovingSet) {
        let who = match moving_set.is_everyone() {
            true => "all clients of the gateways move together, and they",
            false => "the applications of this wave",
        };
        let excluded =
            scope.excluded.select(survey.idle_topics.iter().map(|name| (name.as_str(), false))).topics;
        let lacking = Vec::from_iter(&(&survey.used_topics - &scope.topics) - &excluded).join(", ");
        self.notes.extend(listed(&survey.unselected).map(|topics| format!(
            "these topics stay at the source, and gateways will not create them at the target: {topics}; their applications must not use a gateway before they have moved too"
        )));
        self.problems.extend((!lacking.is_empty()).then(|| format!(
            "{who} also use {lacking}; add it to --topics, or to --exclude once no client has used it for two minutes; if it is new and --topics matches it, repeat the command"
        )));
        let selected = scope.groups.select(survey.used_groups.iter().map(|id| (id.as_str(), false))).topics;
        let lacking = Vec::from_iter(&survey.used_groups - &selected).join(", ");
        self.problems.extend(
            (!lacking.is_empty())
                .then(|| format!("{who} also use the group {lacking}; add it to --groups, or delete it")),
        );
    }

    fn add_producers(&mut self, survey: &Survey, leaving: &Leaving<'_>) {
        let transactional = BTreeSet::from_iter(survey.transactions.values().map(|found| found.producer.id));
        let mut youngest = BTreeMap::new();
        for (partition, producer) in &survey.producers {
            let Some(era) = leaving.era_of(Resource::Topic, &partition.topic) else { continue };
            // After a switch, older producers are the mirror's, or clients that have another id now. Neither bypasses a
            // gateway.
            let begun_ms = era.handover.at_ms;
            let id = at_client(producer.id, era.number);
            let is_unknown =
                producer.id <= ASSIGNED_MAX && id.is_some_and(|id| !survey.used_producers.contains(&id));
            let age = survey.at_ms.abs_diff(producer.last_timestamp);
            if is_unknown
                && !transactional.contains(&producer.id)
                && producer.last_timestamp > begun_ms
                && age < LISTED_MS
            {
                let known = youngest.entry(&partition.topic).or_insert((age, producer.id));
                *known = (*known).min((age, producer.id));
            }
        }
        for (topic, (age, id)) in youngest {
            self.bypassing.push(format!("producer {id}, which wrote to {topic} {} seconds ago", age / 1_000));
            self.waits.extend((age < ACTIVE_MS).then(|| format!("producer {id} writes to {topic} without a gateway; give it a gateway's address, or stop it")));
        }
    }

    fn add_long_transactions(&mut self, survey: &Survey) {
        let is_long =
            |found: &Transaction| found.is_open() && survey.at_ms.abs_diff(found.start_ms) > LONG_MS;
        let long = named(survey.transactions.iter().filter(|(_, found)| is_long(found)).map(|(id, _)| id));
        self.notes.extend(long.map(|ids| format!(
            "the transactional id {ids} has a long transaction; the cut-over will wait for its end, while other clients go on"
        )));
    }

    pub(super) fn add_groups(&mut self, groups: &[FoundGroup]) {
        groups.iter().for_each(|group| self.add_group(group));
        self.waits.extend(rebalances(groups));
    }

    fn add_group(&mut self, found: &FoundGroup) {
        let FoundGroup { group, protocol_type, bypassing, .. } = found;
        let id = &found.group.id;
        if !found.is_movable() {
            self.waits.push(format!(
                "the {protocol_type} group {id} cannot move while it runs; stop its members for the cut-over"
            ));
        } else if group.protocol.is_none() && group.members.iter().any(|member| member.classic.is_some()) {
            self.waits.push(format!(
                "the group {id} has members of both group protocols; complete its upgrade before the cut-over"
            ));
        }
        if let Some(members) = listed(bypassing) {
            self.bypassing.push(format!("group {id}: {members}"));
            self.waits.push(format!(
                "{members} of the group {id} reads without a gateway; give it a gateway's address, or stop it"
            ));
        }
    }

    pub(super) fn add_gateways(&mut self, reports: &[Report], target: &str, is_wave: bool) {
        let fragile = BTreeSet::from_iter(reports.iter().flat_map(|report| &report.fragile_applications));
        self.notes.extend(listed(fragile).map(|names| format!(
            "these applications commit offsets in transactions with librdkafka, which can hang when a gateway ends: {names}; give their producers metadata.recovery.strategy=none"
        )));
        let aliases = BTreeSet::from_iter(
            reports.iter().filter(|_| is_wave).flat_map(|report| &report.aliases.addresses),
        );
        self.notes.extend(listed(aliases).map(|all| format!(
    "warning: between waves, all clients must also reach {all}; check your firewalls, load balancers and DNS first"
)));
        for Report { address, checked, clients, level, aliases, .. } in reports {
            self.problems.extend(
                aliases
                    .problems
                    .iter()
                    .filter(|_| is_wave)
                    .map(|problem| format!("gateway {address}: {problem}")),
            );
            let lack = match *level {
                ..SWITCHING_LEVEL => Some("can lose records after a switch"),
                level => (is_wave && level < LEVEL).then_some("cannot serve these waves"),
            };
            self.problems.extend(lack.map(|lack| {
                format!("gateway {address} runs an earlier release, which {lack}; upgrade it first")
            }));
            self.gateways.push(address.clone());
            self.clients.extend(clients.iter().cloned());
            match checked {
                None => self.waits.push(format!("gateway {address} has not checked the logins yet")),
                Some(checked) if checked.problems.is_empty() && checked.target.as_deref() != Some(target) => {
                    self.problems.push(format!(
                        "gateway {address} has another cluster as its --target; restart it with this one"
                    ));
                }
                Some(checked) => self
                    .problems
                    .extend(checked.problems.iter().map(|problem| format!("gateway {address}: {problem}"))),
            }
        }
    }

    /// Refuses a target whose own gateways would get the route and the rules of the source.
    pub(super) fn add_target(&mut self, ours: &Route, theirs: &Route, has_gateways: bool) {
        if !is_left(ours, theirs) && (theirs.era > 0 || has_gateways) {
            self.problems.push(format!(
                "the target has gateways of its own; when their clients have left, stop them, delete the topic {GATEWAYS_TOPIC} there, and restart the source's gateways"
            ));
        } else if ours.latest_era().max(theirs.era) >= ERA_MAX {
            self.problems.push(format!("gateways can switch {ERA_MAX} times; migrate without --live"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::handover::{Group, Identity};

    #[test]
    fn immovable_groups_and_long_transactions_do_not_prevent_the_copy() {
        let mut found = Findings::default();
        for kind in ["share", "streams", "connect", "sr"] {
            let group = Group { id: kind.to_uppercase(), ..Group::default() };
            found.add_group(&FoundGroup { group, protocol_type: kind.to_owned(), ..FoundGroup::default() });
        }
        let transactions = [("sink", 0), ("shop", 59_000)].map(|(id, start_ms)| {
            let producer = Identity { id: 0, epoch: 0 };
            let state = "Ongoing".to_owned();
            (id.to_owned(), Transaction { producer, timeout_ms: 0, start_ms, state, partitions: Vec::new() })
        });
        found.add_long_transactions(&Survey {
            at_ms: 60_000,
            transactions: transactions.into(),
            ..Survey::default()
        });
        assert!(found.problems.is_empty());
        assert!(matches!(&*found.waits, [one, other] if one.contains("SHARE") && other.contains("STREAMS")));
        assert!(matches!(&*found.notes, [one] if one.contains("id sink has")));
    }
}
