//! Creates the topics of direct copies. They get their final configs at once, because some targets never change any.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterError, Permit as _, Setting, TopicSettings};
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_protocol::topic_properties::PREFIX;

use super::DirectTarget;
use crate::combiner::CALLERS_MAX;
use crate::concurrently;
use crate::configs::{self, AtTarget, is_same, shapes_records};
use crate::direct::configuring::{Cause, UnappliedChange};
use crate::direct::records::Stage;
use crate::direct::scratch::{self, Template};
use crate::direct::{Copies, held};
use crate::mirror::config::MirrorConfig;
use crate::mirror::partition_error::PartitionError;
use crate::mirror::target::admin::NewCopy;
use crate::requests::{self, Created, Denied, incomplete};

/// A topic to create.
struct Planned<'a> {
    new: &'a NewCopy<'a>,
    replicas: i16,
    /// The target's defaults.
    defaults: TopicSettings,
    overrides: BTreeMap<String, String>,
    /// The configs that it would not get.
    unmet: Vec<UnappliedChange>,
}

/// The results of a dry run's validations.
#[derive(Debug, Default)]
pub(super) struct Validated {
    /// Locked while a number is tried that may answer for other topics too.
    partitions: Arc<tokio::sync::Mutex<TriedPartitions>>,
    unmet: BTreeMap<String, Vec<UnappliedChange>>,
}

/// The most partitions that the target has accepted for a topic, and the fewest that it has refused.
#[derive(Debug, Default)]
struct TriedPartitions {
    accepted: i32,
    refused: Option<i32>,
}

