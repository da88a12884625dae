//! Decides from the reports of a running mirror whether producers still write to the source.

use std::time::Duration;

use verbatim_protocol::promotion::{Obstacle, SourceActivity};

use super::request::{ALLOW_MISSING, Refusal};

/// The time that the last records of a stopped producer may need to be reported.
const GRACE: Duration = Duration::from_secs(1);
/// A running mirror reports every second.
const SILENT_MAX: Duration = Duration::from_secs(3);

/// The time for which a running mirror may leave out a partition.
const UNCONFIRMED_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Growth {
    Quiet,
    Grows,
    /// The source has changed recently, but not since the command began to watch.
    Undecided,
    /// A mirror runs, but does not report the end of each partition.
    PartlyObserved,
    /// No mirror reports the end of the source.
    Unobserved,
}

/// Judges a source that the command has watched for some time. It must not change for the time `quiet`.
pub(super) fn judge(activity: Option<SourceActivity>, watched: Duration, quiet: Duration) -> Growth {
    match activity {
        Some(activity) if activity.quiet < quiet && watched.saturating_sub(activity.quiet) > GRACE => {
            Growth::Grows
        }
        Some(activity)
            if activity.unconfirmed.max(activity.silent) <= SILENT_MAX && activity.quiet >= quiet =>
        {
            Growth::Quiet
        }
        // A mirror that has just ended becomes silent first.
        Some(activity)
            if activity.unconfirmed > UNCONFIRMED_MAX
                && activity.silent <= SILENT_MAX
                && watched > SILENT_MAX =>
        {
            Growth::PartlyObserved
        }
        Some(activity) if activity.silent <= SILENT_MAX => Growth::Undecided,
        _ => Growth::Unobserved,
    }
}

pub(super) fn refusal(topic: &str) -> Refusal {
    let text = format!(
        "the topic cannot be promoted while its source still grows: stop the producers there, or discard their further records \
         with {ALLOW_MISSING}, topic=`{topic}`"
    );
    Refusal { text, tokens: vec!["source-grows"], may_pass: true }
}

pub(super) fn partly_observed(topic: &str) -> Refusal {
    let text = format!(
        "the topic cannot be promoted while the running mirror does not copy all its partitions: see the mirror's output, or accept \
         missing records with {ALLOW_MISSING}, topic=`{topic}`"
    );
    Refusal { text, tokens: vec![Obstacle::SourceUnknown.name()], may_pass: true }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_grows_only_if_it_changes_while_it_is_watched() {
        for (quiet, silent, watched, expected) in [
            (9_000, 500, 0, Growth::Quiet),
            (100, 100, 0, Growth::Undecided),
            (2_500, 100, 3_000, Growth::Undecided),
            (5_000, 100, 5_500, Growth::Quiet),
            (200, 100, 1_500, Growth::Grows),
            (4_000, 4_000, 3_000, Growth::Unobserved),
            (60_000, 60_000, 0, Growth::Unobserved),
        ] {
            let [quiet, silent, watched] = [quiet, silent, watched].map(Duration::from_millis);
            assert_eq!(
                judge(Some(SourceActivity::new(quiet, silent, silent)), watched, Duration::from_secs(5)),
                expected,
                "{quiet:?}"
            );
        }
        let seconds = Duration::from_secs;
        let partly = |watched| {
            judge(
                Some(SourceActivity::new(seconds(60), seconds(1), seconds(30))),
                seconds(watched),
                seconds(5),
            )
        };
        assert_eq!([partly(0), partly(4)], [Growth::Undecided, Growth::PartlyObserved]);
        assert_eq!(judge(None, Duration::ZERO, Duration::from_secs(5)), Growth::Unobserved);
    }
}
