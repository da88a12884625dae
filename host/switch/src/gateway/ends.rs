//! The highest offsets that the clients of a gateway have learned. If their cluster is lost, nothing else knows how far its logs went.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::records::last_report::TopicEnds;

/// The time after which a topic that no response has named is forgotten, as its use is.
const KEPT: Duration = Duration::from_secs(7 * 24 * 3_600);

#[derive(Debug, Default)]
pub struct Ends(Mutex<BTreeMap<String, (TopicEnds, Instant)>>);

impl Ends {
    /// Notes an offset that a partition has reached.
    pub fn raise(&self, topic: &str, index: i32, end: i64) {
        self.update(topic, |known| {
            let highest = known.ends.entry(index).or_insert(end);
            *highest = end.max(*highest);
        });
    }

    /// Notes the id of a topic. The offsets of an earlier topic with its name mean nothing.
    pub fn identify(&self, topic: &str, id: u128) {
        self.update(topic, |known| {
            if ![0, id].contains(&std::mem::replace(&mut known.id, id)) {
                known.ends.clear();
            }
        });
    }

    fn update(&self, topic: &str, change: impl FnOnce(&mut TopicEnds)) {
        let mut all = self.0.lock();
        let now = Instant::now();
        let (known, named) = match all.get_mut(topic) {
            Some(found) => found,
            None => all.entry(topic.to_owned()).or_insert((TopicEnds::default(), now)),
        };
        *named = now;
        change(known);
    }

    pub(crate) fn forget_old(&self) {
        self.0.lock().retain(|_, (_, named)| named.elapsed() < KEPT);
    }

    pub(crate) fn all(&self) -> BTreeMap<String, TopicEnds> {
        self.0.lock().iter().map(|(topic, (known, _))| (topic.clone(), known.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_end_falls_only_with_a_new_topic() {
        let ends = Ends::default();
        let of_orders = || ends.all().remove("orders").map(|found| Vec::from_iter(found.ends));
        [(0, 9), (1, 4), (0, 7)].into_iter().for_each(|(index, end)| ends.raise("orders", index, end));
        [1, 1].into_iter().for_each(|id| ends.identify("orders", id));
        assert_eq!(of_orders(), Some(vec![(0, 9), (1, 4)]));
        ends.identify("orders", 2);
        ends.raise("orders", 0, 3);
        assert_eq!(of_orders(), Some(vec![(0, 3)]));
    }
}
