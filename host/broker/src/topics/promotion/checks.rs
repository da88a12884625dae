//! Finds the obstacles to a promotion.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use verbatim_protocol::promotion::{ABORT, BEHIND, MISSING_RECORDS, Obstacle, SourceActivity};

use crate::catalogue::properties::{self, PROMOTION, SOURCE_TOPIC_ID};
use crate::catalogue::values::text;
use crate::catalogue::{PartitionId, Topic};
use crate::errors::ApiError;
use crate::partition::Obstacles;
use crate::topics::Topics;

/// The maximum number of producers in an error message.
const NAMED_MAX: usize = 10;

/// The minimum number of leader epochs that remain after a promotion. The promotion uses one, and so does
/// each start of the host.
const EPOCHS_RESERVED: i32 = 1 << 20;

/// The minimum number of offsets that remain for markers and new records.
const OFFSETS_RESERVED: i64 = 1 << 32;

/// The maximum number of offsets that are filled with empty batches. A segment holds 2^31 offsets.
const GAP_MAX: i64 = 1 << 35;

impl Topics {
    /// Returns what mirrors have reported about the source of a copy, or `None` for other topics.
    pub(crate) fn source_activity(&self, name: &str) -> Option<SourceActivity> {
        let snapshot = self.catalogue.snapshot();
        let topic = snapshot.topic(name).filter(|topic| topic.config.exact)?;
        let readers = (0..topic.partitions).filter_map(|index| self.partitions.opened(topic, index).ok());
        let times = readers.map(|reader| {
            let silent = reader.unmirrored_for();
            // A mirror has nothing to report about a source without records and epochs.
            (
                reader.source_quiet_for(),
                silent,
                if reader.is_source_known() { silent } else { Duration::ZERO },
            )
        });
        let (quiet, silent, unconfirmed) =
            times.reduce(|one, other| (one.0.min(other.0), one.1.min(other.1), one.2.max(other.2)))?;
        // A mirror cannot report while its writes wait for a broker that has just failed, but it is running.
        if self.mirrors.may_be_stalled(silent, Instant::now()) {
            return Some(SourceActivity::new(quiet, Duration::ZERO, unconfirmed.max(silent)));
        }
        Some(SourceActivity::new(quiet, silent, unconfirmed))
    }

    /// Checks all partitions, and seals them if `seals` is true.
    pub(super) async fn check_all(&self, topic: &Topic, seals: bool) -> Result<Vec<Obstacles>, ApiError> {
        let prefix = self.catalogue.snapshot().producer_prefix;
        let mut all = Vec::new();
        let mut refused = Vec::new();
        let asked = (0..topic.partitions).map(|index| async move {
            let id = PartitionId { topic: topic.id, index };
            self.partitions.appender(id).call(move |worker| worker.obstacles(id, prefix, seals)).await?
        });
        for (index, obstacles) in (0..).zip(join_all(asked).await) {
            let obstacles = obstacles?;
            refused.extend(check(topic, index, &obstacles).err().map(|error| error.text));
            all.push(obstacles);
        }
        if refused.is_empty() {
            return Ok(all);
        }
        let more = refused.len().saturating_sub(NAMED_MAX);
        refused.truncate(NAMED_MAX);
        let more = if more == 0 { String::new() } else { format!("; and {more} more partitions") };
        Err(ApiError::policy(format!("{}{more}", refused.join("; "))))
    }

    pub(super) async fn unseal(&self, topic: &Topic) -> Result<(), ApiError> {
        for index in 0..topic.partitions {
            let id = PartitionId { topic: topic.id, index };
            self.partitions.appender(id).call(move |worker| worker.unseal(id)).await?;
        }
        Ok(())
    }
}

/// Returns true if the promotion accepts this word.
pub(super) fn accepts(topic: &Topic, word: &str) -> bool {
    let is_it = |one| one == word || (one == BEHIND && word != ABORT);
    properties::items(text(&topic.values, PROMOTION)).any(is_it)
}

/// Creates the refusal of a promotion.
pub(super) fn refusal(obstacle: Obstacle, text: String) -> ApiError {
    ApiError::policy(format!("{text}, {}", obstacle.token()))
}

