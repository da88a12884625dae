//! The suite *contract* warns of a module that applies a rule about content to markers and damaged batches.

use verbatim_engine::contract::{
    Batch, Callbacks, Description, EpochEntry, Membership, Policy, Position, ProducePath, Reason, Refusal,
    Replica, Request,
};
use verbatim_harness::{Shipped, Subject};
use verbatim_policy::ExactMirroring;

/// Refuses batches whose records do not contain a brace, before the standard rules.
#[derive(Clone)]
struct ContentFirst {
    /// Whether it leaves markers and damaged batches to the standard rules.
    is_careful: bool,
}

impl ProducePath for ContentFirst {
    fn produce(
        &self,
        policy: &Policy,
        position: &Position,
        request: &Request,
        entries: &[EpochEntry],
        batches: &[Batch],
        log: &mut dyn Callbacks,
    ) -> Result<(), Refusal> {
        for (index, batch) in (0..).zip(batches) {
            let is_skipped = self.is_careful && (!batch.crc_ok || batch.header.attributes.is_control());
            if !is_skipped && log.records(index, 1 << 20).is_ok_and(|records| !records.contains(&b'{')) {
                return Err(Refusal::new(Reason::Other(87), "a value must be JSON").of_batch(index));
            }
        }
        ExactMirroring.produce(policy, position, request, entries, batches, log)
    }

    fn describe(&self) -> Description {
        ExactMirroring.describe()
    }
}

impl Membership for ContentFirst {
    fn may_join(&self, replica: &Replica, replica_end: i64, position: &Position) -> Result<(), String> {
        ExactMirroring.may_join(replica, replica_end, position)
    }
}

#[test]
fn judging_markers_and_damaged_batches_as_content_is_a_warning() {
    let report = Shipped::Contract.run(&Subject::native(ContentFirst { is_careful: false }));
    assert!(report.is_success(), "{report}");
    let found: Vec<&str> =
        report.notes.iter().filter_map(|note| note.split_once("misjudges ")?.1.split(':').next()).collect();
    let damaged = "a batch that was damaged on its way";
    assert_eq!(found, [damaged, "the commit marker of a copied transaction", damaged], "{report}");
    let report = Shipped::Contract.run(&Subject::native(ContentFirst { is_careful: true }));
    assert!(report.is_success() && !report.to_string().contains("misjudges"), "{report}");
}
