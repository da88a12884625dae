//! Puts modules into service and removes them. Each change is stored before it takes effect.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;
use verbatim_engine::{Cause, Digest, Generation, LoadError, Module, RollbackReason};
use verbatim_protocol::clock::now_ms;
use verbatim_topics::deployments::Distribution;

use super::store::{Change, Entry, Outcome, Scope, StoreError, described};
use crate::{Modules, Named, Requester, Topics};

/// The reason for a rollback by an operator.
const ASKED: &str = "requested by an operator";

/// The reason why a module is put into service.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// It replaces the module of a name on this host.
    Swap,
    /// It gets a new name on this host.
    Host,
    /// It was deployed to all hosts.
    Cluster { is_rollback: bool },
}

/// The permission to change the module in service.
pub(crate) struct Switching<'a> {
    _locked: MutexGuard<'a, ()>,
}

impl Modules {
    pub(crate) fn switching(&self) -> Switching<'_> {
        Switching { _locked: self.switching.lock() }
    }

    /// Compiles a module, unless the name has it or had it last.
    pub(crate) fn load(&self, name: &str, bytes: &[u8]) -> Result<Module, LoadError> {
        let held =
            self.get(name).into_iter().flat_map(|named| [Some(named.slot.current()), named.slot.previous()]);
        let digest = Digest::of(bytes);
        let held = held.flatten().find(|generation| generation.digest() == digest);
        held.map_or_else(|| Module::load(&self.engine, bytes), |generation| Ok(generation.module().clone()))
    }

    /// Puts a module into service under a name, which may be new.
    pub(crate) fn put_into_service(
        &self,
        _: &Switching<'_>,
        name: &str,
        (bytes, module): (&[u8], Module),
        origin: Origin,
    ) -> Result<Arc<Generation>, StoreError> {
        let scope = match origin {
            Origin::Swap => None,
            Origin::Host => Some(Scope::Host),
            Origin::Cluster { .. } => Some(Scope::Cluster),
        };
        let (outcome, cause, reason) = match origin {
            Origin::Cluster { is_rollback: true } => (Outcome::RolledBack, asked(), ASKED),
            _ => (Outcome::Swapped, Cause::Swap, ""),
        };
        // A host that was stopped may have missed that the name was removed and given to another kind of module.
        let known =
            self.get(name).filter(|named| named.slot.current().module().is_rule() == module.is_rule());
        let before = known.as_ref().map(|named| named.slot.current());
        let entry = entry(outcome, (&module, before.as_deref()), reason);
        let now = match known.as_ref().zip(before) {
            None => {
                let change = Change::To { serves: Some(module.digest().to_string()), before: None };
                self.store.note_with(name, bytes, (change, scope), entry)?;
                let named = self.register(name, None, module, None);
                self.revision.fetch_add(1, Ordering::AcqRel);
                named.slot.current()
            }
            Some((_, before)) if before.digest() == module.digest() => {
                scope.map_or(Ok(()), |scope| self.store.set_scope(name, Some(scope)))?;
                before
            }
            Some((named, before)) => {
                let change = change(named, module.digest(), before.digest());
                self.store.note_with(name, bytes, (change, scope), entry)?;
                named.outcomes.count(outcome);
                named.slot.switch(module, cause)
            }
        };
        if let Some(named) = self.get(name).filter(|_| scope == Some(Scope::Cluster)) {
            named.slot.allow_automatic_rollback(false);
        }
        Ok(now)
    }

    /// Puts an earlier module into service again.
    pub(crate) fn restore(
        &self,
        _: &Switching<'_>,
        (name, named): (&str, &Named),
        module: Module,
    ) -> Result<(), StoreError> {
        let before = named.slot.current();
        let entry = entry(Outcome::RolledBack, (&module, Some(&before)), ASKED);
        self.store.note(name, change(named, module.digest(), before.digest()), entry)?;
        named.outcomes.count(Outcome::RolledBack);
        named.slot.switch(module, asked());
        Ok(())
    }

    /// Undoes the deployments of a name: removes it, or returns to the module that the host was started with.
    pub(crate) fn withdraw(&self, name: &str) -> Result<(), StoreError> {
        let switching = self.switching();
        let named = self.get(name);
        if let Some((named, own)) =
            named.as_ref().and_then(|named| Some((named, &named.own.as_ref()?.module)))
        {
            if own.digest() != named.slot.current().digest() {
                self.restore(&switching, (name, named), own.clone())?;
            }
            named.slot.allow_automatic_rollback(true);
            self.store.set_scope(name, None)?;
        } else {
            self.store.forget(name)?;
            self.named.write().remove(name);
            self.revision.fetch_add(1, Ordering::AcqRel);
            tracing::info!(module = name, "removed a module");
        }
        self.remove_unneeded();
        Ok(())
    }
}

/// Changes a module on all hosts of the cluster, including this one.
pub(crate) fn distribute(
    name: &str,
    change: Distribution,
    (topics, requester): (&dyn Topics, &dyn Requester),
) -> Result<(), StoreError> {
    topics.site().map_or(Ok(()), |site| site.distribute(name, change, requester))
}

/// Returns true if all hosts of the cluster have the same module under this name.
pub(crate) fn is_distributed(name: &str, topics: &dyn Topics) -> bool {
    topics.site().is_some_and(|site| site.is_distributed(name))
}

/// Returns the digest by which the store refers to this module, or `None` for the module that the host was started
/// with.
pub(crate) fn stored_as(named: &Named, digest: Digest) -> Option<String> {
    (Some(digest) != named.own_digest()).then(|| digest.to_string())
}

fn change(named: &Named, serves: Digest, before: Digest) -> Change {
    Change::To { serves: stored_as(named, serves), before: stored_as(named, before) }
}

fn asked() -> Cause {
    Cause::Rollback(RollbackReason::Asked { reason: ASKED.to_owned() })
}

/// Returns the entry for a module that follows this generation.
fn entry(outcome: Outcome, (module, before): (&Module, Option<&Generation>), reason: &str) -> Entry {
    Entry {
        at_ms: now_ms(),
        generation: before.map_or(1, |before| before.number().saturating_add(1)),
        outcome,
        sha256: module.digest().to_string(),
        described: described(module),
        reason: reason.to_owned(),
        evidence: Vec::new(),
    }
}
