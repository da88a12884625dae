//! Creates the topics of direct copies. They get their final configs at once, because some targets never change any.

use std::collections::BTreeMap;

use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterError, Permit as _, Setting, TopicSettings};
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_protocol::topic_properties::PREFIX;

use super::Direct;
use crate::concurrently;
use crate::configs::{self, AtTarget, shapes_records};
use crate::direct::records::Stage;
use crate::direct::{Copies, held};
use crate::mirror::partition_error::PartitionError;
use crate::mirror::target::admin::NewCopy;
use crate::requests::{self, Created, Denied, incomplete};

/// Number of topics whose configs are validated at the same time.
const CHECKING_MAX: usize = 32;

/// A topic to create.
struct Planned<'a> {
    new: &'a NewCopy<'a>,
    replicas: i16,
    /// The target's defaults.
    defaults: TopicSettings,
    overrides: BTreeMap<String, String>,
}

impl Direct {
    pub(in crate::mirror::target) fn create_topics<'a>(
        &'a self,
        new: &'a [NewCopy<'a>],
        only_check: bool,
    ) -> BoxFuture<'a, Vec<Created>> {
        Box::pin(async move {
            self.create(new, only_check).await.unwrap_or_else(|denied| vec![Err(denied); new.len()])
        })
    }

    async fn create(&self, new: &[NewCopy<'_>], only_check: bool) -> Result<Vec<Created>, Denied> {
        let brokers = self.claims.brokers().await?;
        let plain = new.iter().map(|new| requests::topic(new.name, 1, new.replicas, [])).collect();
        let planned = new.iter().zip(self.claims.create(plain, true).await).map(|(new, plain)| {
            Box::pin(async move {
                let Some(plain) = plain? else { return Ok(None) };
                self.accepted(self.plan(new, plain, brokers)).await.map(Some)
            }) as BoxFuture<'_, Result<Option<Planned<'_>>, Denied>>
        });
        let (mut results, mut accepted) = (Vec::new(), Vec::new());
        for (place, planned) in concurrently(CHECKING_MAX, planned.collect()).await.into_iter().enumerate() {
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
        let created =
            self.claims.create(accepted.iter().map(|(_, one)| one.creatable()).collect(), false).await;
        let made = intents.into_iter().zip(&created).filter(|(_, created)| matches!(created, Ok(Some(_))));
        self.renew_intents(made.map(|(intent, _)| intent).collect()).await?;
        for ((place, _), created) in accepted.iter().zip(created) {
            results.get_mut(*place).into_iter().for_each(|result| result.clone_from(&created));
        }
        Ok(results)
    }

    /// Records the intents of new topics again if an abort has come between them and the creation.
    async fn renew_intents(&self, mut intents: Vec<(&str, Uuid)>) -> Result<(), ClusterError> {
        self.unclaimed().extend(intents.iter().map(|(name, _)| (*name).to_owned()));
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
        let (none, at) = (
            TopicSettings::default(),
            AtTarget { cluster: Some(&defaults), chosen: &self.wanted, chosen_replicas: None },
        );
        let source = configs::Topic { configs: new.source.unwrap_or(&none), replicas: None };
        let copy = configs::Topic { configs: &defaults, replicas: Some(replicas) };
        let copied = configs::compare(source, copy, at)
            .changes
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)));
        let known = copied.filter(|(name, _)| defaults.all.is_empty() || defaults.all.contains_key(name));
        let chosen = self.wanted.clone().into_iter().filter(|(name, _)| !is_own(name, &defaults));
        let mut planned =
            Planned { new, replicas, overrides: known.chain(chosen).collect(), defaults: defaults.clone() };
        let lacking = held::lacking(&planned.settings());
        planned
            .overrides
            .extend(lacking.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
        planned
    }

    /// Removes the source's configs that the target refuses. The first look at the copy reports them.
    async fn accepted<'a>(&self, mut planned: Planned<'a>) -> Result<Planned<'a>, Denied> {
        if let Err(PartitionError::Fatal(fatal)) =
            self.check_properties(&self.own_properties(&planned.defaults))
        {
            return Err(Denied::Unsupported(fatal.reason));
        }
        let check = async |planned: &Planned<'_>| {
            self.claims.create(vec![planned.creatable()], true).await.pop().ok_or_else(incomplete)?
        };
        match check(&planned).await {
            Err(Denied::Refused { .. }) => {}
            checked => return checked.map(|_| planned),
        }
        let copied: Vec<_> =
            planned.overrides.extract_if(.., |name, _| !self.wanted.contains_key(name)).collect();
        check(&planned).await?;
        for (name, value) in copied {
            planned.overrides.insert(name.clone(), value);
            match check(&planned).await {
                Err(Denied::Refused { .. }) => _ = planned.overrides.remove(&name),
                checked => _ = checked?,
            }
        }
        Ok(planned)
    }

    /// Returns the chosen configs that a topic with these configs cannot store.
    pub(super) fn own_properties(&self, topic: &TopicSettings) -> BTreeMap<String, String> {
        self.wanted.clone().into_iter().filter(|(name, _)| is_own(name, topic)).collect()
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
    fn creatable(&self) -> CreatableTopic {
        let configs = self.overrides.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        requests::topic(
            self.new.name,
            self.new.partitions,
            Some(self.replicas).filter(|replicas| *replicas > 0),
            configs,
        )
    }

    fn settings(&self) -> TopicSettings {
        let mut configs = self.defaults.clone();
        for (name, value) in &self.overrides {
            let setting = configs.all.entry(name.clone()).or_default();
            *setting = Setting::new(Some(value), setting.default.as_deref());
        }
        configs
    }
}

/// Returns true for the configs of modules.
fn is_own(name: &str, topic: &TopicSettings) -> bool {
    name.starts_with(PREFIX) || (shapes_records(name) && !topic.all.contains_key(name))
}
