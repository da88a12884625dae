//! Times the steps of a hold, so that a failed one tells where its time has gone. Makes no request.

use std::time::Duration;

use tokio::time::Instant;

use super::machine::Action;

/// The name of a step, and the remedy if it takes longest.
type Step = (&'static str, &'static str);

const DRAINING: Step = (
    "draining",
    "repeat the command when no group rebalances, no transaction is slow and no quota delays a producer",
);
const COPYING: Step = ("copying the rest", "cut over while less is written");
const UPDATING: Step = ("copying late changes", "change no topics, configs or ACLs during the cut-over");
const STOPPING: Step = ("stopping the mirror", AT_TARGET);
const SEALING: Step = ("sealing", AT_TARGET);
const DECIDING: Step = ("deciding", "check that all brokers of both clusters answer");
const AT_TARGET: &str = "check that the target's brokers answer, and that no other mirror writes to them";

#[derive(Debug, Default)]
pub(super) struct HoldSteps {
    ended: Vec<(Step, Duration)>,
    running: Option<(Step, Instant)>,
}

impl HoldSteps {
    pub(super) fn begin(&mut self, action: &Action, now: Instant) {
        let next = match action {
            Action::Hold(_) => Some(DRAINING),
            _ if self.running.is_none() => None,
            Action::Wait | Action::CopyRest => Some(COPYING),
            Action::Refresh => Some(UPDATING),
            Action::Stop => Some(STOPPING),
            Action::Seal(_) => Some(SEALING),
            Action::Announce | Action::Promote(_) => Some(DECIDING),
            _ => None,
        };
        let Some((step, begun)) = std::mem::replace(&mut self.running, next.map(|step| (step, now))) else {
            return;
        };
        match self.ended.iter_mut().find(|(known, _)| *known == step) {
            Some((_, time)) => *time += now.saturating_duration_since(begun),
            None => self.ended.push((step, now.saturating_duration_since(begun))),
        }
    }

    /// Lists the steps that have ended. Adds a remedy if they have used up most of the limit.
    pub(super) fn describe(&self, limit: Duration) -> Option<String> {
        let ((_, remedy), _) = self.ended.iter().max_by_key(|(_, time)| *time)?;
        let times = Vec::from_iter(
            self.ended.iter().map(|((name, _), time)| format!("{name} {:.1} s", time.as_secs_f64())),
        );
        let is_late = self.ended.iter().map(|(_, time)| *time).sum::<Duration>() > limit / 10 * 9;
        let remedy = if is_late { format!("; {remedy}, or raise --hold-ms") } else { String::new() };
        Some(format!("the steps of the hold took: {}{remedy}", times.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_step_has_the_remedy() {
        let mut steps = HoldSteps::default();
        let zero = Instant::now();
        let actions = [
            Action::Refresh,
            Action::Hold(Default::default()),
            Action::CopyRest,
            Action::Refresh,
            Action::CopyRest,
            Action::Finish,
        ];
        for (action, second) in actions.iter().zip([0, 20, 21, 23, 26, 28]) {
            steps.begin(action, zero + Duration::from_secs(second));
        }
        let times =
            "the steps of the hold took: draining 1.0 s, copying the rest 4.0 s, copying late changes 3.0 s";
        assert_eq!(steps.describe(Duration::from_secs(25)).as_deref(), Some(times));
        assert_eq!(
            steps.describe(Duration::from_secs(8)),
            Some(format!("{times}; cut over while less is written, or raise --hold-ms"))
        );
    }
}