impl DirectTarget {
    pub(in crate::mirror::target) fn create_topics<'a>(
        &'a self,
        new: &'a [NewCopy<'a>],
        only_check: bool,
    ) -> BoxFuture<'a, Vec<Created>> {
        Box::pin(async move {
            self.create(new, only_check).await.unwrap_or_else(|denied| vec![Err(denied); new.len()])
        })
    }

    /// Returns the properties with which the copy of such a source would be created.
    pub(in crate::mirror) async fn template(
        &self,
        config: &MirrorConfig,
        source: &TopicSettings,
        source_replicas: Option<i16>,
    ) -> Result<Template, Denied> {
        let name = &scratch::new_name();
        let wanted = &config.target_config;
        let replicas = config.replication_factor;
        let new = NewCopy {
            name,
            partitions: 1,
            source_id: Uuid::nil(),
            source_replicas,
            source: Some(source),
            wanted,
            replicas,
        };
        let plain = self.validate(requests::topic(name, 1, replicas, [])).await?.ok_or_else(incomplete)?;
        let planned = self.accepted(&new, plain, self.claims.brokers().await?).await?;
        Ok(Template { replicas: planned.replicas(), overrides: planned.overrides })
    }

    /// Returns the reason why the copy in a dry run would be created without a config.
    pub(in crate::mirror) fn not_created(&self, topic: &str, config: &str) -> Option<UnappliedChange> {
        self.validated.lock().unmet.get(topic)?.iter().find(|one| one.change.0 == config).cloned()
    }

    async fn create(&self, new: &[NewCopy<'_>], only_check: bool) -> Result<Vec<Created>, Denied> {
        let brokers = self.claims.brokers().await?;
        let plain = new.iter().map(|new| requests::topic(new.name, 1, new.replicas, [])).collect();
        let planned = new.iter().zip(self.claims.create(plain, true).await).map(|(new, plain)| {
            Box::pin(async move {
                let Some(plain) = plain? else { return Ok(None) };
                let planned = self.accepted(new, plain, brokers).await?;
                if only_check {
                    self.validated.lock().unmet.insert(new.name.to_owned(), planned.unmet.clone());
                    self.check_partitions(&planned).await?;
                }
                Ok(Some(planned))
            }) as BoxFuture<'_, Result<Option<Planned<'_>>, Denied>>
        });
        let mut results = Vec::new();
        let mut accepted = Vec::new();
        for (place, planned) in concurrently(CALLERS_MAX, planned.collect()).await.into_iter().enumerate() {
            results.push(planned.map(|planned| {
                let result =
                    planned.as_ref().map(|planned| (self.with_own(planned.settings()), planned.replicas));
                accepted.extend(planned.map(|planned| (place, planned)));
                result
            }));
        }
        if only_check || accepted.is_empty() {
            return Ok(results);
        }
        self.create_state_topic().await?;
        let intents: Vec<_> = accepted.iter().map(|(_, one)| (one.new.name, one.new.source_id)).collect();
        self.forget_deleted(&Vec::from_iter(intents.iter().map(|(name, _)| *name))).await?;
        self.claims.store.put_intents(&intents).await?;
        let _change = self.claims.changes.begin().await;
        let created = self
            .claims
            .create(accepted.iter().map(|(_, one)| one.creatable(one.new.partitions)).collect(), false)
            .await;
        let made = accepted.iter().zip(&created).filter(|(_, created)| matches!(created, Ok(Some(_))));
        self.unclaimed().extend(made.map(|((_, one), _)| (one.new.name.to_owned(), one.overrides.clone())));
        // A request without a response may create its topics too, and its repetition then finds that they exist.
        self.renew_intents(intents).await?;
        for ((place, _), created) in accepted.iter().zip(created) {
            results.get_mut(*place).into_iter().for_each(|result| result.clone_from(&created));
        }
        Ok(results)
    }

    /// Records the intents of new topics again if an abort has come between them and the creation.
    async fn renew_intents(&self, mut intents: Vec<(&str, Uuid)>) -> Result<(), ClusterError> {
        let store = &self.claims.store;
        store.sync().await?;
        intents.retain(|(name, _)| {
            matches!(store.intent(name), Ok(None))
                && store.state(name).is_ok_and(|state| state.stage == Stage::Vacant)
        });
        store.put_intents(&intents).await
    }

    /// Ends the claims of deleted topics without ids, which would fit new topics with their names.
    async fn forget_deleted(&self, names: &[&str]) -> Result<(), ClusterError> {
        let copies = Copies::of(&self.claims);
        let deleted = copies.deleted(names).await?;
        copies.end_transactions(&deleted).await?;
        let deleted = deleted.into_iter().filter(|state| state.is_of(Uuid::nil()));
        let vacant = deleted.map(|state| state.then(Stage::Vacant)).collect();
        self.config.mandate().check().await?;
        copies.advance_all(vacant).await.map(drop)
    }

    fn plan<'a>(
        &self,
        new: &'a NewCopy<'a>,
        (defaults, replicas): (TopicSettings, i16),
        brokers: i16,
    ) -> Planned<'a> {
        let replicas =
            new.replicas.unwrap_or_else(|| new.source_replicas.unwrap_or(1).min(brokers).max(replicas));
        let none = TopicSettings::default();
        let at = AtTarget { cluster: Some(&defaults), chosen: &self.wanted, chosen_replicas: None };
        let source = configs::Topic { configs: new.source.unwrap_or(&none), replicas: None };
        let copy = configs::Topic { configs: &defaults, replicas: Some(replicas) };
        let copied = configs::compare(source, copy, at)
            .changes
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)));
        let (known, unknown): (Vec<_>, Vec<_>) =
            copied.partition(|(name, _)| defaults.all.is_empty() || defaults.all.contains_key(name));
        let unmet = unknown
            .into_iter()
            .map(|(name, value)| UnappliedChange::new(&(name, Some(value)), Cause::NotStored, &defaults));
        let chosen = self.wanted.clone().into_iter().filter(|(name, _)| !is_own(name, &defaults));
        let mut planned = Planned {
            new,
            replicas,
            overrides: known.into_iter().chain(chosen).collect(),
            defaults: defaults.clone(),
            unmet: unmet.collect(),
        };
        let lacking = held::lacking(&planned.settings());
        planned
            .overrides
            .extend(lacking.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
        planned
    }

    /// Plans a topic without the source's configs that the target refuses, given its response to one without any. The first look at
    /// the copy reports them.
    async fn accepted<'a>(
        &self,
        new: &'a NewCopy<'a>,
        plain: (TopicSettings, i16),
        brokers: i16,
    ) -> Result<Planned<'a>, Denied> {
        let replicas = plain.1;
        let mut planned = self.plan(new, plain, brokers);
        if let Err(PartitionError::Fatal(fatal)) =
            self.check_properties(&self.own_properties(&planned.defaults))
        {
            return Err(Denied::Unsupported(fatal.reason));
        }
        if planned.overrides.is_empty() && planned.replicas == replicas {
            return Ok(planned);
        }
        let mut shown = self.validate(planned.creatable(1)).await;
        if matches!(shown, Err(Denied::Refused { .. })) {
            shown = self.leave_out(&mut planned).await;
        }
        // Some targets answer a validation with their defaults, so only another override counts.
        let (shown, _) = shown?.unwrap_or_default();
        for (name, value) in configs::overrides(&shown) {
            let asked = planned.overrides.get(&name).filter(|asked| !is_same(asked, &value));
            planned.unmet.extend(
                asked.map(|asked| {
                    UnappliedChange::new(&(name, Some(asked.clone())), Cause::NotStored, &shown)
                }),
            );
        }
        Ok(planned)
    }

    /// Removes the configs that the target refuses. A chosen one may go only if it accepts what the target has anyway.
    async fn leave_out(&self, planned: &mut Planned<'_>) -> Created {
        let defaults = &planned.defaults;
        let source = planned.new.source;
        let is_optional = |name: &String, value: &mut String| match defaults.value(name) {
            _ if !self.wanted.contains_key(name) => true,
            Some(default) => is_same(default, value),
            None => !defaults.all.is_empty() && source.is_some_and(|source| source.all.contains_key(name)),
        };
        let optional: Vec<_> = planned.overrides.extract_if(.., is_optional).collect();
        let mut shown = self.validate(planned.creatable(1)).await?;
        for (name, value) in optional {
            planned.overrides.insert(name.clone(), value);
            match self.validate(planned.creatable(1)).await {
                Err(denied @ Denied::Refused { .. }) => {
                    let value = planned.overrides.remove(&name);
                    planned.unmet.push(UnappliedChange::new(
                        &(name, value),
                        Cause::Refused(denied),
                        &planned.defaults,
                    ));
                }
                checked => shown = checked?,
            }
        }
        Ok(shown)
    }

    /// Validates the number of partitions if it is the highest so far. Each one counts against the controller's quota.
    async fn check_partitions(&self, planned: &Planned<'_>) -> Result<(), Denied> {
        let partitions = planned.new.partitions;
        let tried = Arc::clone(&self.validated.lock().partitions);
        let mut tried = tried.lock().await;
        if partitions <= tried.accepted.max(1) {
            return Ok(());
        } else if tried.refused.is_some_and(|refused| partitions >= refused) {
            drop(tried);
            return self.validate(planned.creatable(partitions)).await.map(drop);
        }
        let result = self.validate(planned.creatable(partitions)).await;
        match result {
            Ok(_) => tried.accepted = partitions,
            Err(_) => tried.refused = Some(partitions),
        }
        result.map(drop)
    }

    async fn validate(&self, topic: CreatableTopic) -> Created {
        self.claims.create(vec![topic], true).await.pop().ok_or_else(incomplete)?
    }

    /// Returns the chosen configs that a topic with these configs cannot store.
    pub(super) fn own_properties(&self, topic: &TopicSettings) -> BTreeMap<String, String> {
        self.wanted.clone().into_iter().filter(|(name, _)| is_own(name, topic)).collect()
    }

    /// Returns a source's configs with those that the user has chosen for its copy.
    pub(in crate::mirror) fn with_chosen(&self, mut source: TopicSettings) -> TopicSettings {
        source
            .all
            .extend(self.wanted.iter().map(|(name, value)| (name.clone(), Setting::new(Some(value), None))));
        source
    }

    fn with_own(&self, mut topic: TopicSettings) -> TopicSettings {
        let own = self.own_properties(&topic).into_iter();
        topic.all.extend(own.map(|(name, value)| (name, Setting::new(Some(&value), None))));
        topic
    }

    /// Creates the state topic unless it exists.
    pub(super) async fn create_state_topic(&self) -> Result<(), Denied> {
        self.has_state_topic.get_or_try_init(|| self.claims.prepare_state_topic(false)).await.copied()
    }
}

impl Planned<'_> {
    fn replicas(&self) -> Option<i16> {
        (self.replicas > 0).then_some(self.replicas)
    }

    fn creatable(&self, partitions: i32) -> CreatableTopic {
        let configs = self.overrides.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        requests::topic(self.new.name, partitions, self.replicas(), configs)
    }

    fn settings(&self) -> TopicSettings {
        let mut configs = self.defaults.clone();
        for (name, value) in &self.overrides {
            let stored =
                self.unmet.iter().find(|one| one.change.0 == *name).and_then(|one| one.shown.as_ref());
            let setting = configs.all.entry(name.clone()).or_default();
            *setting = Setting::new(Some(stored.unwrap_or(value)), setting.default.as_deref());
        }
        configs
    }
}

/// Returns true for the configs of modules.
fn is_own(name: &str, topic: &TopicSettings) -> bool {
    name.starts_with(PREFIX) || (shapes_records(name) && !topic.all.contains_key(name))
}
