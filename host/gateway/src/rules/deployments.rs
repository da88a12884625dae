//! Presents the topics of the cluster to the `module` commands, and stores their changes for all gateways.
//!
//! It also refuses the modules and keys that a gateway cannot apply, such as those that drop records or need an exact topic.

mod confirmation;
mod releases;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::time::timeout;
use verbatim_client::cluster::{self, At, Partition, PartitionInfo};
use verbatim_client::fetch::{FetchOnce, FetchPosition, Stop};
use verbatim_client::table::offset;
use verbatim_engine::Module;
use verbatim_modules::gateway::{DROPS, Selection, topic_id};
use verbatim_modules::site::{Edit, Properties, Site};
use verbatim_modules::{Modules, Requester, StoreError, Topics};
use verbatim_protocol::names::GATEWAYS_TOPIC as TOPIC;
use verbatim_switch::{Entry, Era, Stage};
use verbatim_topics::deployments::{Distribution, Previous};
use verbatim_topics::patterns::Patterns;
use verbatim_topics::properties::{DEFAULT_MODULE, selects};
use verbatim_topics::{TopicKeys, module_keys};

use crate::clusters::{Clusters, Side};

/// How many of a partition's latest offsets a rule is tried on, and how they are read.
const SAMPLE_OFFSETS: i64 = 20;
const SAMPLE: FetchOnce = FetchOnce { wait: Duration::ZERO, bytes_max: 256 << 10, read_committed: false };
/// The time for which a command waits for the copy of the rules at the other cluster.
const COPY_MAX: Duration = Duration::from_secs(5);

/// The time for which a status waits for the list of topics.
const LIST_MAX: Duration = Duration::from_secs(2);

/// The view of one command.
pub(crate) struct Deployments {
    clusters: Arc<Clusters>,
    modules: Arc<Modules>,
    era: Arc<Era>,
    runtime: Handle,
    /// The topics that the gateway's own user may see, and those among them that have moved in a wave.
    partitions: BTreeMap<String, Vec<PartitionInfo>>,
    away: BTreeSet<String>,
}

impl Deployments {
    pub(crate) fn read(
        clusters: Arc<Clusters>,
        modules: Arc<Modules>,
        runtime: Handle,
    ) -> anyhow::Result<Self> {
        let eras = clusters.switch.gate.eras();
        let era = Arc::clone(&eras.rest);
        let mut away = BTreeSet::new();
        runtime.block_on(clusters.side(&era).read_table())?;
        let mut partitions = runtime.block_on(list(clusters.side(&era)))?;
        if let Some(other) = eras.away.as_ref().and(clusters.other_side(&era)) {
            let mut moved = runtime.block_on(list(other))?;
            moved.retain(|name, _| eras.is_away(eras.of_topic(name)));
            away.extend(moved.keys().cloned());
            partitions.append(&mut moved);
        }
        Ok(Self { clusters, modules, era, runtime, partitions, away })
    }

    fn side(&self) -> &Side {
        self.clusters.side(&self.era)
    }

    /// Writes records, and checks that no live migration has copied the rules without them.
    async fn write(&self, entries: &[Entry]) -> anyhow::Result<()> {
        let check = async || {
            let route = self.era.link.read_route().await?;
            ensure!(
                route.era == self.era.number && route.stage < Stage::Holding,
                "a live migration is switching the gateways: repeat the command"
            );
            Ok(())
        };
        check().await?;
        self.era.link.write(entries).await?;
        check().await
    }

    async fn sample(&self, topic: &str, leader: &PartitionInfo) -> Result<Bytes, Stop> {
        let side = self.clusters.other_side(&self.era).filter(|_| self.away.contains(topic));
        let cluster = &side.unwrap_or(self.side()).cluster;
        let partition = Partition { topic: topic.to_owned(), index: leader.index };
        let (start, end) = tokio::try_join!(
            offset(cluster, &partition, At::Earliest),
            offset(cluster, &partition, At::Latest)
        )
        .map_err(Stop::Failed)?;
        let from = FetchPosition { offset: end.saturating_sub(SAMPLE_OFFSETS).max(start), last_epoch: -1 };
        Ok(cluster.fetch_once(&partition, from, leader.leader_epoch, SAMPLE).await?.batches)
    }

    async fn confirm(&self, module: Option<&str>, requester: &dyn Requester) -> anyhow::Result<()> {
        confirmation::wait(self.side(), module, requester)
            .await
            .context("the change is recorded, but not complete")?;
        if let Err(error) =
            timeout(COPY_MAX, self.clusters.switch.copy_rules()).await.map_err(Into::into).flatten()
        {
            requester.report(format!(
                "the copy of the rules at the other cluster is not current yet; the gateways keep trying: {error:#}"
            ));
        }
        Ok(())
    }

    async fn change(
        &self,
        name: &str,
        change: &Distribution,
        requester: &dyn Requester,
    ) -> anyhow::Result<()> {
        let side = self.side();
        if matches!(change, Distribution::Confirm) {
            return self.confirm(None, requester).await;
        }
        let (id, entries) = side.read_table().await?.modules.changing(name, change);
        for entry in entries {
            self.write(&[entry]).await?;
        }
        requester.report("waiting for all gateways of the cluster".to_owned());
        self.confirm(Some(name), requester).await?;
        let is_same = side.table().modules.deployments.get(name).map(|deployed| &deployed.id) == id.as_ref();
        ensure!(is_same, "another command has changed the module meanwhile: see `verbatim module status`");
        Ok(())
    }
}

impl Topics for Deployments {
    fn of_mode(&self, module: &str, exact: bool) -> Vec<String> {
        self.properties()
            .into_iter()
            .filter(|(_, properties)| !exact && !properties.is_empty() && selects(properties, module))
            .map(|(topic, _)| topic)
            .collect()
    }

