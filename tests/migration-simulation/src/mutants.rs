//! The defects that the simulation must find.

use std::io::Write as _;

use verbatim_fakes::Random;
use verbatim_mirror::mutant::Mutant as Safeguard;
use verbatim_switch::mutant::Mutant as OfGateway;

use crate::kafka::Side;
use crate::oracle::Violation;
use crate::scenario::{CHAINS_FROM, LIVE_FROM, Scenario, WAVES_FROM, Weather};
use crate::{LIVE_SEEDS, runner};

/// The seeds among which one must find a mutant.
const SEARCHED: u64 = 5_000;
/// The name of each mutant, with a seed that has found it.
const HINTS: &str = include_str!("../mutants.txt");

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mutant {
    Command(Safeguard),
    Gateway(OfGateway),
}

impl Mutant {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        Safeguard::ALL.map(Self::Command).into_iter().chain(OfGateway::ALL.map(Self::Gateway))
    }

    pub(crate) fn name(self) -> String {
        match self {
            Self::Command(safeguard) => format!("{safeguard:?}"),
            Self::Gateway(safeguard) => format!("{safeguard:?}"),
        }
    }

    pub(crate) fn activate(self) {
        match self {
            Self::Command(safeguard) => safeguard.activate(),
            Self::Gateway(safeguard) => safeguard.activate(),
        }
    }

    /// Tries the seed of [`HINTS`], and then searches, because a change of the product can give the seeds other runs.
    pub(crate) fn is_found(self) -> bool {
        let seeds = match self {
            Self::Command(
                Safeguard::AnsweredChain
                | Safeguard::KeptMinInsync
                | Safeguard::UnfencedChain
                | Safeguard::UncountedReplicas,
            ) => runner::given_seeds(CHAINS_FROM, SEARCHED),
            Self::Command(_) => runner::given_seeds(0, SEARCHED),
            // A usual run of the tests must notice the loss of these safeguards.
            Self::Gateway(OfGateway::AlwaysDrained | OfGateway::SealedFallBack) => {
                runner::given_seeds(LIVE_FROM, LIVE_SEEDS)
            }
            Self::Gateway(
                OfGateway::UnheldStranger | OfGateway::IgnoredOwner | OfGateway::ForgottenYoungProducer,
            ) => runner::given_seeds(WAVES_FROM, SEARCHED),
            Self::Gateway(_) => runner::given_seeds(LIVE_FROM, SEARCHED),
        };
        let name = self.name();
        let hint = HINTS.lines().find_map(|line| line.strip_prefix(&name)?.trim().parse().ok());
        let mut tried = hint.filter(|seed| seeds.contains(seed)).into_iter().chain(seeds);
        let Some(seed) = tried.find(|seed| self.shows_in(*seed)) else { return false };
        if hint != Some(seed) {
            // The output of the print macros is hidden if the test passes.
            _ = writeln!(
                std::io::stderr(),
                "to save the search, write `{name} {seed}` in tests/migration-simulation/mutants.txt"
            );
        }
        true
    }

    fn shows_in(self, seed: u64) -> bool {
        self.suits(&Scenario::new(seed, &mut Random::new(seed)))
            && runner::run(seed, Some(self))
                .finding
                .is_some_and(|found| self.violations().contains(&found.violation))
            && runner::run(seed, None).finding.is_none()
    }

    const fn violations(self) -> &'static [Violation] {
        match self {
            Self::Gateway(mutant) => match mutant {
                OfGateway::AlwaysDrained | OfGateway::IgnoredLease | OfGateway::IgnoredOwner => {
                    &[Violation::LateWrite]
                }
                OfGateway::UnheldStranger => {
                    &[Violation::LateWrite, Violation::NotQuiet, Violation::Misplaced]
                }
                OfGateway::SealedFallBack => &[Violation::StaleSeal],
                OfGateway::EndlessHold => &[Violation::LongHold],
                OfGateway::IgnoredSequences
                | OfGateway::ForgottenYoungProducer
                | OfGateway::DroppedWrites => &[Violation::WrongRecords],
                OfGateway::OvertakingBatch | OfGateway::UnmappedProducer => &[Violation::ClientError],
                OfGateway::ConfusedMembers => &[Violation::WrongHandover],
            },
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
                Safeguard::ForgottenProducer | Safeguard::KeptMinInsync => &[Violation::Reordered],
                Safeguard::AnsweredChain => &[Violation::Overrun],
                Safeguard::UnfencedChain => &[Violation::StaleMarker],
                Safeguard::UncountedReplicas => &[Violation::Unreplicated],
            },
        }
    }

    fn suits(self, scenario: &Scenario) -> bool {
        match self {
            Self::Command(mutant) => can_show(scenario, mutant),
            Self::Gateway(OfGateway::IgnoredLease) => {
                scenario.weather == Weather::Stranding && !scenario.fences
            }
            Self::Gateway(OfGateway::EndlessHold | OfGateway::SealedFallBack) => {
                scenario.weather == Weather::Desertion
            }
            Self::Gateway(OfGateway::UnheldStranger | OfGateway::IgnoredOwner) => {
                scenario.weather == Weather::Fair && !scenario.fences
            }
            Self::Gateway(
                OfGateway::AlwaysDrained | OfGateway::OvertakingBatch | OfGateway::ForgottenYoungProducer,
            ) => scenario.weather == Weather::Lagging,
            Self::Gateway(_) => true,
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
        Safeguard::AnsweredChain | Safeguard::KeptMinInsync | Safeguard::UncountedReplicas => {
            scenario.weather == Weather::Failures
        }
        Safeguard::UnfencedChain => scenario.weather == Weather::LateChain,
        Safeguard::OutageAsSilence => scenario.weather == Weather::Failures && scenario.quiet > 1_000,
    }
}
