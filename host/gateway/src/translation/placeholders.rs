//! Keeps groups from noticing that a placeholder in their cluster is older than a partition, or is being renewed.

use std::time::Duration;

use tokio::time::sleep;
use verbatim_client::cluster::Partition;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::Resource;

use super::Exchange;
use crate::messages::{api, by_partition, field};

/// The pauses in which the coordinator learns of the partition.
const PAUSES_MS: [u64; 3] = [20, 200, 1_000];
const RENEWAL_PAUSE: Duration = Duration::from_millis(50);

impl Exchange<'_, '_> {
    pub(super) async fn with_placeholders(&mut self, request: Fields) -> anyhow::Result<Fields> {
        let eras = self.eras;
        let switch = &self.clusters.switch;
        let location = self.eras.location(self.era);
        if eras.away.is_none() || !self.is_commit() {
            return self.with_member(request).await;
        }
        let mut pauses = PAUSES_MS.into_iter();
        loop {
            let response = self.with_member(request.clone()).await?;
            let results = by_partition(&response, field::ERROR_CODE);
            let mut topics = unknown_topics(&results);
            topics.retain(|topic| {
                !eras.is_known(Resource::Topic, topic) || eras.location(eras.of_topic(topic)) != location
            });
            let Some(pause) =
                pauses.next().filter(|_| !topics.is_empty() && !switch.directory.is_silent(location.other()))
            else {
                return Ok(response);
            };
            switch.complete_placeholders(eras, &topics).await;
            if topics.iter().all(|topic| switch.directory.id_of(topic, location.other()).is_none()) {
                return Ok(response);
            }
            sleep(Duration::from_millis(pause)).await;
        }
    }

    /// Waits for the renewals that concern a request. Its topic ids must be translated afterwards.
    pub(crate) async fn outlast_renewals(&mut self, request: &Fields) -> anyhow::Result<()> {
        if self.eras.away.is_none() {
            return Ok(());
        }
        while (self.is_commit() || self.key == api::OFFSET_FETCH) && self.meets_renewal(request) {
            self.wait(sleep(RENEWAL_PAUSE)).await?;
        }
        Box::pin(self.clusters.switch.directory.follow_renewals(self.eras)).await;
        Ok(())
    }

    fn is_commit(&self) -> bool {
        [api::OFFSET_COMMIT, api::TXN_OFFSET_COMMIT].contains(&self.key)
    }

    /// Returns true if a commit could be deleted with a placeholder, or a consumer could miss its commit and be reset.
    fn meets_renewal(&self, request: &Fields) -> bool {
        let eras = self.eras;
        let names = Vec::from_iter(request.all(&[field::NAME]).map(|name| name.text()));
        eras.rest.link.renewals().iter().any(|renewal| {
            let is_placeholder = eras.is_away(eras.of_topic(&renewal.topic)) != eras.is_away(self.era);
            is_placeholder && must_wait(&names, self.is_commit(), &renewal.topic, renewal.is_abandoned)
        })
    }
}

/// Returns the topics of which a coordinator does not know a partition, given the error codes of a commit.
fn unknown_topics(results: &[(Partition, i64)]) -> Vec<&str> {
    let unknown = i64::from(ErrorCode::UnknownTopicOrPartition.number());
    let refused = results.iter().filter(|(_, code)| *code == unknown);
    let mut topics = Vec::from_iter(refused.map(|(partition, _)| partition.topic.as_str()));
    topics.dedup();
    topics
}

/// Returns true if a request for the commits of these topics waits while a placeholder is renewed. Without names, it means all.
///
/// Commits are safe once the command is dead, because the saved ones replace none.
fn must_wait(names: &[&str], is_commit: bool, renewed: &str, is_abandoned: bool) -> bool {
    !(is_commit && is_abandoned) && (names.is_empty() || names.contains(&renewed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_repeated_only_for_unknown_partitions() {
        let result = |topic: &str, index, code| (Partition { topic: topic.to_owned(), index }, code);
        let results =
            [result("a", 0, 0), result("a", 1, 3), result("a", 2, 3), result("b", 0, 27), result("c", 0, 3)];
        assert_eq!(unknown_topics(&results), ["a", "c"]);
    }

    #[test]
    fn only_the_commits_of_a_renewed_placeholder_wait() {
        let cases: [(&[&str], _, _, _); 6] = [
            (&["a", "renewed"], true, false, true),
            (&["a"], true, false, false),
            (&[], false, false, true),
            (&["renewed"], true, true, false),
            (&["renewed"], false, true, true),
            (&["a"], false, true, false),
        ];
        for case @ (names, is_commit, is_abandoned, expected) in cases {
            assert_eq!(must_wait(names, is_commit, "renewed", is_abandoned), expected, "{case:?}");
        }
    }
}