    fn keys(&self, module: &str, described: &str) -> Vec<TopicKeys> {
        self.properties()
            .into_iter()
            .filter_map(|(topic, properties)| {
                Selection::new(properties).ok()?.keys(&topic, &self.modules, (module, described))
            })
            .collect()
    }

    fn site(&self) -> Option<&dyn Site> {
        Some(self)
    }

    fn name_of(&self, id: (u64, u64)) -> Option<String> {
        self.partitions.keys().find(|name| topic_id(name) == id).cloned()
    }
}

impl Site for Deployments {
    /// Includes deleted topics with rules, which apply again to a new topic of the name.
    fn properties(&self) -> BTreeMap<String, Properties> {
        let table = self.side().table();
        let all = self.partitions.keys().cloned().chain(table.topics().into_keys());
        all.map(|topic| (topic.clone(), table.covered(&topic))).collect()
    }

    fn is_in_cluster(&self) -> bool {
        true
    }

    fn is_distributed(&self, name: &str) -> bool {
        let table = self.side().table();
        name == DEFAULT_MODULE || table.modules.deployments.contains_key(name)
    }

    fn latest_batches(&self, topic: &str, partitions: usize) -> Vec<Bytes> {
        let leaders = self.partitions.get(topic).into_iter().flatten().take(partitions);
        leaders.filter_map(|leader| self.runtime.block_on(self.sample(topic, leader)).ok()).collect()
    }

    fn check(
        &self,
        topics: &BTreeMap<String, Properties>,
        _: &str,
        module: &Module,
    ) -> Result<(), (String, String)> {
        let check = |topic: &str, properties: &Properties| {
            let first = self.partitions.get(topic).and_then(|partitions| partitions.first());
            if let Some(Err(Stop::Failed(error))) =
                first.map(|first| self.runtime.block_on(self.sample(topic, first)))
                && error.is_unauthorized()
            {
                return Err("grant the user of the gateway's --command-config Read on the topic".to_owned());
            }
            if !module.inspect().description.supports_normal {
                return Err("the module judges only exact topics, which a gateway does not have".to_owned());
            }
            // No trial finds these, because they name particular records.
            let drops = |(key, value): &(&String, &String)| {
                key.starts_with("redact.drop.") && !value.is_empty()
                    || ["redact.json.invalid", "schema-registry.invalid"].contains(&key.as_str())
                        && *value == "drop"
            };
            if let Some((key, _)) = properties.iter().find(drops) {
                return Err(format!("with {key}, {DROPS}"));
            }
            module_keys::check_limits(properties).and_then(|()| Selection::new(properties.clone()).map(drop))
        };
        topics.iter().try_for_each(|(topic, properties)| {
            check(topic, properties).map_err(|reason| (topic.clone(), reason))
        })
    }

    fn alter(&self, topic: &str, edit: Edit, validate_only: bool) -> Result<(), String> {
        let table = self.side().table();
        // What the topic has from patterns becomes its own, and so keeps its order.
        let mut properties = table.covered(topic);
        edit(&mut properties)?;
        let entries = if validate_only { Vec::new() } else { table.changing(topic, &properties) };
        self.runtime.block_on(self.write(&entries)).map_err(|error| format!("{error:#}"))
    }

    fn patterns(&self) -> Patterns {
        self.side().table().modules.patterns.clone()
    }

    fn check_releases(
        &self,
        needed: verbatim_modules::site::Ability,
        dry_run: bool,
        requester: &dyn Requester,
    ) -> Result<(), String> {
        self.runtime
            .block_on(self.refuse_earlier(needed, dry_run, requester))
            .map_err(|error| format!("{error:#}"))
    }

    fn keep_patterns(&self, entries: &[Entry]) -> Result<(), String> {
        let written = async { self.write(&self.side().read_table().await?.changing_patterns(entries)).await };
        self.runtime.block_on(written).map_err(|error| format!("{error:#}"))
    }

    fn previous(&self, name: &str) -> Result<Previous, StoreError> {
        Ok(self.runtime.block_on(self.side().read_table()).map_err(of_gateways)?.modules.previous(name))
    }

    fn distribute(
        &self,
        name: &str,
        change: Distribution,
        requester: &dyn Requester,
    ) -> Result<(), StoreError> {
        self.runtime.block_on(self.change(name, &change, requester)).map_err(of_gateways)
    }

    fn forwards(&self) -> bool {
        true
    }
}

/// Returns the configs of all topics, and the patterns. During an outage, the topics that only a pattern covers are missing.
pub(crate) async fn configs(side: &Side) -> (BTreeMap<String, Properties>, Patterns) {
    let listed = timeout(LIST_MAX, list(side)).await.ok().and_then(Result::ok).unwrap_or_default();
    let table = side.table();
    let all = listed
        .into_keys()
        .chain(table.topics().into_keys())
        .map(|topic| (topic.clone(), table.covered(&topic)));
    (all.collect(), table.modules.patterns.clone())
}

async fn list(side: &Side) -> anyhow::Result<BTreeMap<String, Vec<PartitionInfo>>> {
    let topics = side.cluster.topics(cluster::Topics::All).await;
    let topics =
        topics.map_err(|error| anyhow!("cannot list the topics of the cluster: {}", error.cause()))?;
    let topics = topics.into_iter().filter(|topic| !topic.internal && topic.name != TOPIC);
    Ok(topics.map(|topic| (topic.name, topic.partitions)).collect())
}

fn of_gateways(error: anyhow::Error) -> StoreError {
    StoreError::of_topic("change the module on all gateways", TOPIC, format!("{error:#}"))
}
