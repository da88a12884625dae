//! Delays and reports the requests that no single cluster can serve between two waves.

use std::time::Duration;

use tokio::time::sleep;
use verbatim_monitor::quoted;
use verbatim_net::server::relay::Closed;
use verbatim_switch::{Pass, Resource};

use crate::shared::Shared;

const SUBJECT: &str = "application ";
/// The time before a connection is closed. Its client connects again at once, and repeats its requests in their order.
const PAUSE: Duration = Duration::from_secs(1);

/// Ends the problems after a switch, which may have solved them. The others return with their next request.
pub(crate) fn forget(shared: &Shared) {
    shared.problems.end_all(SUBJECT);
}

/// Returns the problem if a transaction would span both clusters.
pub(crate) fn transaction(shared: &Shared, Pass { eras, subject, .. }: &Pass) -> Option<String> {
    let (away, [(Resource::TransactionalId, id), others @ ..]) = (eras.away.as_ref()?, &*subject.names)
    else {
        return None;
    };
    let is_away = eras.is_away(eras.of(Resource::TransactionalId, id));
    let foreign = others.iter().filter(|(resource, name)| eras.is_away(eras.of(*resource, name)) != is_away);
    let names = foreign
        .map(|(resource, name)| format!("{}:{name}", resource.word()))
        .reduce(|all, one| all + "," + &one)?;
    let old = eras.rest.link.address();
    let new = away.address();
    let application = &subject.application;
    let (ours, theirs, option) = if is_away { (&new, &old, "") } else { (&old, &new, " --back") };
    let mut remedy = format!(
        "Run `verbatim migrate --direct --live --source {old} --target {new}{}{option} --wave {}`, with your other options of the migration.",
        String::from_iter(
            eras.patterns().map(|(option, pattern)| format!(" --{option} {}", quoted(pattern)))
        ),
        quoted(&names)
    );
    if !is_away {
        remedy += &format!(
            " Or move the transactions instead, with --wave {} and without --back.",
            quoted(&format!("application:{application}"))
        );
    }
    Some(report(
        shared,
        application,
        format!("the transactions of {id} at {ours} wait, because {theirs} has {names}"),
        &remedy,
    ))
}

pub(crate) fn share_consumer(shared: &Shared, application: &str) -> String {
    let problem =
        "a share consumer waits for a topic that has moved, because its group cannot follow".to_owned();
    report(
        shared,
        application,
        problem,
        "Return its topics with --back --wave topic:NAME, and move them with the last wave.",
    )
}

pub(crate) async fn delay(problem: String) -> Result<(), Closed> {
    sleep(PAUSE).await;
    Err(Closed::because(problem))
}

fn report(shared: &Shared, application: &str, problem: String, remedy: &str) -> String {
    shared.counters.misplaced.add(1);
    shared.problems.set(&format!("{SUBJECT}{application}"), Some(&problem), remedy);
    problem
}
