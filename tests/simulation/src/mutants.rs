//! The defects that the simulation must find.

use std::sync::OnceLock;

use verbatim_mirror::mutant::Mutant as Safeguard;
use verbatim_sim::Random;

use crate::kafka::Side;
use crate::oracle::Violation;
use crate::runner;
use crate::scenario::{LIVE_FROM, Scenario, Weather};

/// The seeds among which one must find a mutant.
const SEARCHED: u64 = 5_000;

static FLAW: OnceLock<Flaw> = OnceLock::new();

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mutant {
    Command(Safeguard),
    Gateway(Flaw),
}

/// A defect of the simulated gateways.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// They pass on a response after their lease has ended.
    IgnoredLease,
    /// They forward the retry of a batch that the source has stored.
    IgnoredSequences,
    UnmappedProducer,
    ConfusedMembers,
    /// They cannot change the route.
    EndlessHold,
}

impl Flaw {
    pub(crate) fn is_active(self) -> bool {
        FLAW.get() == Some(&self)
    }
}

impl Mutant {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let flaws = [
            Flaw::IgnoredLease,
            Flaw::IgnoredSequences,
            Flaw::UnmappedProducer,
            Flaw::ConfusedMembers,
            Flaw::EndlessHold,
        ];
        Safeguard::ALL.map(Self::Command).into_iter().chain(flaws.map(Self::Gateway))
    }

    pub(crate) fn name(self) -> String {
        match self {
            Self::Command(safeguard) => format!("{safeguard:?}"),
            Self::Gateway(flaw) => format!("{flaw:?}"),
        }
    }

    pub(crate) fn activate(self) {
        match self {
            Self::Command(safeguard) => safeguard.activate(),
            Self::Gateway(flaw) => FLAW.set(flaw).unwrap(),
        }
    }

    /// Searches instead of naming a seed, because every change of the product gives the seeds other runs.
    pub(crate) fn is_found(self) -> bool {
        let seeds =
            runner::given_seeds(if matches!(self, Self::Gateway(_)) { LIVE_FROM } else { 0 }, SEARCHED);
        seeds.filter(|seed| self.suits(&Scenario::new(*seed, &mut Random::new(*seed)))).any(|seed| {
            let finding = runner::run(seed, Some(self)).finding;
            let finding = finding.filter(|found| {
                self.violations().contains(&found.violation) && runner::run(seed, None).finding.is_none()
            });
            finding
                .inspect(|found| println!("VERBATIM_MUTANT={} VERBATIM_SEED={seed}: {found:?}", self.name()))
                .is_some()
        })
    }

    const fn violations(self) -> &'static [Violation] {
        match self {
            Self::Gateway(Flaw::IgnoredLease) => &[Violation::LateWrite],
            Self::Gateway(Flaw::IgnoredSequences) => &[Violation::WrongRecords],
            Self::Gateway(Flaw::UnmappedProducer) => &[Violation::ClientError],
            Self::Gateway(Flaw::ConfusedMembers) => &[Violation::WrongHandover],
            Self::Gateway(Flaw::EndlessHold) => &[Violation::LongHold],
            Self::Command(mutant) => match mutant {
                // The log still has the promotion, so its loss shows when a command acts as if there were none.
                Safeguard::OverwrittenPromotion => &[Violation::ErasedPromotion, Violation::BothWritable],
                Safeguard::StaleConfigs => &[Violation::WrongConfig],
                Safeguard::LiftedFence => &[Violation::BothWritable],
                Safeguard::BlindAbort => &[Violation::Deletion],
                Safeguard::FalseTransaction => &[Violation::FalseReason, Violation::NoOffer],
                Safeguard::LateConfigs => &[Violation::FalseSuccess],
                Safeguard::OutageAsSilence => &[Violation::NotQuiet],
                Safeguard::UnstoredStart => &[Violation::Filler],
                Safeguard::FullRounds => &[Violation::Overrun],
                Safeguard::ForgottenProducer => &[Violation::Reordered],
            },
        }
    }

    fn suits(self, scenario: &Scenario) -> bool {
        match self {
            Self::Command(mutant) => can_show(scenario, mutant),
            Self::Gateway(Flaw::IgnoredLease) => scenario.weather == Weather::Stranding,
            Self::Gateway(Flaw::EndlessHold) => scenario.weather == Weather::Overtaking,
            Self::Gateway(_) => scenario.weather == Weather::Fair,
        }
    }
}

fn can_show(scenario: &Scenario, mutant: Safeguard) -> bool {
    match mutant {
        Safeguard::OverwrittenPromotion | Safeguard::StaleConfigs => scenario.weather == Weather::Overtaking,
        Safeguard::LiftedFence => scenario.weather == Weather::Overtaking && scenario.fences,
        Safeguard::BlindAbort => {
            scenario.weather == Weather::Intrusion && !scenario.setups[Side::New].has_topic_ids
        }
        Safeguard::FalseTransaction => scenario.weather == Weather::Steady,
        Safeguard::LateConfigs | Safeguard::UnstoredStart => scenario.weather == Weather::Fair,
        Safeguard::FullRounds => {
            matches!(scenario.weather, Weather::Failures | Weather::Storm)
                && scenario.has_transactions
                && !scenario.setups[Side::New].allows_markers
        }
        Safeguard::ForgottenProducer => scenario.weather == Weather::Failures && scenario.has_runs,
        Safeguard::OutageAsSilence => scenario.weather == Weather::Failures && scenario.quiet > 1_000,
    }
}
