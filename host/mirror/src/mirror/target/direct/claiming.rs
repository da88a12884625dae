//! Makes a topic of the target a direct copy: one that a mirror has created, or one with a prefix of the source's records.

use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_wire::topic_properties::REWRITE;

use super::{Direct, of_target};
use crate::cluster::{At, Partition, TopicInfo, TopicSettings};
use crate::concurrently;
use crate::direct::held::is_held;
use crate::direct::records::{Checkpoint, Claim, Promotion, Settings};
use crate::inventory::now_ms;
use crate::mirror::audit::{Audit, stable};
use crate::mirror::config::OnDataLost;
use crate::mirror::peek::offset;
use crate::mirror::state::State;
use crate::mirror::target::keeper::{count, refused};
use crate::mirror::topic::Topic;
use crate::mirror::trouble::{Halt, Side, Trouble};
use crate::settings::is_copy;

/// Number of partitions whose ends are requested at the same time, and of those that are compared completely.
const ASKING_MAX: usize = 64;
const COMPARING_MAX: usize = 4;

impl Direct {
    /// Claims the topic `found` for a source with this number of partitions, unless it is claimed. Returns whether it
    /// existed before any mirror, if it was not claimed. A dry run only checks.
    pub(in crate::mirror) fn claim<'a>(
        &'a self,
        topic: &'a Topic,
        (found, partitions): (&'a TopicInfo, i32),
        is_dry: bool,
    ) -> BoxFuture<'a, Result<Option<bool>, Trouble>> {
        Box::pin(async move {
            if self.is_claimed(topic, found).await? {
                return Ok(None);
            }
            let real = self.claims.real_settings(&topic.copy).await.map_err(of_target)?;
            let is_new = self.claims.store.intent(&topic.copy).map_err(of_target)? == Some(topic.id)
                && self.is_empty(found).await?;
            let checkpoints = match is_new {
                true => Ok(Vec::new()),
                false => self.prefixes(topic, &real, (count(found), partitions)).await,
            };
            // Another mirror may have claimed it meanwhile, and written to it.
            if self.is_claimed(topic, found).await? {
                return Ok(None);
            }
            let checkpoints = checkpoints?;
            self.check_properties(&self.own_properties(&real))?;
            if !is_dry {
                self.store_claim(topic, found, self.settings_of(&real, is_new), checkpoints).await?;
            }
            Ok(Some(!is_new))
        })
    }

    /// Returns true unless the topic is an ordinary one, or was promoted and is to be continued from another source.
    async fn is_claimed(&self, topic: &Topic, found: &TopicInfo) -> Result<bool, Trouble> {
        let store = &self.claims.store;
        store.sync().await.map_err(of_target)?;
        let Some(claim) =
            store.claim(&topic.copy).map_err(of_target)?.filter(|claim| claim.topic_id == found.id)
        else {
            return Ok(false);
        };
        let is_promoted =
            store.get::<Promotion>(&claim, None).map_err(of_target)?.is_some_and(|one| one.is_complete);
        Ok(!(is_promoted && self.config.continues_existing && claim.source_topic_id != topic.id))
    }

    async fn is_empty(&self, found: &TopicInfo) -> Result<bool, Trouble> {
        let mut asked: Vec<BoxFuture<'_, _>> = Vec::new();
        for info in &found.partitions {
            let partition = Partition { topic: found.name.clone(), index: info.index };
            asked.push(Box::pin(async move {
                offset(Side::Target, &self.claims.cluster, &partition, At::Latest).await
            }));
        }
        let ends: Result<Vec<i64>, Trouble> = concurrently(ASKING_MAX, asked).await.into_iter().collect();
        // The brokers learn of a new topic one after the other.
        let ends = ends.map_err(|trouble| match trouble {
            Trouble::Halt(halt) => Trouble::Pass(halt.reason.into()),
            trouble => trouble,
        });
        Ok(ends?.iter().all(|end| *end == 0))
    }

    /// Compares an existing topic with the source, given both numbers of partitions. Returns the checkpoint of each one.
    async fn prefixes(
        &self,
        topic: &Topic,
        real: &TopicSettings,
        (ours, theirs): (i32, i32),
    ) -> Result<Vec<Checkpoint>, Trouble> {
        if is_copy(real) {
            let reason = format!("the destination's topic {} is an exact copy", topic.copy);
            return Err(Trouble::Halt(Halt {
                remedy: "Mirror without --direct.",
                ..Halt::not_exact(reason)
            }));
        } else if !self.config.continues_existing {
            let remedy = "If it is empty or has the source's first records, add --continue-existing. Otherwise, delete it or give \
                the copy another name (--rename).";
            let reason =
                format!("the destination already has a topic {}, which is not a direct copy", topic.copy);
            return Err(Trouble::Halt(Halt { remedy, ..Halt::not_exact(reason) }));
        }
        if ours > theirs {
            return Err(no_prefix(&topic.copy, &format!("it has {ours} partitions, the source {theirs}")));
        }
        let compared = (0..ours).map(|index| Box::pin(self.prefix(topic, index)) as BoxFuture<'_, _>);
        let compared: Result<Vec<(Checkpoint, bool)>, _> =
            concurrently(COMPARING_MAX, compared.collect()).await.into_iter().collect();
        let (checkpoints, matches): (Vec<_>, Vec<_>) = compared?.into_iter().unzip();
        if checkpoints.iter().any(|one| one.first_record.is_some()) && !matches.contains(&true) {
            return Err(no_prefix(&topic.copy, "they have no record in common"));
        }
        Ok(checkpoints)
    }

    /// Returns the checkpoint of a partition, and whether it has a record of the source.
    async fn prefix(&self, topic: &Topic, index: i32) -> Result<(Checkpoint, bool), Trouble> {
        let [partition, copy] =
            [&topic.name, &topic.copy].map(|name| Partition { topic: name.clone(), index });
        let (ours, target) = (stable(Side::Target, &self.claims.cluster, &copy).await?, &self.claims.cluster);
        let theirs = stable(Side::Source, &self.source, &partition).await?;
        let refuse = |why: &str| Err(no_prefix(&copy.to_string(), why));
        if offset(Side::Target, target, &copy, At::Latest).await? != ours.end {
            return Err(Trouble::Pass(
                format!("destination: {copy} has an open transaction, or is still written to").into(),
            ));
        } else if ours.end > theirs.end {
            return refuse(&format!("it ends at {}, the source at {}", ours.end, theirs.end));
        } else if ours.start > theirs.start && self.on_data_lost == OnDataLost::Stop {
            let (ours, theirs) = (ours.start, theirs.start);
            return refuse(&format!(
                "it begins at {ours}, the source at {theirs}, which only --on-data-lost skip accepts"
            ));
        } else if !ours.is_empty() && self.wanted.get(REWRITE).is_some_and(|value| value == "allow") {
            return refuse("its records have not passed the module");
        }
        let (source, is_compacted) = ((&self.source, &partition), topic.tombstone_retention().is_some());
        let audit = Audit {
            source,
            copy: (target, &copy),
            stable: theirs,
            is_compacted,
            rewriting: None,
            producer: None,
        };
        let found = audit.compare(ours.clone()).await?;
        if let Some((_, difference)) = found.difference {
            return refuse(&difference);
        } else if !found.has_match && found.last_record.is_some() {
            return refuse("they have no record in common");
        }
        let checkpoint = Checkpoint {
            end: ours.end,
            has_begun: !ours.is_empty(),
            first_record: (!ours.is_empty()).then_some(ours.start),
            last_record: found.last_record,
            segment_ms: i64::try_from(now_ms()).ok().filter(|_| ours.end > 0),
            source_start: ours.start,
            ..Checkpoint::default()
        };
        Ok((checkpoint, found.has_match))
    }

    /// Returns the record of a topic with these settings.
    fn settings_of(&self, real: &TopicSettings, is_new: bool) -> Settings {
        let mut settings = Settings { overrides: self.own_properties(real), ..Settings::default() };
        for (name, setting) in real.all.iter().filter(|(name, _)| is_held(name)) {
            let own = self
                .wanted
                .get(name)
                .filter(|_| is_new)
                .or(setting.value.as_ref().filter(|_| setting.is_override));
            settings.overrides.extend(own.map(|value| (name.clone(), value.clone())));
            settings.defaults.extend(setting.default.clone().map(|value| (name.clone(), value)));
        }
        settings
    }

    async fn store_claim(
        &self,
        topic: &Topic,
        found: &TopicInfo,
        settings: Settings,
        checkpoints: Vec<Checkpoint>,
    ) -> Result<(), Trouble> {
        self.create_state_topic()
            .await
            .map_err(|denied| refused("the state of the copy cannot be stored", &denied))?;
        let (store, (producer, marker_producer)) = (&self.claims.store, self.producers().await?);
        if self.is_claimed(topic, found).await? {
            return Ok(());
        }
        // Two mirrors that claim a new topic at the same time write the same records.
        let was_copy =
            store.claim(&topic.copy).map_err(of_target)?.is_some_and(|claim| claim.topic_id == found.id);
        let copy_id = if found.id.is_nil() || was_copy { Uuid::new_v4() } else { found.id };
        let claim =
            Claim { topic: topic.copy.clone(), copy_id, topic_id: found.id, source_topic_id: topic.id };

        let checkpoints: Vec<_> =
            checkpoints.into_iter().map(|one| Checkpoint { producer, marker_producer, ..one }).collect();
        let stored = (0..).zip(&checkpoints).map(|(index, one)| store.put(&claim, Some(index), Some(one)));
        futures_util::future::try_join_all(stored).await.map_err(of_target)?;
        store.put(&claim, None, Some(&settings)).await.map_err(of_target)?;
        store.put_claim(&claim).await.map_err(of_target)
    }
}

fn no_prefix(name: &str, why: &str) -> Trouble {
    let remedy = "Delete the topic or give the copy another name (--rename). The topic was not changed.";
    let reason = format!("the destination's {name} is not a prefix of the source: {why}");
    Trouble::Halt(Halt { state: State::Diverged, remedy, ..Halt::failed(reason) })
}
