//! Orders applications by who reads from whom. Makes no request.
//!
//! A topic moves with all its writers, and none of its readers may stay behind. The users of a group or a transactional id move together.
//! So the graph has an edge from each application or resource to all that must not move before it.

mod components;
#[cfg(test)]
mod tests;
mod ties;

use std::collections::{BTreeMap, BTreeSet};

use self::components::Graph;
use crate::accesses::{Access, Observation, Operation};
use crate::report::Client;
use crate::site::Site;

#[derive(Debug, Default)]
pub struct Waves {
    /// The time for which the gateways have watched the applications.
    pub observed_ms: u64,
    /// Readers come before their writers.
    pub waves: Vec<Wave>,
}

#[derive(Debug, Default)]
pub struct Wave {
    pub applications: Vec<Application>,
    /// Those that its applications write. The last wave also has the topics without a known writer.
    pub topics: BTreeSet<String>,
    pub groups: BTreeSet<String>,
    /// The reasons why some of its programs cannot move one by one.
    pub ties: Vec<String>,
}

#[derive(Debug)]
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
    let resource = match access.operation {
        Operation::Read | Operation::Write => Node::Topic,
        Operation::Group => Node::Group,
        Operation::Transaction => Node::TransactionalId,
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

impl Waves {
    /// Puts each application into the earliest possible wave. `topics` may have some that nobody has used.
    pub(crate) fn new(
        observation: &Observation,
        topics: &BTreeSet<String>,
        clients: &BTreeSet<Client>,
    ) -> Self {
        let (accesses, mut waves) = (&observation.accesses, Vec::<Wave>::new());
        let (places, mut readers) = (graph(accesses.iter()).places(), readers(accesses));
        let mut ties = ties::by_application(accesses, &places, clients);
        let mut unwritten = topics.clone();
        for (node, place) in &places {
            // Only a topic without a writer is no application's.
            if let (Node::Topic(name), true) = (node, place.is_alone) {
                unwritten.insert((*name).to_owned());
                continue;
            }
            waves.resize_with(waves.len().max(place.depth + 1), Wave::default);
            let Some(wave) = waves.get_mut(place.depth) else { continue };
            match *node {
                Node::Application(name) => {
                    let readers = readers.remove(name).unwrap_or_default();
                    wave.applications.push(Application { name: name.to_owned(), readers });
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
        Self { observed_ms: observation.time.as_millis().try_into().unwrap_or(u64::MAX), waves }
    }
}

fn readers(accesses: &BTreeSet<Access>) -> BTreeMap<&str, BTreeSet<String>> {
    let with = |operation| accesses.iter().filter(move |access| access.operation == operation);
    let (mut of_topics, mut of_writers) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, BTreeSet<_>>::new());
    with(Operation::Read).for_each(|read| of_topics.entry(&read.name).or_default().push(&read.application));
    for Access { application, name, .. } in with(Operation::Write) {
        let others = of_topics.get(name).into_iter().flatten().filter(|reader| **reader != application);
        of_writers.entry(application.as_str()).or_default().extend(others.copied());
    }
    of_writers.into_iter().map(|(writer, readers)| (writer, readers.into_iter().cloned().collect())).collect()
}

impl Site {
    /// Orders the applications of all gateways, without the topics of Kafka and of Verbatim.
    pub fn waves(&self) -> Waves {
        let mut observation = self.observation();
        observation.accesses.retain(|access| !access.is_of_topic() || !access.name.starts_with("__"));
        let clients = self.reports().unwrap_or_default().into_values().flat_map(|report| report.clients);
        Waves::new(&observation, &BTreeSet::new(), &clients.collect())
    }
}
