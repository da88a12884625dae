//! Takes a Produce request through its steps. Each step may answer some batches, and later steps see only the others.
//!
//! 1. The gate admits the request, which fixes its eras and its rules.
//! 2. After a switch, producer ids are translated, and retries from before the switch are answered.
//! 3. The rules judge the batches.
//! 4. The rest goes to the leaders, as it has arrived if no step has changed it.
//!
//! A gateway that can switch or has switched forwards `acks=0` as `acks=1`, because a cut-over must know that the broker has the records.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use verbatim_net::server::relay::{Closed, Frame};
use verbatim_protocol::Request;
use verbatim_protocol::api::EncodeError;
use verbatim_protocol::messages::ProduceRequest;
use verbatim_protocol::outgoing::Outgoing;
use verbatim_protocol::request::{Decoded, RequestHead};
use verbatim_switch::{Eras, Pass, Resource};

use super::at_gate::Ticket;
use super::routing::LookedUp;
use super::{Forwarder, upstream};
use crate::clients::ends::BatchLengths;
use crate::messages::api::Api;
use crate::produce::continued::Key;
use crate::produce::{Judged, RefusedBatches};
use crate::translation::producers;
use crate::upstream::forwarded::{Forwarded, Kind, Write};
use crate::upstream::framed;

/// The first version of Produce that can begin a transaction (KIP-890).
pub(super) const BEGINNING_FROM: i16 = 12;
/// The values of `acks`.
const NO_ACKS: i16 = 0;
const LEADER_ACK: i16 = 1;

impl<'a> Forwarder<'a> {
    pub(super) async fn produce(&mut self, api: &'static Api, mut frame: Frame<'a>) -> Result<(), Closed> {
        let Decoded { head, request: Request::Produce(mut request) } =
            self.requests.decode(&mut frame).await?
        else {
            return Err(Closed::because("the request is not of its API"));
        };
        if self.shared.clusters.translates() {
            self.needs.note_batches(&request);
        }
        let Some(pass) = self.admit_write(api, &request, frame.version).await? else { return Ok(()) };
        let eras = Arc::clone(&pass.eras);
        let rules = Arc::clone(&self.shared.rules.borrow());
        let sent = Forwarded::new(api, &frame, Arc::clone(&eras), Some(pass));
        let mut write = self.note_write(&request);
        let mut refused = RefusedBatches::default();
        if self.may_be_misled(&sent) {
            Box::pin(self.follow_elections(&eras, &request)).await?;
            write.detour = self.keep_order(&eras, &head, &request).await?;
        }
        let leaders = match write.has_acks_0 {
            true => Box::pin(self.look_up_leaders(&eras, &request)).await?,
            false => LookedUp::new(),
        };
        write.first_batches = self.translate_producers(&eras, &mut request, &mut refused).await?;
        let unjudged = Judged::new(request, frame.version, Arc::clone(&self.watched_as), rules, refused);
        let judged = self.shared.judge().judge(&eras, unjudged).await;
        let mut judged = judged.map_err(Closed::because)?;
        self.unforwarded.withhold(&mut judged);
        self.send_write(frame, &head, judged, &leaders, sent, write).await
    }

    /// Returns what the response needs to know about the request as the client has sent it.
    fn note_write(&self, request: &ProduceRequest) -> Write<'a> {
        Write {
            producer: producers::id(request),
            lengths: self
                .shared
                .clusters
                .target
                .as_ref()
                .map(|_| BatchLengths::of(request))
                .unwrap_or_default(),
            has_acks_0: request.acks == NO_ACKS,
            ..Write::default()
        }
    }

    /// Translates producer ids and sequences: by the era of the transactional id if there is one, otherwise by that of
    /// each topic.
    async fn translate_producers(
        &mut self,
        eras: &Eras,
        request: &mut ProduceRequest,
        refused: &mut RefusedBatches,
    ) -> Result<Vec<Key>, Closed> {
        // Connect first: no module may see the records of a client whose login the cluster refuses.
        let shared = self.shared;
        let pool = self.session.upstream(self.session.chosen_era(eras)).await.map_err(upstream)?;
        let era_of = |topic: &str| match request.transactional_id.as_ref().filter(|id| !id.is_empty()) {
            Some(id) => eras.of(Resource::TransactionalId, id),
            None => eras.of_topic(topic),
        };
        let later = request.topic_data.iter().map(|topic| era_of(&topic.name)).filter(|era| era.number > 0);
        let later = BTreeMap::from_iter(later.map(|era| (era.number, era)));
        let mut first = Vec::new();
        for era in later.into_values() {
            let translated = producers::translate(
                &shared.clusters.switch,
                &shared.continued,
                (eras, era),
                request,
                pool,
                refused,
            );
            first.extend(Box::pin(translated).await);
        }
        Ok(first)
    }

    async fn send_write(
        &mut self,
        frame: Frame<'a>,
        head: &RequestHead,
        judged: Judged,
        looked_up: &LookedUp,
        mut sent: Forwarded<'a>,
        mut write: Write<'a>,
    ) -> Result<(), Closed> {
        let is_translated = sent.names().any(|(resource, name)| sent.eras.of(resource, name).number > 0);
        write.lowered = self.lowered_write(&sent);
        let is_translated = is_translated || write.lowered.is_some();
        let is_changed = judged.is_changed() || is_translated || self.may_be_misled(&sent);
        let Judged { mut request, refused, sequences, enlarged, .. } = judged;
        write.sequences = sequences;
        write.enlarged = enlarged;
        if write.has_acks_0 && self.shared.clusters.translates() {
            // A cut-over must know that the broker has the records.
            request.acks = LEADER_ACK;
        } else if !is_changed && looked_up.is_empty() {
            sent.kind = Kind::Produce(write);
            return self.send(framed(frame.bytes), sent).await;
        }
        if write.has_acks_0 && request.topic_data.is_empty() {
            return self.respond(Bytes::new()).await;
        }
        let version = write.lowered.unwrap_or(frame.version);
        let encode = |(node, part)| {
            Ok((node, Outgoing::produce(version, frame.correlation_id, head.client_id.as_deref(), part)?))
        };
        let parts = self.by_leader(&mut sent, request, looked_up).await?.into_iter().map(encode);
        let parts = parts.collect::<Result<_, EncodeError>>().map_err(Closed::because)?;
        if !refused.is_empty() && !write.has_acks_0 {
            write.refused = Some((refused, frame.reserved));
        }
        sent.kind = Kind::Produce(write);
        self.send_parts(parts, sent).await
    }

    /// Waits at the gate and for the rules, because an error for the partitions would let later requests overtake this one.
    async fn admit_write(
        &mut self,
        api: &'static Api,
        request: &ProduceRequest,
        version: i16,
    ) -> Result<Option<Pass>, Closed> {
        let has_acks_0 = request.acks == NO_ACKS;
        if !has_acks_0 && self.requests.has_closed() {
            return Ok(None);
        }
        let id = request
            .transactional_id
            .iter()
            .filter(|id| !id.is_empty())
            .map(|id| (Resource::TransactionalId, id.to_string()));
        let names = id
            .chain(request.topic_data.iter().map(|topic| (Resource::Topic, topic.name.to_string())))
            .collect();
        self.admit(Ticket {
            may_begin_transaction: version >= BEGINNING_FROM,
            has_acks_0,
            ..self.ticket(api, names)
        })
        .await
    }
}
