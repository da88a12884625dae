//! The choices of a seed that hold for its whole run.

use verbatim_fakes::Random;

use crate::distance::Distance;
use crate::kafka::{Both, Setup, Side};
use crate::system::Ms;
use crate::traps::Trap;

/// The first seed with [`Weather::Restricted`].
pub(crate) const RESTRICTED_FROM: u64 = 1_000_000;
/// The first seed with gateways.
pub(crate) const LIVE_FROM: u64 = 2_000_000;
/// The first seed with gateways and a mirror of its own.
pub(crate) const MIRRORED_FROM: u64 = 3_000_000;
/// The first seed that migrates in waves.
pub(crate) const WAVES_FROM: u64 = 4_000_000;
/// The first seed with [`Weather::Trap`].
pub(crate) const TRAPS_FROM: u64 = 5_000_000;
/// The first seed with [`Weather::Distant`].
pub(crate) const DISTANT_FROM: u64 = 6_000_000;
/// The first seed with [`Weather::StartingMirror`].
pub(crate) const STARTING_MIRROR_FROM: u64 = 7_000_000;
/// The first seed with chains.
pub(crate) const CHAINS_FROM: u64 = 8_000_000;

#[derive(Debug)]
pub(crate) struct Scenario {
    pub(crate) weather: Weather,
    pub(crate) is_live: bool,
    pub(crate) has_mirror: bool,
    pub(crate) has_waves: bool,
    pub(crate) setups: Both<Setup>,
    pub(crate) fences: bool,
    pub(crate) copies_acls: bool,
    pub(crate) quiet: Ms,
    pub(crate) has_transactions: bool,
    pub(crate) has_chains: bool,
    /// True if the source gets new topics and partitions.
    pub(crate) grows: bool,
    pub(crate) returns: bool,
    /// True if batches come in runs, and are too large to be merged.
    pub(crate) has_runs: bool,
}

/// The faults of a seed. A few kinds at a time reach later phases than all at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Weather {
    /// None, and a producer that never pauses.
    Steady,
    /// Only changes at the source.
    Fair,
    /// Commands are paused, killed and stopped, and run at the same time.
    Signals,
    /// A command is suspended just before a change, until others have finished.
    Overtaking,
    /// The network and the clusters fail.
    Failures,
    /// Signals and failures together.
    Storm,
    /// Another client writes to a copy or replaces it.
    Intrusion,
    /// No faults, but a target with restrictions, and unusual topics and groups.
    Restricted,
    /// A gateway is suspended with a write of a client, until the other one has switched.
    Stranding,
    /// Brokers are slow to store the last writes before a switch, and refuse some.
    Lagging,
    /// A command is killed or suspended just before the promotion, so that the gateways end its attempt.
    Desertion,
    /// One fault at a chosen request.
    Trap(Trap),
    /// No faults, but a distant cluster.
    Distant,
    /// No faults, but a mirror that starts during the plan.
    StartingMirror,
    /// A command is suspended just before a chain, until another one has promoted the copy.
    LateChain,
}

/// The seeds with gateways take these in turn, so that even a few have all.
const LIVE: [Weather; 13] = {
    use Weather::{Desertion, Failures, Fair, Lagging, Overtaking, Signals, Storm, Stranding};
    [
        Fair, Lagging, Desertion, Stranding, Failures, Storm, Signals, Overtaking, Lagging, Failures, Storm,
        Signals, Storm,
    ]
};

impl Scenario {
    pub(crate) fn new(seed: u64, random: &mut Random) -> Self {
        if seed >= CHAINS_FROM {
            return Self::with_chains(seed, random);
        }
        let mut scenario = Self::draw(seed, random);
        if seed >= STARTING_MIRROR_FROM {
            scenario.set_starting_mirror();
        } else if seed >= DISTANT_FROM {
            scenario.set_distance(Distance::of(seed));
        } else if seed >= TRAPS_FROM {
            scenario.set_trap(Trap::ALL[usize::try_from(seed).unwrap() % Trap::ALL.len()]);
        }
        scenario
    }

    fn set_trap(&mut self, trap: Trap) {
        self.weather = Weather::Trap(trap);
        self.grows = false;
        [self.has_mirror, self.has_waves] = [trap == Trap::UnfinishedReturn; 2];
        let adopts = matches!(trap, Trap::SlowPreparation | Trap::LostStep);
        self.is_live = self.has_waves || adopts || trap == Trap::MirroredReturn;
        self.has_transactions |= adopts;
        self.returns |= matches!(trap, Trap::AbortedReturn | Trap::MirroredReturn);
        if trap == Trap::LateFence {
            // Only a mirror that is no super user takes the denial of the fence away.
            for setup in &mut self.setups.0 {
                setup.has_authorizer = true;
                setup.is_super_user = false;
            }
            self.fences = true;
            self.returns = true;
        }
    }

    pub(crate) fn draw(seed: u64, random: &mut Random) -> Self {
        use Weather::{Failures, Fair, Intrusion, Overtaking, Signals, Steady, Storm};
        let weather = pick(
            random,
            &[
                Steady, Fair, Intrusion, Failures, Failures, Storm, Storm, Storm, Signals, Signals,
                Overtaking, Overtaking,
            ],
        );
        let is_live = seed >= LIVE_FROM;
        let weather = match weather {
            _ if is_live => LIVE[usize::try_from(seed).unwrap() % LIVE.len()],
            _ if (RESTRICTED_FROM..LIVE_FROM).contains(&seed) => Weather::Restricted,
            _ => weather,
        };
        let has_authorizer = !random.one_in(5);
        let setups = Side::ALL.map(|_| Setup {
            brokers: pick(random, &[1, 2, 3]),
            has_topic_ids: !random.one_in(4) || is_live,
            allows_markers: !random.one_in(4),
            has_authorizer,
            is_super_user: random.one_in(2),
            latency: pick(random, &[1, 2, 5]),
        });
        Self {
            weather,
            is_live,
            has_mirror: seed >= MIRRORED_FROM && (seed < WAVES_FROM || seed.is_multiple_of(2)),
            has_waves: seed >= WAVES_FROM,
            setups: Both(setups),
            fences: has_authorizer && !random.one_in(3),
            copies_acls: has_authorizer && random.one_in(2),
            quiet: pick(
                random,
                if weather == Failures { &[500, 1_000, 4_000] } else { &[500, 1_000, 2_000] },
            ),
            has_transactions: random.one_in(2),
            has_chains: false,
            grows: weather != Steady && random.one_in(4),
            returns: random.one_in(4),
            has_runs: weather != Steady && random.one_in(3),
        }
    }
}

pub(crate) fn pick<T: Clone>(random: &mut Random, choices: &[T]) -> T {
    choices[random.index(choices.len())].clone()
}

pub(crate) fn within(random: &mut Random, range: std::ops::Range<i64>) -> i64 {
    range.start + random.below(range.end.abs_diff(range.start)).cast_signed()
}