// Commands of the releases 0.1.0 and 0.2.0 search these messages for "the end of its source is unknown", "offsets of its
// source", "transactions are open" and the remedies. These words must remain.
fn check(topic: &Topic, index: u32, obstacles: &Obstacles) -> Result<(), ApiError> {
    let place = format!("topic=`{}`, partition=`{index}`", topic.name);
    // A mirror sets the config even if its source has no topic ids.
    let is_unknown = obstacles.behind.is_none() && topic.values.contains_key(SOURCE_TOPIC_ID);
    if is_unknown && !accepts(topic, MISSING_RECORDS) {
        let text = format!(
            "the topic cannot be promoted while the end of its source is unknown, because no mirror has reported it to this leader: let \
             the mirror catch up, or discard missing offsets with {PROMOTION}={BEHIND}, {place}"
        );
        return Err(refusal(Obstacle::SourceUnknown, text));
    }
    let behind = obstacles.behind.unwrap_or(0);
    if behind > 0 && !accepts(topic, MISSING_RECORDS) {
        let text = format!(
            "the topic cannot be promoted while it lacks the last {behind} offsets of its source: let the mirror copy them, or discard \
             them with {PROMOTION}={BEHIND}, {place}"
        );
        return Err(refusal(Obstacle::Behind, text));
    }
    if !obstacles.open.is_empty() && !accepts(topic, ABORT) {
        let named: Vec<String> = obstacles
            .open
            .iter()
            .take(NAMED_MAX)
            .map(|(producer, first)| format!("producer {producer} since offset {first}"))
            .collect();
        let count = obstacles.open.len();
        let text = format!(
            "the topic cannot be promoted while transactions are open, {count} in all: {}; wait until they end at the source, or abort them with \
             {PROMOTION}={ABORT}, {place}",
            named.join(", ")
        );
        return Err(refusal(Obstacle::OpenTransactions, text));
    }
    check_limits(obstacles, &place).map_err(|error| refusal(Obstacle::Limit, error.text))
}

/// Checks the obstacles that an operator cannot accept.
fn check_limits(obstacles: &Obstacles, place: &str) -> Result<(), ApiError> {
    if obstacles.gap > GAP_MAX {
        let text = format!(
            "the topic cannot be promoted: at most {GAP_MAX} offsets may follow its last batch, offsets=`{}`, {place}; write a record \
             to the source first",
            obstacles.gap
        );
        return Err(ApiError::policy(text));
    }
    if let Some(id) = obstacles.own_ids.first() {
        let text = format!(
            "the topic cannot be promoted: a mirrored producer id has this host's own prefix, producer_id=`{id}`, {place}"
        );
        return Err(ApiError::policy(text));
    }
    let epoch = obstacles.epoch;
    let most = i32::MAX - EPOCHS_RESERVED;
    if epoch > most {
        let text = format!(
            "the topic cannot be promoted: its leader epoch must be at most {most}, because each start of the host increases it, \
             leader_epoch=`{epoch}`, {place}; it can still be read and mirrored, and its records can be copied into a new topic"
        );
        return Err(ApiError::policy(text));
    }
    let most = i64::MAX - OFFSETS_RESERVED;
    if obstacles.end > most {
        let text = format!(
            "the topic cannot be promoted: its end must be at most {most}, so that offsets remain for new records, end=`{}`, {place}; \
             it can still be read and mirrored, and its records can be copied into a new topic",
            obstacles.end
        );
        return Err(ApiError::policy(text));
    }
    Ok(())
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::catalogue::State;
    use crate::catalogue::topic_config::TopicConfig;
    use crate::catalogue::values::Values;

    #[test]
    fn an_open_transaction_names_its_producer() {
        let topic = Topic {
            name: "orders".to_owned(),
            id: uuid::Uuid::nil(),
            partitions: 1,
            values: Values::new(),
            config: TopicConfig::read(&Values::new()).unwrap(),
            inactive_keys: Default::default(),
            generation: 0,
            state: State::Live,
        };
        let obstacles = Obstacles { open: vec![(4242, 17)], ..Obstacles::default() };
        let error = check(&topic, 3, &obstacles).unwrap_err();
        assert_eq!(error.code.number(), 44);
        for part in ["4242", "17", "orders", "partition=`3`"] {
            assert!(error.text.contains(part), "{} lacks {part}", error.text);
        }
        let obstacles = Obstacles { own_ids: vec![77], ..Obstacles::default() };
        assert!(check(&topic, 0, &obstacles).unwrap_err().text.contains("77"));
        assert_eq!(check(&topic, 0, &Obstacles::default()), Ok(()));
        let obstacles = Obstacles { end: i64::MAX - 1, ..Obstacles::default() };
        assert!(check(&topic, 0, &obstacles).unwrap_err().text.contains("offsets remain for new records"));
        let obstacles = Obstacles { open: vec![(4242, 17)], behind: Some(3), ..Obstacles::default() };
        let accepting = |what: &str| Topic {
            values: Values::from([(PROMOTION.to_owned(), what.to_owned())]),
            ..topic.clone()
        };
        assert!(check(&accepting("abort"), 0, &obstacles).unwrap_err().text.contains("the last 3 offsets"));
        assert!(
            check(&accepting("behind"), 0, &obstacles).unwrap_err().text.contains("transactions are open")
        );
        assert_eq!(check(&accepting("behind, abort"), 0, &obstacles), Ok(()));
        assert_eq!(check(&accepting("missing-records,abort"), 0, &obstacles), Ok(()));
        let refused = check(&accepting("unresponsive-brokers,abort"), 0, &obstacles).unwrap_err();
        assert_eq!(Obstacle::all_in(&refused.text), [Obstacle::Behind]);
        let mut copy = topic;
        copy.values.insert(SOURCE_TOPIC_ID.to_owned(), "A".repeat(22));
        let refused = check(&copy, 0, &Obstacles::default()).unwrap_err().text;
        assert!(refused.contains("the end of its source is unknown"), "{refused}");
    }
}
