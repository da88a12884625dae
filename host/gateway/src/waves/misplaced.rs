//! Delays and reports the requests that no single cluster can serve between two waves.
//!
//! These are transactions that would span both clusters, and share consumers of a moved topic. Their connection is closed after a pause.

use std::time::Duration;

use tokio::time::sleep;
use verbatim_monitor::quoted;
use verbatim_net::server::relay::Closed;
use verbatim_switch::{Pass, Resource};

use crate::reports::{Counters, Problems};

const SUBJECT: &str = "application ";
/// The time before a connection is closed. Its client connects again at once, and repeats its requests in their order.
const PAUSE: Duration = Duration::from_secs(1);

/// The reason for which the request of an application must wait.
pub(crate) struct Misplaced {
    application: String,
    problem: String,
    remedy: String,
}

impl Misplaced {
    /// Shows the problem, and returns it after a pause as the reason to close the connection.
    pub(crate) async fn delay(self, counters: &Counters, problems: &Problems) -> Closed {
        counters.misplaced.add(1);
        problems.set(&format!("{SUBJECT}{}", self.application), Some(&self.problem), &self.remedy);
        sleep(PAUSE).await;
        Closed::because(self.problem)
    }
}

/// Ends the problems after a switch, which may have solved them. The others return with their next request.
pub(crate) fn forget(problems: &Problems) {
    problems.end_all(SUBJECT);
}

/// Returns the problem if a transaction would span both clusters.
pub(crate) fn transaction(Pass { eras, subject, .. }: &Pass) -> Option<Misplaced> {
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
    let problem = format!("the transactions of {id} at {ours} wait, because {theirs} has {names}");
    Some(Misplaced { application: application.to_string(), problem, remedy })
}

pub(crate) fn share_consumer(application: &str) -> Misplaced {
    Misplaced {
        application: application.to_owned(),
        problem: "a share consumer waits for a topic that has moved, because its group cannot follow"
            .to_owned(),
        remedy: "Return its topics with --back --wave topic:NAME, and move them with the last wave."
            .to_owned(),
    }
}
