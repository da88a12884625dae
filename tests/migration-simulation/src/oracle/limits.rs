//! The violations that Kafka does not let a client prevent, which `docs/limitations.md` states. All need a pause between a
//! command's last check and the response to its request.

use super::Violation;
use crate::applications::{APPLICATION, TOPICS};
use crate::journal::Finding;
use crate::kafka::Side;
use crate::kafka::acls::Operation;
use crate::process::{Action, Exit, Process};
use crate::system::Ms;
use crate::world::World;

/// The time in which a command must report its late write.
const REPORT_WITHIN: Ms = 60_000;

/// The request that has caused the violation of a run.
#[derive(Clone, Copy)]
pub(crate) struct Culprit {
    pub(crate) process: usize,
    pub(crate) side: Side,
}

impl World {
    /// Counts such a violation instead of failing the run.
    pub(crate) fn excuse_limits(&mut self) {
        let has_late_acl =
            self.processes.iter().any(|one| one.sent_late.iter().any(|kind| kind == "CreateAcls"));
        let is_reported = |found: &Finding| {
            let Some(topic) = TOPICS.iter().find(|topic| found.text.contains(*topic)) else { return false };
            let acl = format!("User:reader from * on topic {topic}");
            self.processes.iter().any(|one| {
                matches!(&one.exit, Some(Exit::Failure(text)) if text.contains("has restored") && text.contains(&acl))
            })
        };
        if self
            .journal
            .finding
            .take_if(|found| {
                found.violation == Violation::RestoredAcl && (has_late_acl || is_reported(found))
            })
            .is_some()
        {
            return self.journal.count("limits of Kafka: a copied ACL that was revoked".to_owned());
        }
        self.await_late_abort();
        if self.journal.finding.as_ref().is_some_and(|found| self.is_repaired_denial(found)) {
            self.journal.finding = None;
            return self.journal.count("limits of Kafka: a copied ACL that was deleted late".to_owned());
        }
        let Some(Culprit { process, side }) = self.culprit else { return };
        let Some(finding) = self.journal.finding.take() else { return };
        let was_held = |kind: &str| self.processes[process].sent_late.iter().any(|late| late == kind);
        let limit = match finding.violation {
            Violation::Deletion if was_held("DeleteTopics") && !self.scenario.setups[side].has_topic_ids => {
                Some("a deletion by name")
            }
            Violation::StaleRecord if was_held("Produce") || was_held("Link") => {
                self.reports_late_write(process).then_some("a reported late write")
            }
            // The next copy has other producer ids, which do not fence those of an aborted one.
            Violation::StaleMarker
                if was_held("WriteTxnMarkers")
                    && self.processes.iter().any(|one| one.command.action == Action::Abort) =>
            {
                Some("a marker of an aborted copy")
            }
            _ => None,
        };
        self.journal.finding = limit.is_none().then_some(finding);
        limit.into_iter().for_each(|limit| self.journal.count(format!("limits of Kafka: {limit}")));
    }

    /// Lets a woken abort end, because a client can miss its permission before the abort has restored it.
    fn await_late_abort(&mut self) {
        let is_late =
            |one: &Process| one.is_running() && one.sent_late.iter().any(|kind| kind == "DeleteAcls");
        let Some(id) = self.processes.iter().position(is_late) else { return };
        let Some(first) = self.journal.finding.take_if(|found| found.violation == Violation::ClientError)
        else {
            return;
        };
        while !self.run_until(REPORT_WITHIN, |world| world.processes[id].exit.is_some())
            && self.journal.finding.take().is_some()
        {}
        self.journal.finding = Some(first);
    }

    /// Returns true if a client has lacked a permission that a suspended abort has deleted, restored and reported.
    fn is_repaired_denial(&self, found: &Finding) -> bool {
        let Some(topic) = TOPICS.iter().find(|topic| found.text.contains(*topic)) else { return false };
        let acl = format!("Allow Write for {APPLICATION} from * on topic {topic}");
        found.violation == Violation::ClientError
            && found.text.contains("TOPIC_AUTHORIZATION_FAILED")
            && self.processes.iter().any(|one| {
                one.sent_late.iter().any(|kind| kind == "DeleteAcls")
                    && matches!(&one.exit, Some(Exit::Failure(text)) if text.contains("has restored") && text.contains(&acl))
                    && self.clusters[one.command.source.other()].allows(APPLICATION, Operation::Write, topic)
            })
    }

    fn reports_late_write(&mut self, id: usize) -> bool {
        self.failures = 0;
        self.processes.iter_mut().enumerate().for_each(|(other, process)| process.is_paused = other != id);
        // Its other partitions may follow.
        while !self.run_until(REPORT_WITHIN, |world| world.processes[id].exit.is_some())
            && self.journal.finding.take().is_some()
        {}
        matches!(&self.processes[id].exit, Some(Exit::Failure(text)) if text.contains("a second time"))
    }
}
