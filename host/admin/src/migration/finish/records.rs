//! Finds the records and partitions that promoted topics lack, and records that they have twice.

use std::collections::BTreeMap;

use futures_util::TryFutureExt as _;
use verbatim_client::cluster::TopicInfo;
use verbatim_mirror::direct::Described;
use verbatim_mirror::mirror::stranded::Finder;
use verbatim_protocol::names::all_of;

use super::Moved;
use crate::migration::clusters::{Client, Clusters};
use crate::migration::report::{MovedTopic, Report};
use crate::migration::roles::{Role, Topic};
use crate::offsets::{Ends, by_topic, ends};

impl Moved<'_> {
    /// Lists the topics, and returns the ends of the source.
    pub(super) async fn check_records(&self, report: &mut Report) -> anyhow::Result<Ends> {
        let Clusters { source, target } = self.clusters;
        let listed: Vec<TopicInfo> = self.topics.iter().map(|topic| topic.source.clone()).collect();
        let now = source.with_address(ends(&source.cluster, &listed).await)?;
        let current = by_topic(&now);
        let reached = self.promoted.map(|promoted| by_topic(&promoted.source.ends)).unwrap_or_default();
        let mut stranded = Vec::new();
        let mut narrow = Vec::new();
        for topic in self.topics.iter().filter(|topic| !matches!(topic.role, Role::SourceIsCopy(_))) {
            let (name, Some(copy)) = (topic.name(), &topic.target) else { continue };
            let Some(ends) = current.get(name) else { continue };
            narrow.extend((copy.partitions.len() < ends.len()).then_some(name));
            match reached.get(name).filter(|reached| reached.len() == ends.len()) {
                Some(reached) => {
                    let grown =
                        reached.iter().zip(ends).enumerate().filter(|(_, (reached, end))| end > reached);
                    stranded.extend(
                        grown.map(|(index, (from, _))| format!("{name}-{index} from offset {from} on")),
                    );
                }
                None => stranded.extend(self.find_stranded(topic, copy, ends).await?),
            }
        }
        report.problems.extend((!narrow.is_empty()).then(|| format!(
            "{} has got more partitions at {} after the cut-over; add them at {} with kafka-topics.sh --alter", all_of(&narrow), source.address(), target.address()
        )));
        let from = source.address();
        let to = target.address();
        let caution = match self.config.live {
            Some(_) => {
                " (remove the records of the gateways' clients from the file first: they were not acknowledged, and have been sent again)"
            }
            None => "",
        };
        report.problems.extend((!stranded.is_empty()).then(|| format!(
            "records have reached {from} after the cut-over, and were not copied: {}; stop their producers, save the records with --back \
             --dry-run --save-stranded FILE, and produce them once with `verbatim replay FILE --bootstrap-server {to}`{caution}; this message \
             may remain afterwards",
            all_of(&stranded)
        )));
        let copies =
            self.topics.iter().filter_map(|topic| Some((topic.name().to_owned(), topic.copy.clone()?)));
        report.problems.extend(repeated(&copies.collect(), target));
        report.topics = self.list(current);
        Ok(now)
    }

    /// Describes the partitions of a source with these ends whose last records a promoted topic lacks.
    async fn find_stranded(
        &self,
        topic: &Topic,
        copy: &TopicInfo,
        ends: &[i64],
    ) -> anyhow::Result<Vec<String>> {
        let promoted_at = topic.copy.as_ref().and_then(|copy| copy.promoted_at.as_deref());
        // Without an id, the record of the promotion may be that of a deleted topic.
        if promoted_at == Some(ends) && !copy.id.is_nil() {
            return Ok(Vec::new());
        }
        let finder =
            Finder::new(self.clusters.source.cluster.config(), self.clusters.target.cluster.config());
        // Retention may remove records while they are read.
        let compare = || finder.compare((&topic.source, copy), promoted_at);
        let compared = compare().or_else(|_| compare()).await.map_err(anyhow::Error::msg)?;
        let stranded = compared.stranded.iter().filter(|one| one.from < one.to);
        Ok(stranded
            .map(|one| format!("{}-{} from offset {} on", one.topic, one.partition, one.from))
            .collect())
    }

    fn list(&self, ends: BTreeMap<String, Vec<i64>>) -> Vec<MovedTopic> {
        let new =
            |(topic, ends): (String, _)| (topic.clone(), MovedTopic { topic, ends, records: 0, bytes: 0 });
        let mut moved: BTreeMap<_, _> = ends.into_iter().map(new).collect();
        for one in self.promoted.iter().flat_map(|promoted| &promoted.snapshot.partitions) {
            if let Some(topic) = moved.get_mut(&one.topic) {
                topic.records = topic.records.saturating_add(one.records);
                topic.bytes = topic.bytes.saturating_add(one.bytes);
            }
        }
        moved.into_values().collect()
    }
}

/// Describes the records that a paused command has added to these topics after their promotion.
pub(in crate::migration) fn repeated(
    copies: &BTreeMap<String, Described>,
    target: &Client,
) -> Option<String> {
    let mut all = Vec::new();
    for (topic, copy) in copies.iter().filter(|(_, copy)| copy.promoted_at.is_some()) {
        all.extend(
            copy.repeated.iter().map(|(index, at)| format!("{topic}-{index} [{}, {})", at.start, at.end)),
        );
    }
    (!all.is_empty()).then(|| {
        format!(
            "a paused command has stored records a second time at {}: {}; consumers must skip these offsets, except for any records that applications have written in between",
            target.address(),
            all_of(&all)
        )
    })
}
