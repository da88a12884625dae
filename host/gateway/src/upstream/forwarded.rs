//! What the responding half of a connection must know about a forwarded request.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use verbatim_client::cluster::Partition;
use verbatim_net::server::relay::{Frame, Reserved};
use verbatim_protocol::Response;
use verbatim_switch::{Eras, Pass, Resource};

use crate::brokers::BrokerId;
use crate::clients::ends::BatchLengths;
use crate::messages::api::Api;
use crate::messages::conversion::Conversion;
use crate::produce::continued::Key;
use crate::produce::detours::Detour;
use crate::produce::{Enlarged, RefusedBatches, Sequences};

/// Held by each unanswered change. While any exists, the connections to brokers stay open, even if the client has gone.
pub(crate) type Unanswered = mpsc::Sender<!>;

pub(crate) struct Forwarded<'a> {
    pub(crate) api: &'static Api,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    pub(crate) eras: Arc<Eras>,
    pub(crate) application: Arc<str>,
    pub(crate) pass: Option<Pass>,
    pub(crate) unanswered: Option<Unanswered>,
    pub(crate) source: Source,
    /// True if the gateway has chosen any of its brokers.
    pub(crate) is_rerouted: bool,
    /// The results for the topics that the gateway has taken out of it.
    pub(crate) withheld: Option<Box<Response>>,
    /// Is set if `version` is not the client's.
    pub(crate) conversion: Option<Box<Conversion>>,
    pub(crate) kind: Kind<'a>,
}

/// Where its response comes from.
pub(crate) enum Source {
    /// Each has got a part of it.
    Brokers(Vec<BrokerId>),
    /// The gateway has collected the response itself.
    Joined(Bytes),
}

/// What only the responses of one API need.
pub(crate) enum Kind<'a> {
    Produce(Write<'a>),
    /// Only at a gateway with a second cluster.
    Fetch {
        /// Tells that the client gets the response of the next cluster instead.
        recalled: oneshot::Receiver<()>,
    },
    ListOffsets(Searches),
    Metadata {
        may_create_topics: bool,
    },
    Other,
}

#[derive(Default)]
pub(crate) struct Write<'a> {
    /// The version that the brokers have got instead, because they lack the client's.
    pub(crate) lowered: Option<i16>,
    /// True if its client expects no response.
    pub(crate) has_acks_0: bool,
    /// The id of an idempotent producer, as the client knows it.
    pub(crate) producer: Option<i64>,
    pub(crate) detour: Option<Detour>,
    pub(crate) lengths: BatchLengths,
    /// The batches that are their producers' first after a switch.
    pub(crate) first_batches: Vec<Key>,
    /// The refused batches, with the memory reservation of the request whose buffer they share.
    pub(crate) refused: Option<(RefusedBatches, Reserved<'a>)>,
    pub(crate) sequences: Sequences,
    pub(crate) enlarged: Enlarged,
}

/// The times that a ListOffsets request asks for, as far as they precede the move of their topics.
pub(crate) struct Searches(pub(crate) BTreeMap<Partition, i64>);

impl<'a> Forwarded<'a> {
    pub(crate) fn new(api: &'static Api, frame: &Frame<'a>, eras: Arc<Eras>, pass: Option<Pass>) -> Self {
        Self {
            api,
            version: frame.version,
            correlation_id: frame.correlation_id,
            eras,
            application: Arc::default(),
            pass,
            unanswered: None,
            source: Source::Brokers(Vec::new()),
            is_rerouted: false,
            withheld: None,
            conversion: None,
            kind: Kind::Other,
        }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = (Resource, &str)> {
        let all = self.pass.iter().flat_map(|pass| &pass.subject.names);
        all.map(|(resource, name)| (*resource, name.as_str()))
    }

    pub(crate) fn is_transacted(&self) -> bool {
        self.names().any(|(resource, _)| resource == Resource::TransactionalId)
    }

    pub(crate) const fn write(&self) -> Option<&Write<'a>> {
        match &self.kind {
            Kind::Produce(write) => Some(write),
            _ => None,
        }
    }

    pub(crate) fn has_acks_0(&self) -> bool {
        self.write().is_some_and(|write| write.has_acks_0)
    }

    /// Returns the version that the brokers have got, unless it is the client's.
    pub(crate) fn lowered(&self) -> Option<i16> {
        self.write()?.lowered
    }
}

impl Write<'_> {
    /// Returns true if the response must be decoded to add or adjust the verdicts of rules.
    pub(crate) fn is_judged(&self) -> bool {
        self.refused.is_some() || !self.sequences.is_empty() || !self.enlarged.is_empty()
    }
}
