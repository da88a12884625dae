//! Logs each change of the module in service, and the evidence for an automatic rollback. A separate thread stores such a rollback, because
//! judging must not wait for the disk.

use std::sync::Arc;
use std::sync::mpsc::{self, Sender};
use std::thread;

use verbatim_engine::{Cause, Digest, Event, Generation, RollbackReason, Witness};
use verbatim_protocol::clock::now_ms;

use super::metrics::Outcomes;
use crate::deployments::status::BY_ITSELF;
use crate::deployments::store::{Change, Entry, Outcome, Store, described};

/// Sends automatic rollbacks to the thread that stores them.
pub(crate) struct Events {
    rollbacks: Sender<(String, Change, Entry)>,
}

impl Events {
    /// Starts the thread, which ends with the last sender. If it cannot be started, rollbacks are lost at the next start;
    /// this is logged.
    pub(crate) fn start(store: Arc<Store>) -> Self {
        let (rollbacks, received) = mpsc::channel::<(String, Change, Entry)>();
        let spawned = thread::Builder::new().name("modules".to_owned()).spawn(move || {
            for (name, change, entry) in received {
                if let Err(error) = store.note_rolled_back(&name, change, entry) {
                    tracing::error!(module = name, %error, "cannot store a rollback: the module that was rolled back will be in service again after the next start");
                }
            }
        });
        if let Err(error) = spawned {
            tracing::error!(%error, "cannot start the thread that stores rollbacks of modules");
        }
        Self { rollbacks }
    }

    /// Returns an observer for the events of a slot. `own` is the module that the host was started with.
    pub(crate) fn observer(
        &self,
        own: Option<Digest>,
        outcomes: Arc<Outcomes>,
    ) -> Arc<dyn Fn(&Event) + Send + Sync> {
        let rollbacks = self.rollbacks.clone();
        Arc::new(move |event| match event {
            Event::Evidence { slot, generation, witness } => {
                let number = generation.number();
                let digest = generation.digest();
                tracing::warn!(module = slot, generation = number, %digest, %witness, "the module failed on a request that the previous module judges without failing");
            }
            Event::Switched { slot, from, to } => {
                let number = to.number();
                let digest = to.digest();
                let cause = to.cause();
                let before = from.number();
                tracing::info!(module = slot, generation = number, before, %digest, %cause, "put another module into service");
                if let Cause::Rollback(why @ RollbackReason::Failing { witnesses }) = cause {
                    outcomes.count(Outcome::RolledBackByItself);
                    tracing::error!(module = slot, %why, "rolled back a module automatically");
                    let stored_as = |digest: Digest| (Some(digest) != own).then(|| digest.to_string());
                    let serves = stored_as(to.digest());
                    let before = stored_as(from.digest());
                    let change = Change::To { serves, before };
                    // If the thread could not be started, this was logged.
                    let _ = rollbacks.send((slot.clone(), change, by_itself(to, witnesses)));
                }
            }
        })
    }
}

fn by_itself(to: &Generation, witnesses: &[Witness]) -> Entry {
    Entry {
        at_ms: now_ms(),
        generation: to.number(),
        outcome: Outcome::RolledBackByItself,
        sha256: to.digest().to_string(),
        described: described(to.module()),
        reason: BY_ITSELF.to_owned(),
        evidence: witnesses.iter().map(Witness::to_string).collect(),
    }
}
