//! Counts the consecutive round trips of a hold: the simulated time for which gateways delay their clients, divided by the distance.

use crate::kafka::Side;
use crate::process::Action;
use crate::scenario::{Scenario, Weather};
use crate::system::Ms;
use crate::world::World;

const ROUND_TRIP: Ms = 100;
pub(crate) const ROUND_TRIPS: &str = "round trips of the hold";

/// Each seed has one distant cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Distance {
    pub(crate) side: Side,
    pub(crate) has_acls: bool,
}

impl Distance {
    pub(crate) fn of(seed: u64) -> Self {
        let [is_target, has_acls] = [1, 2].map(|bit| seed & bit != 0);
        Self { side: if is_target { Side::New } else { Side::Old }, has_acls }
    }

    /// Returns the limit for the median of several seeds. Their compacted topics need three of the round trips to the target.
    pub(crate) const fn round_trips_max(self) -> u64 {
        match (self.side, self.has_acls) {
            (Side::Old, _) => 20,
            (Side::New, false) => 23,
            (Side::New, true) => 32,
        }
    }
}

impl Scenario {
    pub(crate) fn set_distance(&mut self, Distance { side, has_acls }: Distance) {
        self.weather = Weather::Distant;
        self.has_transactions = false;
        self.copies_acls = has_acls;
        [self.has_mirror, self.has_waves, self.grows, self.fences] = [false; 4];
        for setup in &mut self.setups.0 {
            setup.latency = 0;
            setup.has_authorizer = has_acls;
            setup.allows_markers = true;
        }
        self.setups[side].latency = ROUND_TRIP / 2;
    }
}

impl World {
    pub(crate) fn play_distant(&mut self) {
        self.pass(5_000);
        let id = self.launch(Action::Run, None);
        self.await_success(id);
        let holds = self
            .live
            .gateways
            .map(|id| self.processes[id].gateway.look(|gateway| gateway.holds().last).flatten());
        if let Some(longest) = holds.into_iter().flatten().max() {
            let count = u64::try_from(longest.as_millis()).unwrap() / ROUND_TRIP.unsigned_abs();
            self.journal.counts.insert(ROUND_TRIPS.to_owned(), count);
        }
        self.check_clients();
    }
}
