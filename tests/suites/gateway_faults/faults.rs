//! The faults of gateways and brokers. Each ends with its repair.

use super::site::Site;
use rustix::process::Signal;
use std::thread::sleep;
use verbatim_fakes::Random;
use verbatim_tests::soak;

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    StopGateway,
    FreezeGateway,
    KillGateway,
    KillBothGateways,
    StopBroker,
    FreezeBroker,
    KillBroker,
}

impl Fault {
    /// A killed gateway delays the next swap for its lease, which passes during the last two.
    pub(super) const ALL: [Self; 7] = [
        Self::StopGateway,
        Self::FreezeGateway,
        Self::KillBroker,
        Self::KillGateway,
        Self::KillBothGateways,
        Self::FreezeBroker,
        Self::StopBroker,
    ];

    pub(super) fn strike(self, site: &mut Site, random: &mut Random) -> anyhow::Result<()> {
        site.gateways.rotate_left(random.index(2));
        let [gateway, _] = &mut site.gateways;
        let kafka = &mut site.kafka;
        // In short runs, broker 1 is the only controller.
        let broker = 3 - random.index(if soak() { 3 } else { 2 });
        // Longer than the producers wait for a response, and than the session of a broker.
        let frozen = random.millis(6_000, if soak() { 6_000 } else { 1_000 });
        match self {
            Self::StopGateway => gateway.stop().and_then(|()| gateway.start_again()),
            Self::FreezeGateway => {
                gateway.signal(Signal::STOP)?;
                sleep(frozen);
                gateway.signal(Signal::CONT)
            }
            Self::KillGateway => kill_gateways(site, 1, random),
            Self::KillBothGateways => kill_gateways(site, 2, random),
            Self::StopBroker => kafka.stop(broker).and_then(|()| kafka.start_again(broker)),
            Self::FreezeBroker => {
                kafka.freeze(broker, true)?;
                sleep(frozen);
                kafka.freeze(broker, false)
            }
            Self::KillBroker => kafka.kill(broker).and_then(|()| kafka.start_again(broker)),
        }
    }
}

/// Kills gateways whose last responses were lost, so that producers repeat batches that are stored.
fn kill_gateways(site: &mut Site, count: usize, random: &mut Random) -> anyhow::Result<()> {
    site.gateways.iter().take(count).for_each(|gateway| site.balancer.mute(gateway.address(), true));
    sleep(random.millis(200, 400));
    for gateway in site.gateways.iter_mut().take(count) {
        gateway.kill()?;
        site.balancer.mute(gateway.address(), false);
    }
    site.gateways.iter_mut().take(count).try_for_each(|gateway| gateway.start_again())
}
