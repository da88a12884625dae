//! All that applications may notice of a fault. Each entry follows from a client's default time limit that the fault can exceed,
//! or from a defect that the client also has without a gateway.
//!
//! There is none for a fault of the command, a killed gateway or a paused broker, and none for a producer.

use verbatim_tests::migration::live::{Application, Family};

/// A difference between an application's reports and the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Anomaly {
    /// It has reported a record again.
    Repeated,
    /// It has read a record after a later one.
    Reordered,
    /// It has skipped a record, or has written one that was never acknowledged.
    Unreported,
}

pub(super) struct Permit {
    faults: &'static [&'static str],
    families: &'static [Family],
    roles: &'static [&'static str],
    /// An error must contain one of these texts. If there are none, the client reports no error.
    pub(super) errors: &'static [&'static str],
    /// Is excused for the application that has such an error, in the same window.
    pub(super) excuses: Option<Anomaly>,
    pub(super) reason: &'static str,
}

/// The kill of a cluster's only broker. Unlike that of one in three, it lasts until the broker has started again.
pub(in crate::live) const KILL_CLUSTER: &str = "kill-cluster";

const READERS: &[&str] = &["eager", "cooperative", "static", "consumer", "static-consumer"];
/// The reports of lost partitions, and franz-go's further one of their cause.
const LOST: &[&str] = &[" error lost ", " error \"lost map[", "unable to join group session"];

/// The same, and the failures of a transaction whose member has lost its partitions. That of franz-go names no further cause.
const LOST_IN_TRANSACTION: &[&str] = &[
    " error lost ",
    " error \"lost map[",
    "unable to join group session",
    "CommitFailedException",
    "code=UNKNOWN_MEMBER_ID",
    "a rebalance has reset the positions",
    "\"the transaction was not committed\"",
];
/// The clients that give up their partitions by their own clock. A restarted coordinator begins new sessions.
const IMPATIENT: &[Family] = &[Family::Librdkafka, Family::FranzGo];

const PERMITS: [Permit; 7] = [
    Permit {
        faults: &["pause-gateway"],
        families: &Family::ALL,
        roles: READERS,
        errors: LOST,
        excuses: Some(Anomaly::Repeated),
        reason: "the pause and a hold outlast a session of 45 s, and the group continues at its last commit",
    },
    Permit {
        faults: &["pause-gateway"],
        families: &Family::ALL,
        roles: &["copy"],
        errors: LOST_IN_TRANSACTION,
        excuses: None,
        reason: "the pause and a hold outlast a session of 45 s, but offsets are committed with the copies",
    },
    Permit {
        faults: &["pause-gateway"],
        families: &[Family::Java],
        roles: &["stream"],
        errors: &[],
        excuses: Some(Anomaly::Repeated),
        reason: "Kafka Streams silently repeats an aborted transaction, whose records were already reported",
    },
    Permit {
        faults: &[KILL_CLUSTER],
        families: IMPATIENT,
        roles: READERS,
        errors: LOST,
        excuses: Some(Anomaly::Repeated),
        reason: "no coordinator answers for a session of 45 s, and the group continues at its last commit",
    },
    Permit {
        faults: &[KILL_CLUSTER],
        families: IMPATIENT,
        roles: &["copy"],
        errors: LOST_IN_TRANSACTION,
        excuses: None,
        reason: "no coordinator answers for a session of 45 s, but offsets are committed with the copies",
    },
    Permit {
        faults: &["pause-gateway", KILL_CLUSTER],
        families: &[Family::FranzGo],
        roles: &["copy"],
        errors: &["i/o timeout", "EOF", "connection reset by peer", "broker closed the connection"],
        excuses: Some(Anomaly::Unreported),
        reason: "franz-go retries for only 30 s, and then does not know whether its commit has succeeded",
    },
    Permit {
        faults: &["kill-source", "kill-target"],
        families: &[Family::Librdkafka],
        roles: &["copy"],
        errors: &[" error TimeoutError()"],
        excuses: None,
        reason: "send_offsets_to_transaction hangs if the group's coordinator leaves the cluster (librdkafka's issue 5511)",
    },
];

impl Permit {
    /// Returns the entries for an application in the window of this fault.
    pub(super) fn all(fault: Option<&str>, application: &Application) -> impl Iterator<Item = &'static Self> {
        PERMITS.iter().filter(move |permit| {
            fault.is_some_and(|fault| permit.faults.contains(&fault))
                && permit.families.contains(&application.family)
                && permit.roles.contains(&application.role)
        })
    }

    pub(super) fn lists(&self, error: &str) -> bool {
        self.errors.iter().any(|text| error.contains(text))
    }
}
