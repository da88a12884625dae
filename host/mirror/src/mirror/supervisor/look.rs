//! One check of the source for new, changed and deleted topics, their configs, and the security settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio_util::sync::CancellationToken;
use verbatim_client::cluster::TopicInfo;
use verbatim_protocol::names::first_of;

use super::topics::{Facts, Topics};
use crate::configs;
use crate::direct::protection;
use crate::inventory::{Item, Kind};
use crate::mirror::context::MirrorContext;
use crate::mirror::discover::{Discovered, check_clusters, discover};
use crate::mirror::error::MirrorError;
use crate::mirror::security::{self, Security};
use crate::mirror::status::NoteKind;
use crate::selection::Selection;
use crate::verify::Both;

/// The number of topics that a note about copies without protection names.
const NAMED_MAX: usize = 3;

/// The reason why a check has failed.
pub(super) enum Failure {
    /// The mirror cannot continue.
    Final(MirrorError),
    Passing(MirrorError),
}

impl From<MirrorError> for Failure {
    fn from(error: MirrorError) -> Self {
        match error {
            MirrorError::NoTopic { .. } | MirrorError::SameCluster { .. } => Self::Final(error),
            _ => Self::Passing(error),
        }
    }
}

/// The state that a mirror keeps between checks.
pub(super) struct TopicRefresher {
    context: Arc<MirrorContext>,
    selection: Selection,
    pub(super) topics: Topics,
    security: Security,
    /// The result of the last copying of security settings.
    secured: Result<(), MirrorError>,
    /// The items of requested topics that are not copied.
    left_out: Vec<Item>,
    /// The cluster id of the target, once both clusters have answered.
    reached: Option<Option<String>>,
    /// True if the last check has completed.
    is_current: bool,
}

impl TopicRefresher {
    pub(super) fn new(context: Arc<MirrorContext>, stop: CancellationToken) -> Self {
        Self {
            selection: context.config.selection(),
            topics: Topics::new(Arc::clone(&context), stop),
            security: Security::default(),
            secured: Ok(()),
            left_out: Vec::new(),
            reached: None,
            is_current: false,
            context,
        }
    }

    /// Returns true once both clusters have answered.
    pub(super) fn has_reached(&self) -> bool {
        self.reached.is_some()
    }

    pub(super) async fn look(&mut self) -> Result<(), Failure> {
        self.is_current = false;
        self.check_clusters().await?;
        let context = Arc::clone(&self.context);
        let MirrorContext { config, source, target, admin, registry, at_source, .. } = &*context;
        let found = discover(config, &self.selection, Both { source, target }, admin, at_source, |name| {
            self.topics.knows(name)
        })
        .await?;
        let Discovered { wanted, paused, names, items, warnings } = found;
        registry.set_notes("", NoteKind::InvalidNames, source.topics_left_out());
        registry.set_notes("", NoteKind::Pattern, warnings);
        let is_hidden = items.iter().any(|item| item.state > crate::inventory::State::Unmatched);
        if config.once && wanted.is_empty() && self.topics.partitions() == 0 && !is_hidden {
            return Err(MirrorError::NoTopic { patterns: self.selection.patterns() }.into());
        }
        self.left_out = items;
        paused.iter().for_each(|info| self.topics.pause(info));
        self.keep(&wanted).await?;
        self.topics.absent(&names).await;
        self.secure_and_begin(&wanted).await;
        self.is_current = true;
        self.publish();
        Ok(())
    }

    /// Checks both clusters at first, and later that the target is still the same.
    async fn check_clusters(&mut self) -> Result<(), Failure> {
        let MirrorContext { config, source, target, .. } = &*self.context;
        if self.reached.is_none() {
            check_clusters(source, target).await?;
            if !config.waits_for_clusters {
                // No records may be copied without their ACLs, so find missing permissions before anything is changed.
                security::check_acls(config, Both { source, target }).await?;
            }
        }
        let id = target.id().await.map_err(MirrorError::Target)?;
        match (self.reached.get_or_insert_with(|| id.clone()), id) {
            (Some(before), Some(now)) if *before != now => {
                Err(Failure::Final(MirrorError::replaced(before, &now)))
            }
            _ => Ok(()),
        }
    }

