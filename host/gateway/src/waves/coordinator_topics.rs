//! Reports the applications that read the coordinators' own topics between waves. They get only those of one cluster.

use verbatim_switch::Pass;

use crate::reports::Problems;

/// The topics, and what their readers miss.
const TOPICS: [(&str, &str); 2] =
    [("__consumer_offsets", "the commits of the groups"), ("__transaction_state", "the transactions")];

pub(crate) fn note_fetch(problems: &Problems, application: &str, Pass { eras, subject, .. }: &Pass) {
    let Some(away) = &eras.away else { return };
    for (topic, missed) in
        TOPICS.into_iter().filter(|(topic, _)| subject.names.iter().any(|(_, name)| name == topic))
    {
        let old = eras.rest.link.address();
        let new = away.address();
        problems.set(
            &format!("{topic} for {application}"),
            Some(format!("the application gets only the topic of {old}, and misses {missed} at {new}")),
            &format!("Let it read that topic directly at both {old} and {new}."),
        );
    }
}
