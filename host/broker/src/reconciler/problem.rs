//! The states in which a partition waits for something that this host cannot do.

/// A problem that is logged when a topic gets it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Problem {
    /// These brokers have data that this host has lost, and none of them can be elected safely.
    Behind(Vec<i32>),
    /// These brokers do not answer, and may have data that this host has lost.
    Silent(Vec<i32>),
    /// These brokers may have the only data of an ordinary partition.
    Unavailable(Vec<i32>),
    /// The boundary cannot be raised until these brokers have fetched.
    Unverified(Vec<i32>),
    /// These brokers with replicas are cordoned, which prevents changes.
    Cordoned(Vec<i32>),
    /// The configs that protect the copy on stock brokers differ from these.
    Unprotected(String),
    /// The copy has this number of stock replicas, and should have that one.
    FewReplicas(usize, usize),
    /// An ordinary partition has this number of replicas, and had that one.
    Reduced(usize, usize),
    /// The disk is full.
    DiskFull,
}

impl Problem {
    /// Returns the message, which is the same for all partitions with such a problem.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Behind(_) => {
                "other replicas have data that this host has lost, and it may have acknowledged more; start it with its newest data \
                 folder. If there is none, let the longest replica lead with `verbatim cluster elect`"
            }
            Self::Silent(_) => {
                "this host does not lead the copy until these brokers answer, because they may have data that it has lost; start them, \
                 or see `verbatim cluster status`"
            }
            Self::Unavailable(_) => {
                "a partition is unavailable because these brokers may have its only data; start them"
            }
            Self::Unverified(_) => {
                "the copy cannot follow its source to a new leader epoch until these brokers have fetched from this host; start them, \
                 or move their replicas to other brokers"
            }
            Self::Cordoned(_) => {
                "the leader epoch of a copy cannot be raised, because replicas are on cordoned brokers; move them with \
                 kafka-reassign-partitions, or remove cordoned.log.dirs"
            }
            Self::Unprotected(_) => {
                "the settings of a copy were changed, so stock brokers may delete its data or accept writes; set these through a stock \
                 broker"
            }
            Self::FewReplicas(..) => {
                "a copy has fewer replicas than wanted; it gets the others when more stock brokers run"
            }
            Self::Reduced(..) => {
                "a partition has fewer replicas than requested, because too few stock brokers accept replicas"
            }
            Self::DiskFull => {
                "the disk is full, so other brokers lead the copies that they have until it has room again"
            }
        }
    }

    pub(super) fn log(&self, topic: &str, partition: usize) {
        let message = self.kind();
        match self {
            Self::Behind(brokers) => tracing::error!(topic, partition, ?brokers, "{message}"),
            Self::Silent(brokers)
            | Self::Unavailable(brokers)
            | Self::Unverified(brokers)
            | Self::Cordoned(brokers) => tracing::warn!(topic, partition, ?brokers, "{message}"),
            Self::Unprotected(configs) => tracing::error!(topic, settings = configs, "{message}"),
            Self::FewReplicas(replicas, wanted) | Self::Reduced(replicas, wanted) => {
                tracing::warn!(topic, partition, replicas, wanted, "{message}");
            }
            Self::DiskFull => tracing::error!("{message}"),
        }
    }
}