    /// Reads the configs of both sides, and lets each copy follow its source.
    async fn keep(&mut self, wanted: &[TopicInfo]) -> Result<(), MirrorError> {
        let context = Arc::clone(&self.context);
        let MirrorContext { config, source, admin, .. } = &*context;
        let names: Vec<&str> = wanted.iter().map(|info| info.name.as_str()).collect();
        let refused = config.rename.refused(names.iter().copied());
        let running = self.topics.running_copies();
        let running: Vec<&str> = running.iter().map(String::as_str).collect();
        let mut copies = admin.settings(&running).await.map_err(MirrorError::Target)?;
        let cluster = admin.defaults(running.first().copied()).await.map_err(MirrorError::Target)?;
        let mut sources: BTreeMap<_, _> = configs::read(source, &names).await.map_err(MirrorError::Source)?;
        if self.topics.partitions() == 0 && !wanted.is_empty() {
            config.log_returning_copies(cluster.as_ref());
        }
        let mut topics = Vec::new();
        for info in wanted {
            let Some(source) = sources.remove(&info.name) else { continue };
            let copy = copies.remove(&*config.rename.target_name(&info.name)).and_then(Result::ok);
            topics.push(Facts {
                info,
                source,
                copy,
                cluster: cluster.as_ref(),
                refused: refused.get(&info.name),
            });
        }
        self.topics.keep(topics).await.map_err(MirrorError::Target)
    }

    /// Copies the security settings, and starts the topics that have waited for their ACLs.
    async fn secure_and_begin(&mut self, wanted: &[TopicInfo]) {
        self.secured = self.security.copy(&self.context, &self.topics.checked()).await;
        let failure = self.secured.as_ref().err().map(|error| format!(": {error}")).unwrap_or_default();
        self.protect().await;
        for info in wanted {
            let is_secured = |topic| !self.context.config.acls || self.security.protects(topic);
            match self.topics.waits_for_acls(&info.name).map(is_secured) {
                Some(true) => self.topics.begin_new_partitions(info),
                Some(false) => self.topics.wait(info, format!("the ACLs are not copied yet{failure}").into()),
                None => {}
            }
        }
    }

    /// Denies other clients to write to direct copies, and notes where this is not possible.
    async fn protect(&self) {
        let Some(direct) = self.context.admin.direct() else { return };
        let claims: Vec<_> = self
            .topics
            .checked()
            .iter()
            .filter_map(|topic| Some(topic.configured()?.claim.clone()))
            .collect();
        let mut by_reason: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (topic, reason) in protection::protect(&direct.claims, &claims).await {
            by_reason.entry(reason).or_default().push(topic);
        }
        let notes = by_reason.into_iter().map(|(reason, topics)| {
            let named = first_of(topics.get(..NAMED_MAX).unwrap_or(&topics), topics.len());
            format!("other clients can write to the copies {named}, which would spoil them: {reason}")
        });
        self.context.registry.set_notes("", NoteKind::Unprotected, notes);
    }

    /// Returns the error of the last copying of security settings.
    pub(super) fn security_failure(&mut self) -> Result<(), MirrorError> {
        std::mem::replace(&mut self.secured, Ok(()))
    }

    /// Stops the topics that have waited too often, so that a mirror with `once` can end.
    pub(super) fn give_up(&mut self, failures: u32) {
        self.topics.give_up(failures);
        self.publish();
    }

    /// Updates the items of topics and configs in the inventory, unless they are outdated.
    pub(super) fn publish(&self) {
        if self.is_current {
            let mut items = self.left_out.clone();
            items.extend(
                self.topics
                    .items()
                    .filter(|item| !self.left_out.iter().any(|other| is_same_topic(item, other))),
            );
            self.context.registry.set_items(Kind::Topic, items);
        }
    }
}

fn is_same_topic(one: &Item, other: &Item) -> bool {
    other.state.needs_operator() && (one.kind, &one.name) == (other.kind, &other.name)
}
