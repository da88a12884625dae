//! Returns to the module that was in service before, on this host or on all hosts of its cluster, when an operator asks for it.
//!
//! Automatic rollbacks are decided in `verbatim_engine`.

use verbatim_engine::{Module, NoRollback};
use verbatim_topics::deployments::{Distribution, Previous};
use verbatim_topics::properties::DEFAULT_MODULE;

use super::in_service::{distribute, is_distributed, stored_as};
use super::site::Site;
use super::store::{Outcome, described};
use super::swap::{suits_its_topics, try_lock};
use crate::{Modules, Named, Requester, SwapError, Swapped, Topics};

impl Modules {
    /// Restores the previous module, even if it was in service before the last start. Abandons a swap in progress.
    /// See [`Swap::force`](crate::Swap::force) for `force`.
    ///
    /// # Errors
    /// Fails if there is no previous module, if that one was rolled back itself or cannot be loaded, or if it does
    /// not suit the topics that select it. The module in service then stays the same.
    pub fn roll_back(
        &self,
        name: &str,
        force: bool,
        topics: &dyn Topics,
        requester: &dyn Requester,
    ) -> Result<Swapped, SwapError> {
        self.roll_back_or_check(name, force, false, topics, requester)
    }

    /// Works like [`Self::roll_back`]. A dry run only performs the checks, and fails while a swap is in progress.
    #[doc(hidden)]
    pub fn roll_back_or_check(
        &self,
        name: &str,
        force: bool,
        dry_run: bool,
        topics: &dyn Topics,
        requester: &dyn Requester,
    ) -> Result<Swapped, SwapError> {
        let named = &*self.named(name)?;
        if !dry_run && named.in_progress.overtake() {
            requester.report("abandoning the swap in progress, which has changed nothing".to_owned());
        }
        let _changing = match dry_run {
            true => try_lock(&named.changing, name)?,
            false => named.changing.lock(),
        };
        let before = named.slot.current();
        let cluster =
            topics.of_all_hosts().filter(|_| topics.site().is_some_and(|site| site.is_distributed(name)));
        let topics = cluster.as_deref().unwrap_or(topics);
        let checked = |module: &Module| {
            let text = format!("{name}: {} can be restored; nothing was changed", described(module));
            Swapped::new((name, topics), &before, None, text)
        };
        if let Some(site) = topics.site().filter(|site| site.is_distributed(name)) {
            let (module, change) = self.before_in_cluster(named, name, site)?;
            suits_its_topics(name, &module, force, (topics, requester))?;
            if dry_run {
                return Ok(checked(&module));
            }
            distribute(name, change, (topics, requester))?;
        } else {
            let module = self.before(named, name)?;
            suits_its_topics(name, &module, force, (topics, requester))?;
            // Without its file, the module would be in service only until the next start.
            stored_as(named, module.digest()).map(|sha256| self.store.bytes(&sha256)).transpose()?;
            if dry_run {
                return Ok(checked(&module));
            }
            let switching = self.switching();
            if is_distributed(name, topics) {
                return Err(SwapError::Busy { name: name.to_owned() });
            }
            self.restore(&switching, (name, named), module)?;
        }
        self.remove_unneeded();
        let now = named.slot.current();
        let text = format!("{name}: restored {} as generation {}", described(now.module()), now.number());
        Ok(Swapped::new((name, topics), &now, Some(&before), text))
    }

    /// Returns the module that all hosts had before, and the change that restores it. This host may have missed deployments, so
    /// its own history only counts for the time before the first one.
    fn before_in_cluster(
        &self,
        named: &Named,
        name: &str,
        site: &dyn Site,
    ) -> Result<(Module, Distribution), SwapError> {
        let no = |why| Err(SwapError::NoRollback { name: name.to_owned(), why });
        match (site.previous(name)?, &named.own) {
            (Previous::File(bytes), _) => Ok((self.load(name, &bytes)?, Distribution::RollBack(bytes))),
            (Previous::RolledBack, _) => {
                no(NoRollback::WasRolledBack { number: named.slot.current().number().saturating_sub(1) })
            }
            (_, None) => no(NoRollback::NoPrevious),
            (_, Some(own)) => {
                let module = self.before(named, name)?;
                let change = match stored_as(named, module.digest()) {
                    Some(sha256) => Distribution::RollBack(self.store.bytes(&sha256)?),
                    // Every host has this module, and gets its next version by an upgrade.
                    None if name == DEFAULT_MODULE => Distribution::Withdraw,
                    None => Distribution::RollBack(own.bytes.clone()),
                };
                Ok((module, change))
            }
        }
    }

    /// Returns the module that was in service before, in this process or before it started.
    fn before(&self, named: &Named, name: &str) -> Result<Module, SwapError> {
        let no = |why| SwapError::NoRollback { name: name.to_owned(), why };
        if let Some(previous) = named.slot.previous() {
            return match previous.rolled_back() {
                Some(_) => Err(no(NoRollback::WasRolledBack { number: previous.number() })),
                None => Ok(previous.module().clone()),
            };
        }
        let history = self.store.history(name);
        let changed = history.iter().rev().find(|entry| entry.outcome.is_change());
        match changed.map(|entry| (entry.outcome, entry.generation)) {
            None => Err(no(NoRollback::NoPrevious)),
            Some((Outcome::Swapped, _)) => match self.store.previous(name) {
                Some(sha256) => self.stored(&sha256),
                None => {
                    named.own.as_ref().map(|own| own.module.clone()).ok_or_else(|| no(NoRollback::NoPrevious))
                }
            },
            Some((_, generation)) => {
                Err(no(NoRollback::WasRolledBack { number: generation.saturating_sub(1) }))
            }
        }
    }
}
