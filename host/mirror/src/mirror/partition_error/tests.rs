//! Tests of the states and remedies of problems.

use verbatim_client::cluster::ClusterError;
use verbatim_client::exact_producer::{ExactError, TargetState};

use super::*;

#[test]
fn every_state_in_which_something_is_wrong_has_a_remedy() {
    for state in State::ALL {
        let well = matches!(state, State::Aligning | State::Mirroring | State::CaughtUp);
        assert_eq!(remedy_of(state).is_none(), well, "{state:?}");
    }
}

#[test]
fn the_error_of_a_write_determines_the_state_of_the_partition() {
    let message = || "said".to_owned();
    let halted = |error: ExactError| match PartitionError::from(error) {
        PartitionError::Fatal(fatal) => {
            assert!(fatal.reason.contains("said") && !fatal.remedy.is_empty(), "{fatal:?}");
            fatal.state
        }
        other => unreachable!("{other:?}"),
    };
    let table = [
        (ExactError::Diverged { offset: 7, message: message() }, State::Diverged),
        (ExactError::SourceTopicIdMismatch { message: message() }, State::SourceRecreated),
        (ExactError::UnknownPartition { message: message() }, State::TargetNotExact),
        (ExactError::NotExact { message: message() }, State::TargetNotExact),
        (ExactError::PolicyViolation { message: message() }, State::TargetNotExact),
        (ExactError::TooLarge { message: message() }, State::Failed),
        (ExactError::InvalidRecord { message: message() }, State::Failed),
        (ExactError::InvalidWrite { message: message() }, State::Failed),
        (ExactError::Refused { code: 53, message: message() }, State::Failed),
    ];
    for (error, state) in table {
        assert_eq!(halted(error), state);
    }
    let passing = ExactError::Unavailable { attempts: 3, message: message() };
    assert!(matches!(PartitionError::from(passing), PartitionError::Retriable(_)));
    let found = TargetState { end: 1, shown_epoch: 0, last_epoch: 0 };
    for error in [ExactError::Realign { found }, ExactError::Fenced { message: message() }] {
        assert!(matches!(PartitionError::from(error), PartitionError::Realign(_)));
    }
    let may_not = "may not be rewritten, produce.at.offset.rewrite=`refuse`".to_owned();
    let rewriting = PartitionError::from(ExactError::PolicyViolation { message: may_not });
    let remedy = "start again with --target-config produce.at.offset.rewrite=allow";
    assert!(matches!(rewriting, PartitionError::Fatal(fatal) if fatal.remedy.contains(remedy)));
    let too_large = PartitionError::from(ExactError::TooLarge { message: message() });
    assert!(
        matches!(too_large, PartitionError::Fatal(fatal) if fatal.remedy.contains("--exact-batch-bytes-max"))
    );
}

#[test]
fn a_mirror_with_once_gives_up_sooner_if_data_is_withheld() {
    let gives_up = |last: &str| {
        let error =
            ClusterError::Unavailable { what: "Fetch of t-0".to_owned(), attempts: 6, last: last.to_owned() };
        matches!(PartitionError::of_cluster(Side::Source, &error), PartitionError::Retriable(pass) if pass.final_after(2).is_some())
    };
    assert!(gives_up("there is no data from offset 0 on, although remote storage extends to 9"));
    assert!(!gives_up("the connection was closed"));
}
