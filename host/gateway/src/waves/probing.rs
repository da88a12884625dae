//! Runs the [`Probe`] of whichever cluster lacks the route between waves.

use futures_util::future::OptionFuture;

use super::probe::Probe;
use crate::clusters::{Clusters, Role};

#[derive(Default)]
pub(crate) struct Probes {
    bootstrap: Probe,
    target: Probe,
}

impl Probes {
    pub(crate) const fn of(&self, role: Role) -> &Probe {
        match role {
            Role::Bootstrap => &self.bootstrap,
            Role::Target => &self.target,
        }
    }

    pub(crate) async fn keep_running(&self, clusters: &Clusters) {
        loop {
            let eras = clusters.switch.gate.eras();
            let away = eras.any_away().map(|era| clusters.side(era));
            for side in clusters.sides().filter(|side| away.is_none_or(|away| away.role != side.role)) {
                self.of(side.role).forget();
            }
            let probing = away.map(|side| self.of(side.role).run(&side.cluster, &side.link.cluster));
            tokio::select! {
                biased;
                () = clusters.switch.gate.after_change(&eras) => {}
                Some(never) = OptionFuture::from(probing) => match never {},
            }
        }
    }
}
