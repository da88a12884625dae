//! Tests of the states and remedies of problems.

use super::*;
use verbatim_wire::exact_producer::Found;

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
    let halted = |error: ExactError| match Trouble::from(error) {
        Trouble::Halt(halt) => {
            assert!(halt.reason.contains("said") && !halt.remedy.is_empty(), "{halt:?}");
            halt.state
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
    assert!(matches!(Trouble::from(passing), Trouble::Pass(_)));
    let found = Found { end: 1, shown_epoch: 0, last_epoch: 0 };
    for error in [ExactError::Realign { found }, ExactError::Fenced { message: message() }] {
        assert!(matches!(Trouble::from(error), Trouble::Realign(_)));
    }
    let may_not = "may not be rewritten, produce.at.offset.rewrite=`refuse`".to_owned();
    let rewriting = Trouble::from(ExactError::PolicyViolation { message: may_not });
    let remedy = "start again with --target-config produce.at.offset.rewrite=allow";
    assert!(matches!(rewriting, Trouble::Halt(halt) if halt.remedy.contains(remedy)));
    let too_large = Trouble::from(ExactError::TooLarge { message: message() });
    assert!(matches!(too_large, Trouble::Halt(halt) if halt.remedy.contains("--exact-batch-bytes-max")));
}

#[test]
fn a_mirror_with_once_gives_up_sooner_if_data_is_withheld() {
    let gives_up = |last: &str| {
        let error =
            ClusterError::Unavailable { what: "Fetch of t-0".to_owned(), attempts: 6, last: last.to_owned() };
        matches!(Trouble::of_cluster(Side::Source, &error), Trouble::Pass(pass) if pass.final_after(2).is_some())
    };
    assert!(gives_up("there is no data from offset 0 on, although remote storage extends to 9"));
    assert!(!gives_up("the connection was closed"));
}
