//! Puts modules into service and removes them. Each change is stored before it takes effect.

use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};

use verbatim_engine::{Cause, Digest, Generation, Module, TakenBack};

use super::status::described;
use super::store::{Change, Entry, Outcome, Scope, StoreError};
use super::swap::now_ms;
use super::{Modules, Named, Requester, Topics};

/// The reason for a rollback by an operator.
const ASKED: &str = "requested by an operator";

impl Modules {
    /// Puts a module into service under a name, which may be new. Without a scope, the name keeps its own.
    pub(super) fn put_into_service(
        &self,
        name: &str,
        (bytes, module): (&[u8], Module),
        scope: Option<Scope>,
    ) -> Result<Arc<Generation>, StoreError> {
        let _switching = self.switching();
        // A host that was stopped may have missed that the name was removed and given to another kind of module.
        let known =
            self.get(name).filter(|named| named.slot.current().module().is_rule() == module.is_rule());
        let (serves, before) =
            (Some(module.digest().to_string()), known.as_ref().map(|named| named.slot.current()));
        let generation = before.as_ref().map_or(1, |before| before.number().saturating_add(1));
        let entry = Entry { generation, ..entry(Outcome::Swapped, &module, String::new()) };
        let now = match known.as_ref().zip(before) {
            None => {
                self.store.note_with(name, bytes, (Change::To { serves, before: None }, scope), entry)?;
                let named = self.register(name, None, module, None);
                self.revision.fetch_add(1, Ordering::AcqRel);
                named.slot.current()
            }
            Some((_, before)) if before.digest() == module.digest() => {
                scope.map_or(Ok(()), |scope| self.store.set_scope(name, Some(scope)))?;
                before
            }
            Some((named, before)) => {
                self.store.note_with(
                    name,
                    bytes,
                    (change(named, module.digest(), before.digest()), scope),
                    entry,
                )?;
                named.outcomes.count(Outcome::Swapped);
                named.slot.switch(module, Cause::Swap)
            }
        };
        if let Some(named) = self.get(name).filter(|_| scope == Some(Scope::Cluster)) {
            named.slot.allow_automatic_rollback(false);
        }
        Ok(now)
    }

    /// Puts an earlier module into service again.
    pub(super) fn restore(
        &self,
        name: &str,
        named: &Named,
        module: Module,
    ) -> Result<Arc<Generation>, StoreError> {
        let _switching = self.switching();
        let before = named.slot.current();
        let generation = before.number().saturating_add(1);
        let entry = Entry { generation, ..entry(Outcome::RolledBack, &module, ASKED.to_owned()) };
        self.store.note(name, change(named, module.digest(), before.digest()), entry)?;
        named.outcomes.count(Outcome::RolledBack);
        Ok(named.slot.switch(module, Cause::Rollback(TakenBack::Asked { reason: ASKED.to_owned() })))
    }

    /// Undoes the deployments of a name: removes it, or returns to the module that the host was started with.
    pub(super) fn withdraw(&self, name: &str) -> Result<(), StoreError> {
        if let Some((own, named)) = self.get(name).and_then(|named| Some((named.own.clone()?, named))) {
            if own.digest() != named.slot.current().digest() {
                self.restore(name, &named, own)?;
            }
            named.slot.allow_automatic_rollback(true);
            self.store.set_scope(name, None)?;
        } else {
            let _switching = self.switching();
            self.store.forget(name)?;
            self.named.write().unwrap_or_else(PoisonError::into_inner).remove(name);
            self.revision.fetch_add(1, Ordering::AcqRel);
            tracing::info!(module = name, "removed a module");
        }
        self.remove_unneeded();
        Ok(())
    }

    fn switching(&self) -> MutexGuard<'_, ()> {
        self.switching.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Passes a module to all hosts of the cluster, including this one, or withdraws it from them.
pub(super) fn distribute(
    name: &str,
    bytes: Option<&[u8]>,
    (topics, requester): (&dyn Topics, &dyn Requester),
) -> Result<(), StoreError> {
    let Some(host) = topics.host() else { return Ok(()) };
    requester.report("waiting for all hosts of the cluster".to_owned());
    let stopped =
        host.distribute(name, bytes, &|| !requester.is_disconnected()).map_err(StoreError::of_cluster)?;
    for node in stopped {
        requester.report(format!("host {node} is not running, and follows when it starts"));
    }
    Ok(())
}

/// Returns true if all hosts of the cluster have the same module under this name.
pub(super) fn is_distributed(name: &str, topics: &dyn Topics) -> bool {
    topics.host().is_some_and(|host| host.is_distributed(name))
}

/// Returns the digest by which the store refers to this module, or `None` for the module that the host was started
/// with.
pub(super) fn stored_as(named: &Named, digest: Digest) -> Option<String> {
    (Some(digest) != named.own_digest()).then(|| digest.to_string())
}

fn change(named: &Named, serves: Digest, before: Digest) -> Change {
    Change::To { serves: stored_as(named, serves), before: stored_as(named, before) }
}

fn entry(outcome: Outcome, module: &Module, reason: String) -> Entry {
    let sha256 = module.digest().to_string();
    let (at_ms, described) = (now_ms(), described(module));
    Entry { at_ms, generation: 0, outcome, sha256, described, reason, evidence: Vec::new() }
}
