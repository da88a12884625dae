//! Orders applications by who reads from whom. Makes no request.
//!
//! The order is advice. A topic moves with its writers and after its readers. The users of a group or a transactional id move together.
//! So the graph has an edge from each application or resource to all that must not move before it.

mod components;
#[cfg(test)]
pub(crate) mod tests;
mod ties;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::components::Graph;
use crate::applications::Client;
use crate::cluster::link::ClusterLink;
use crate::records::accesses::{Access, Observation, Operation};
use crate::records::placement::{MovedSet, applications_of, topics_of};
use crate::records::usage::Resource;

#[derive(Clone, Debug, Default)]
pub struct Waves {
    /// The time for which the gateways have watched the applications.
    pub observed_ms: u64,
    /// Readers come before their writers.
    pub waves: Vec<Wave>,
}

#[derive(Clone, Debug, Default)]
pub struct Wave {
    pub applications: Vec<Application>,
    /// Those that its applications write. The last wave also has the topics without a known writer.
    pub topics: BTreeSet<String>,
    pub groups: BTreeSet<String>,
    /// The reasons why some of its programs cannot move one by one.
    pub ties: Vec<String>,
    pub has_moved: bool,
    /// The predicted pause of its applications.
    pub pause: Option<Duration>,
}

#[derive(Clone, Debug)]
pub struct Application {
    pub name: String,
    /// The other applications that read what it writes.
    pub readers: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Node<'a> {
    Application(&'a str),
    Topic(&'a str),
    Group(&'a str),
    TransactionalId(&'a str),
}

/// Returns the application and the resource of an access.
fn nodes(access: &Access) -> (Node<'_>, Node<'_>) {
    let resource = match access.subject().0 {
        Resource::Topic => Node::Topic,
        Resource::Group => Node::Group,
        _ => Node::TransactionalId,
    };
    (Node::Application(&access.application), resource(&access.name))
}

fn graph<'a>(accesses: impl Iterator<Item = &'a Access>) -> Graph<Node<'a>> {
    let mut graph = Graph::default();
    for access in accesses {
        let (application, resource) = nodes(access);
        graph.add(application, resource);
        if access.operation != Operation::Read {
            graph.add(resource, application);
        }
    }
    graph
}

impl Wave {
    fn moved(applications: &BTreeSet<String>, topics: BTreeSet<String>, groups: BTreeSet<String>) -> Self {
        let applications =
            applications.iter().map(|name| Application { name: name.clone(), readers: BTreeSet::new() });
        Self { applications: applications.collect(), topics, groups, has_moved: true, ..Self::default() }
    }
}

impl Waves {
    /// Lists the waves that have moved with these topics, and orders the other applications after them.
    pub(crate) fn after(
        moved: &[MovedSet],
        away: &BTreeSet<String>,
        observation: &Observation,
        topics: &BTreeSet<String>,
        clients: &BTreeSet<Client>,
    ) -> Self {
        let gone = applications_of(moved);
        let mut rest = observation.clone();
        let has_moved = |(resource, name): (Resource, &str)| match resource {
            Resource::Topic => away.contains(name),
            _ => moved.iter().any(|one| one.names(resource).contains(name)),
        };
        rest.accesses.retain(|one| !gone.contains(&one.application));
        let owning = owners(&rest);
        rest.accesses.retain(|one| !has_moved(one.subject()));
        // A wave of their own would move nothing.
        let emptied = &owning - &owners(&rest);
        rest.accesses.retain(|one| !emptied.contains(&one.application));
        let topics = topics - away;
        let mut order = Self::new(&rest, &topics, clients);
        if order.waves.is_empty() && !moved.is_empty() {
            // A last wave is still needed to move the route, and the applications that no gateway has seen.
            order.waves.push(Wave { topics, ..Wave::default() });
        }
        if let Some(last) = order.waves.last_mut() {
            last.applications
                .extend(emptied.into_iter().map(|name| Application { name, readers: BTreeSet::new() }));
            last.applications.sort_by(|one, other| one.name.cmp(&other.name));
        }
        order.preceded_by(moved, observation)
    }

    /// Lists the waves of a migration whose last wave has moved.
    pub(crate) fn completed(
        ahead: &[MovedSet],
        observation: &Observation,
        topics: &BTreeSet<String>,
    ) -> Self {
        let earlier = applications_of(ahead);
        let own =
            Vec::from_iter(observation.accesses.iter().filter(|one| !earlier.contains(&one.application)));
        let groups =
            own.iter().filter(|one| one.operation == Operation::Group).map(|one| one.name.clone()).collect();
        let rest = Wave::moved(
            &own.iter().map(|one| one.application.clone()).collect(),
            topics - &topics_of(ahead),
            groups,
        );
        Self { observed_ms: millis(observation.time), waves: vec![rest] }.preceded_by(ahead, observation)
    }

    fn preceded_by(mut self, moved: &[MovedSet], observation: &Observation) -> Self {
        let earlier =
            moved.iter().map(|one| Wave::moved(&one.applications, one.topics.clone(), one.groups.clone()));
        self.waves.splice(..0, earlier);
        let mut readers = readers(&observation.accesses);
        for one in self.waves.iter_mut().flat_map(|wave| &mut wave.applications) {
            one.readers = readers.remove(one.name.as_str()).unwrap_or_default();
        }
        self
    }

    /// Puts each application into the earliest possible wave. `topics` may have some that nobody has used.
    fn new(observation: &Observation, topics: &BTreeSet<String>, clients: &BTreeSet<Client>) -> Self {
        let accesses = &observation.accesses;
        let mut waves = Vec::<Wave>::new();
        let places = graph(accesses.iter()).places();
        let mut ties = ties::by_application(accesses, &places, clients);
        let mut unwritten = topics.clone();
        for (node, place) in &places {
            // A topic that is alone in its component has no known writer.
            if let (Node::Topic(name), true) = (node, place.is_alone) {
                unwritten.insert((*name).to_owned());
                continue;
            }
            waves.resize_with(waves.len().max(place.depth + 1), Wave::default);
            let Some(wave) = waves.get_mut(place.depth) else { continue };
            match *node {
                Node::Application(name) => {
                    wave.applications.push(Application { name: name.to_owned(), readers: BTreeSet::new() });
                    wave.ties.extend(ties.remove(name).unwrap_or_default());
                }
                Node::Topic(name) => {
                    unwritten.remove(name);
                    wave.topics.insert(name.to_owned());
                }
                Node::Group(name) => _ = wave.groups.insert(name.to_owned()),
                Node::TransactionalId(_) => {}
            }
        }
        if let Some(last) = waves.last_mut() {
            last.topics.append(&mut unwritten);
        }
        Self { observed_ms: millis(observation.time), waves }
    }
}

/// Returns the applications that have a topic, a group or a transactional id to take along.
fn owners(observation: &Observation) -> BTreeSet<String> {
    let own = observation.accesses.iter().filter(|one| one.operation != Operation::Read);
    own.map(|one| one.application.clone()).collect()
}

fn millis(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}

fn readers(accesses: &BTreeSet<Access>) -> BTreeMap<&str, BTreeSet<String>> {
    let with = |operation| accesses.iter().filter(move |access| access.operation == operation);
    let mut of_topics = BTreeMap::<_, Vec<_>>::new();
    let mut of_writers = BTreeMap::<_, BTreeSet<_>>::new();
    with(Operation::Read).for_each(|read| of_topics.entry(&read.name).or_default().push(&read.application));
    for Access { application, name, .. } in with(Operation::Write) {
        let others = of_topics.get(name).into_iter().flatten().filter(|reader| **reader != application);
        of_writers.entry(application.as_str()).or_default().extend(others.copied());
    }
    of_writers.into_iter().map(|(writer, readers)| (writer, readers.into_iter().cloned().collect())).collect()
}

impl ClusterLink {
    /// Orders the applications of all gateways, without the topics of Kafka and of Verbatim.
    pub fn waves(&self) -> Waves {
        let mut observation = self.observation().without_resets();
        observation.accesses.retain(|access| !access.is_of_topic() || !access.name.starts_with("__"));
        let clients = self.reports().unwrap_or_default().into_values().flat_map(|report| report.clients);
        let placement = self.route().and_then(|route| self.placement(&route)).unwrap_or_default();
        let away = placement.names_away(Resource::Topic);
        Waves::after(placement.away(), &away, &observation, &BTreeSet::new(), &clients.collect())
    }
}
