//! The durations for which gateways and commands wait for each other, or for a cluster that is silent.
//!
//! All processes of a migration must have the same ones: a command that waits for less than a gateway's lease loses
//! records. So they are not configurable. Intervals of polling, limits of single requests and waits that only one step
//! has stand beside their code.

use std::time::Duration;

use crate::test_hooks;

#[derive(Debug)]
pub struct Timings {
    /// The time for which a gateway serves after it has read its topic. Longer than the election of a new leader for that topic.
    pub lease: Duration,
    /// The same for a gateway that cannot register.
    pub provisional_lease: Duration,
    /// The time that others wait beyond a lease, because the clocks of two machines do not run equally fast.
    pub clock_margin: Duration,
    /// The interval at which a gateway repeats an unchanged report. Shorter than the lease.
    pub report_interval: Duration,
    /// The time after the end of its lease in which a gateway reports to the other cluster.
    pub last_report_max: Duration,
    /// The time in which a cluster that is not lost answers.
    pub silence_max: Duration,
    /// The time in which a starting gateway must find out which of two clusters the clients use.
    pub start_max: Duration,
    /// The time for which a request waits for the end of a hold.
    pub hold_wait_max: Duration,
    /// The time for which a request waits for a new lease at a gateway without a target.
    pub lease_wait_max: Duration,
    /// The time after which gateways take the preparation of an attempt for abandoned.
    pub preparing_max: Duration,
    /// The interval between two looks at the topics of the former cluster.
    pub listing_interval: Duration,
    /// The interval at which the commits of each cluster are saved at the other one, between waves.
    pub saving_interval: Duration,
    /// The time without a client after which stopped gateways count as gone for good.
    pub idle_min: Duration,
}

const USUAL: Timings = Timings {
    lease: Duration::from_secs(30),
    provisional_lease: Duration::from_secs(3),
    clock_margin: Duration::from_secs(1),
    report_interval: Duration::from_secs(20),
    last_report_max: Duration::from_secs(10),
    silence_max: Duration::from_secs(8),
    start_max: Duration::from_secs(30),
    hold_wait_max: Duration::from_secs(40),
    lease_wait_max: Duration::from_secs(10),
    preparing_max: Duration::from_secs(180),
    listing_interval: Duration::from_secs(30),
    saving_interval: Duration::from_secs(10),
    idle_min: Duration::from_secs(600),
};

/// For tests without elections.
const SHORT: Timings = Timings {
    lease: Duration::from_secs(12),
    provisional_lease: Duration::from_millis(1_500),
    report_interval: Duration::from_secs(8),
    start_max: Duration::from_secs(12),
    listing_interval: Duration::from_secs(5),
    idle_min: Duration::ZERO,
    ..USUAL
};

pub fn timings() -> &'static Timings {
    if test_hooks::has_short_timings() { &SHORT } else { &USUAL }
}

impl Timings {
    /// Returns the time after which a silent gateway has certainly stopped serving.
    pub fn lease_expiry(&self) -> Duration {
        self.lease + self.clock_margin
    }
}
