//! Decides which replica of a partition without a leader has the most data.

use super::{CopyStatus, ReplicaStatus};

impl ReplicaStatus {
    /// Returns the end of its records from the source, or of its log if that is unknown.
    pub(crate) fn copied_end(&self) -> Option<i64> {
        self.last_epoch_end.or(self.end)
    }

    /// Returns true if it has newer records than the other one. After a truncation of the source, the longer log is the older one.
    pub(crate) fn is_ahead_of(&self, other: &Self) -> bool {
        match self.last_epoch.zip(other.last_epoch) {
            Some((own, others)) if own != others => own > others,
            _ => self.copied_end() > other.copied_end(),
        }
    }
}

impl CopyStatus {
    /// Returns the replicas whose ends are known, beginning with the one that should lead. Among equal ones, stock brokers come
    /// first, because the controller does not elect a host whose data folder was replaced.
    pub(crate) fn ranking(&self) -> Vec<&ReplicaStatus> {
        let mut known: Vec<&ReplicaStatus> =
            self.replicas.iter().filter(|replica| replica.end.is_some()).collect();
        // Hosts report no epoch. Those with one must be in order before others are placed among them.
        known.sort_by_key(|replica| (replica.is_host, replica.last_epoch.is_none()));
        let mut ranking: Vec<&ReplicaStatus> = Vec::new();
        for replica in known {
            let place = ranking.iter().position(|other| replica.is_ahead_of(other));
            ranking.insert(place.unwrap_or(ranking.len()), replica);
        }
        ranking
    }

    /// Returns the brokers that may have any data, because they do not answer.
    pub(crate) fn silent(&self) -> Vec<i32> {
        let silent = self.replicas.iter().filter(|replica| replica.end.is_none() && !replica.lacks_log);
        silent.map(|replica| replica.broker).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_epoch_counts_before_the_end() {
        let stock = |broker, epoch, copied, end| ReplicaStatus {
            last_epoch: Some(epoch),
            last_epoch_end: Some(copied),
            end: Some(end),
            ..ReplicaStatus::new(broker, false)
        };
        let host = |end: Option<i64>| ReplicaStatus {
            end,
            is_host: true,
            lacks_log: end.is_none(),
            ..ReplicaStatus::new(100, false)
        };
        let cases = [
            (vec![stock(1, 1, 90, 90), stock(2, 1, 100, 100)], vec![2, 1], vec![]),
            (vec![stock(1, 1, 100, 100), stock(2, 3, 90, 90)], vec![2, 1], vec![]),
            // Broker 1 has accepted records as the leader.
            (vec![stock(1, 1, 90, 120), stock(2, 1, 100, 100)], vec![2, 1], vec![]),
            (vec![host(Some(100)), stock(1, 1, 100, 100)], vec![1, 100], vec![]),
            (vec![stock(1, 1, 100, 100), host(Some(101))], vec![100, 1], vec![]),
            (vec![host(None), ReplicaStatus::new(2, false), stock(1, 1, 5, 5)], vec![1], vec![2]),
        ];
        for (replicas, expected, silent) in cases {
            let copy = CopyStatus { replicas, ..CopyStatus::default() };
            let ranking: Vec<i32> = copy.ranking().iter().map(|replica| replica.broker).collect();
            assert_eq!((ranking, copy.silent()), (expected, silent), "{copy:?}");
        }
    }
}
