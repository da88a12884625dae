//! Producers that a switch catches at the worst moment: they have missed a response, or were fenced without knowing it.

use super::ledger;
use super::raw::{
    self, INVALID_PRODUCER_EPOCH, NOT_LEADER_OR_FOLLOWER, OUT_OF_ORDER_SEQUENCE_NUMBER, PRODUCER_FENCED,
    Producer, TIMEOUT_MS, TOPIC,
};
use crate::gateway::wire::Wire;
use anyhow::{Context as _, ensure};
use verbatim_tests::migration::live::Site;

pub(super) const TRANSACTIONAL_ID: &str = "limited-raw";
/// More producer ids than the new cluster assigns during the test.
const SKIPPED_IDS: i64 = 500;
const COMMITTED: &str = "i0 t0 i1 i2 native native native native i3 t1 successor i4";

pub(super) struct Producers {
    /// Stays open during the switch.
    wire: Wire,
    idempotent: Producer,
    /// The instances of one transactional id. The latest has missed the response to its commit.
    zombie: Producer,
    latest: Producer,
}

impl Producers {
    pub(super) fn before_switch(site: &Site, raises_epoch: bool) -> anyhow::Result<Self> {
        let mut wire = raw::connect(&site.gateways[0])?;
        let idempotent = with_id(&mut wire, SKIPPED_IDS)?;
        ensure!(idempotent.write(&mut wire, 0, "i0")? == 0);
        let zombie =
            Producer { raises_epoch, ..Producer::start(&mut wire, Some(TRANSACTIONAL_ID), TIMEOUT_MS)? };
        ensure!(zombie.begin(&mut wire, 0, "zombie")? == 0);
        let latest =
            Producer { raises_epoch, ..Producer::start(&mut wire, Some(TRANSACTIONAL_ID), TIMEOUT_MS)? };
        ensure!(latest.begin(&mut wire, 0, "t0")? == 0);
        ensure!({ latest }.end(&mut wire, true)? == 0);
        Ok(Self { wire, idempotent, zombie, latest })
    }

    pub(super) fn after_switch(&mut self, site: &Site) -> anyhow::Result<()> {
        self.keep_their_sequences(&mut raw::connect(&site.gateways[1])?)
            .context("the idempotent producer")?;
        self.share_no_id(site).context("a producer of the new cluster with the same id")?;
        self.stay_fenced().context("the transactional producers")
    }

    /// Checks that a gateway needs nothing from before its restart, and the records of all steps.
    pub(super) fn after_restart(self, site: &Site) -> anyhow::Result<()> {
        let wire = &mut raw::connect(&site.gateways[0])?;
        // Without the old cluster, nothing proves that these are no new records.
        let code = self.idempotent.write(wire, 0, "anew")?;
        ensure!([NOT_LEADER_OR_FOLLOWER, OUT_OF_ORDER_SEQUENCE_NUMBER].contains(&code), "{code}");
        ensure!(self.idempotent.write(wire, 4, "i4")? == 0);
        is_fenced(wire, self.zombie, 1)?;
        let read = ledger::read(site, TOPIC, |stored| {
            let values = Vec::from_iter(stored.iter().map(|one| one.value.as_str())).join(" ");
            ensure!(values == COMMITTED, "it has {values}");
            Ok(())
        });
        read.map(drop)
    }

    fn keep_their_sequences(&mut self, other_gateway: &mut Wire) -> anyhow::Result<()> {
        let Self { wire, idempotent, .. } = self;
        // The second batch must not overtake the first, although the leader would accept it.
        for (sequence, expected) in [(2, NOT_LEADER_OR_FOLLOWER), (0, 0), (1, 0), (2, 0), (0, 0)] {
            for wire in [&mut *wire, &mut *other_gateway] {
                let code = idempotent.write(wire, sequence, &format!("i{sequence}"))?;
                ensure!(code == expected, "the sequence {sequence} gets {code} instead of {expected}");
            }
        }
        Ok(())
    }

    fn share_no_id(&mut self, site: &Site) -> anyhow::Result<()> {
        let direct = &mut Wire::connect(site.active().kafka.bootstrap().parse()?)?;
        let native = with_id(direct, self.idempotent.id)?;
        ensure!(native == self.idempotent);
        for sequence in 0..4 {
            ensure!(native.write(direct, sequence, "native")? == 0);
        }
        ensure!(self.idempotent.write(&mut self.wire, 3, "i3")? == 0);
        Ok(())
    }

    fn stay_fenced(&mut self) -> anyhow::Result<()> {
        let Self { wire, zombie, latest, .. } = self;
        is_fenced(wire, *zombie, 1)?;
        ensure!(latest.end(wire, false)? != 0, "a committed transaction was aborted");
        ensure!(latest.end(wire, true)? == 0);
        ensure!(latest.begin(wire, 1, "t1")? == 0);
        is_fenced(wire, *zombie, 1)?;
        ensure!(latest.end(wire, true)? == 0);
        ensure!(latest.begin(wire, 2, "interrupted")? == 0);
        let mut successor = Producer::start(wire, Some(TRANSACTIONAL_ID), TIMEOUT_MS)?;
        ensure!(successor.begin(wire, 0, "successor")? == 0);
        is_fenced(wire, *latest, 3)?;
        ensure!(successor.end(wire, true)? == 0);
        Ok(())
    }
}

fn is_fenced(wire: &mut Wire, mut producer: Producer, sequence: i32) -> anyhow::Result<()> {
    let codes = [
        producer.begin(wire, sequence, "fenced")?,
        producer.write(wire, sequence, "fenced")?,
        producer.end(wire, true)?,
    ];
    ensure!(
        codes.iter().all(|code| [INVALID_PRODUCER_EPOCH, PRODUCER_FENCED].contains(code)),
        "{producer:?} gets {codes:?}"
    );
    Ok(())
}

/// Starts idempotent producers until one has at least this id.
fn with_id(wire: &mut Wire, id: i64) -> anyhow::Result<Producer> {
    loop {
        let next = Producer::start(wire, None, 0)?;
        if next.id >= id {
            return Ok(next);
        }
    }
}
