//! The module `MODULE_NAME`: all checks for normal and exact topics, followed by one of its own.

use verbatim_kit::{
    Batch, Callbacks, Description, EpochEntry, ExactMirroring, Policy, Position, ProducePath, Reason, Refusal,
    Request, description, numbered, refuse, setting,
};

/// The default limit of records per batch.
const RECORDS_MAX: i32 = 100;

/// The topic setting that overrides the limit.
const RECORDS_MAX_KEY: &str = "MODULE_NAME.records.max";

/// The module's policy, which limits the number of records per batch.
pub struct Rules;

verbatim_kit::module!(Rules);

impl ProducePath for Rules {
    fn produce(
        &self,
        policy: &Policy,
        position: &Position,
        request: &Request,
        entries: &[EpochEntry],
        batches: &[Batch],
        log: &mut dyn Callbacks,
    ) -> Result<(), Refusal> {
        // The standard checks come first, so that a damaged batch keeps its retriable error.
        ExactMirroring.produce(policy, position, request, entries, batches, log)?;
        let max = setting(log, RECORDS_MAX_KEY, RECORDS_MAX)?;
        for (index, batch) in numbered(batches) {
            let count = batch.header.record_count;
            if count > max {
                let expectation = format!("a batch holds {max} records at most");
                let refusal = refuse(Reason::Other(87), expectation, "recordCount", count);
                return Err(refusal.of_batch(index).expecting(i64::from(max)));
            }
        }
        Ok(())
    }

    fn describe(&self) -> Description {
        description!()
    }
}

#[cfg(test)]
mod tests {
    use verbatim_kit::batch::{BatchBuilder, NewRecord};
    use verbatim_kit::testing::{Call, Settled};

    use super::*;

    fn call(records: i32) -> Call {
        let batch = (0..records).fold(BatchBuilder::new(0), |batch, offset| batch.record(NewRecord::new(offset, 0)));
        Call::normal().batch(&batch.build().unwrap())
    }

    #[test]
    fn a_small_batch_is_accepted() {
        let judged = call(RECORDS_MAX).judge(&Rules);
        assert_eq!(judged.verdict, Ok(()));
        assert!(matches!(judged.settled[..], [Settled::Appended(0, placement)] if placement.base_offset == 0));
    }

    #[test]
    fn a_batch_with_too_many_records_is_refused() {
        let refusal = call(RECORDS_MAX + 1).judge(&Rules).verdict.unwrap_err();
        assert_eq!((refusal.reason, refusal.batch), (Reason::Other(87), Some(0)));
        assert_eq!(refusal.text, "a batch holds 100 records at most, recordCount=`101`");
    }

    #[test]
    fn a_topic_can_set_the_limit() {
        assert!(call(2).config(RECORDS_MAX_KEY, "1").judge(&Rules).verdict.is_err());
        assert!(call(200).config(RECORDS_MAX_KEY, "200").judge(&Rules).verdict.is_ok());
    }
}
