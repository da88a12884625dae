//! Enforces a watched module, or lets it only watch again.
//!
//! Before it enforces one, it tries it on its topics, and warns of the records that it would have refused lately.

use std::sync::Arc;

use verbatim_engine::Generation;
use verbatim_engine::watch::{ENFORCE, Outcome, WATCH, mode_key};
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::names::first_of;
use verbatim_topics::patterns::{Pattern, Scope};
use verbatim_topics::properties::{DEFAULT_MODULE, selects};

use super::future::Future;
use super::selection::{self, Selection};
use super::{DeployError, Deployed};
use crate::deployments::in_progress::Requester;
use crate::deployments::site::{Edit, WATCHING};
use crate::deployments::swap::try_lock;
use crate::deployments::topics::{Topics, patterns};
use crate::topic_configs::{Properties, protections};
use crate::{Modules, Swap};

/// The age up to which a watched refusal is worth a warning, and the number of such warnings.
const RECENT_MS: i64 = 3_600_000;
const WARNINGS_MAX: usize = 10;
const NOT_DEPLOYED: &str = "the module is not deployed to any of these topics: see `verbatim module status`";

/// The parameters of [`Modules::change_mode`].
#[doc(hidden)]
#[derive(Debug)]
pub struct ModeChange<'a> {
    pub name: &'a str,
    /// The topics, and the scope of the patterns. By default, all those of the module.
    pub only: Option<(Vec<String>, Scope)>,
    pub watch: bool,
    pub dry_run: bool,
    pub force: bool,
}

impl Modules {
    /// Changes whether a module's verdicts have an effect. Blocks the thread.
    #[doc(hidden)]
    pub fn change_mode(
        &self,
        change: &ModeChange<'_>,
        topics: &dyn Topics,
        requester: &dyn Requester,
    ) -> Result<Deployed, DeployError> {
        let ModeChange { name, watch, dry_run, force, .. } = *change;
        let _deploying = try_lock(&self.deploying, name)?;
        let generation = self.named(name)?.slot.current();
        let described = generation.module().inspect().description.name.as_str();
        let site = topics.site().ok_or_else(|| {
            DeployError::Invalid(format!(
                "a direct mirror takes the mode from --target-config {}={WATCH} or {ENFORCE}",
                mode_key(described)
            ))
        })?;
        let (names, mut selection) = change.selection(described, topics)?;
        let checked = selection.checked();
        if checked.is_empty() || name == DEFAULT_MODULE {
            return Err(DeployError::Invalid(format!("{NOT_DEPLOYED}, name=`{name}`")));
        } else if watch {
            selection.check_aliases((name, described), self, topics)?;
            site.check_releases(WATCHING, dry_run, requester).map_err(DeployError::Invalid)?;
            selection.warn_of_endings(
                (name, described),
                self,
                |before| !protections::masks(before, described).is_empty(),
                requester,
            );
        } else {
            // Only a declaration is read from them, which does not matter at a gateway.
            let bytes = self.store.bytes(&generation.digest().to_string()).unwrap_or_default();
            let swap = Swap { name, module: &bytes, kafka: false, shadow: None, dry_run, force };
            self.try_on(&checked, &swap, generation.module(), (topics, requester))?;
            recent_refusals(&generation, &names).into_iter().for_each(|warning| requester.report(warning));
        }
        let listed = first_of(checked.keys(), checked.len());
        let text = if dry_run {
            selection.validate()?;
            format!(
                "{name}: it would {} {listed}; nothing was changed",
                if watch { "only watch" } else { "be enforced on" }
            )
        } else {
            selection.apply()?;
            selection.confirm(name, (topics, requester))?;
            format!("{name}: it {} {listed}", if watch { "only watches" } else { "is enforced on" })
        };
        Ok(self.result(name, &names, text))
    }
}

impl ModeChange<'_> {
    fn selection<'a>(
        &self,
        described: &str,
        topics: &'a dyn Topics,
    ) -> Result<(Vec<String>, Selection<'a>), DeployError> {
        let mut names = Vec::from_iter(selection::users(self.name, topics));
        names.retain(|topic| self.only.as_ref().is_none_or(|(named, _)| named.contains(topic)));
        let is_meant = |pattern: &Pattern| {
            self.only
                .as_ref()
                .is_none_or(|(_, scope)| scope.topics.iter().any(|one| one.contains(&pattern.topics)))
        };
        let mut meant =
            Vec::from_iter(patterns(topics).of(self.name).filter(|pattern| is_meant(pattern)).cloned());
        let mut given = self.only.iter().flat_map(|(_, scope)| &scope.topics);
        if let Some(unused) = given.find(|one| {
            !names.iter().any(|topic| one.matches(topic))
                && !meant.iter().any(|pattern| one.contains(&pattern.topics))
        }) {
            return Err(DeployError::Invalid(format!(
                "{NOT_DEPLOYED}; for topics that do not exist yet, name their whole pattern, topics=`{unused}`"
            )));
        }
        // Earlier releases do not know the key, so an enforced module has none.
        let name = self.name.to_owned();
        let key = mode_key(described);
        let watch = self.watch;
        let set = move |keys: &mut Properties| {
            keys.remove(&key);
            keys.extend(watch.then(|| (key.clone(), WATCH.to_owned())));
        };
        meant.iter_mut().for_each(|pattern| set(&mut pattern.keys));
        let edit: Edit = Arc::new(move |properties| {
            if selects(properties, &name) {
                set(properties);
            }
            Ok(())
        });
        Selection::of((&names, Future::replacing(self.name, meant)), topics, edit)
            .map(|selection| (names, selection))
    }
}

fn recent_refusals(generation: &Generation, topics: &[String]) -> Vec<String> {
    let ledger = generation.ledger();
    let refusals =
        ledger.rows.iter().filter(|(row, _)| row.outcome <= Outcome::Fail && topics.contains(&row.topic));
    let warnings = refusals.filter_map(|(row, (last_ms, records))| {
        let seconds = Some(now_ms().saturating_sub(*last_ms)).filter(|ms| *ms < RECENT_MS)? / 1_000;
        Some(format!("warning: on {}, it would have refused {records} record{} of {}, the last one {seconds} s ago: {}", row.topic, if *records == 1 { "" } else { "s" }, row.client, row.reason))
    });
    let skipped =
        ledger.rows.iter().filter(|(row, _)| row.outcome == Outcome::Skip && topics.contains(&row.topic));
    let notes = skipped.map(|(row, (_, records))| {
        format!(
            "note: on {}, it has not judged {records} of the records of {}: {}",
            row.topic, row.client, row.reason
        )
    });
    warnings.chain(notes).take(WARNINGS_MAX).collect()
}
