//! Takes a Produce request through its steps. Each step may answer some batches, and later steps see only the others.
//!
//! 1. The gate admits the request, which fixes its era and its rules.
//! 2. Between two waves, the batches for topics of the other cluster are refused.
//! 3. After a switch, producer ids are translated, and retries from before the switch are answered.
//! 4. The rules judge the batches.
//! 5. The rest goes to the leaders, as it has arrived if no step has changed it.

use std::sync::Arc;

use bytes::Bytes;
use verbatim_net::server::relay::{Closed, Frame};
use verbatim_protocol::Request;
use verbatim_protocol::api::EncodeError;
use verbatim_protocol::messages::ProduceRequest;
use verbatim_protocol::outgoing::Outgoing;
use verbatim_protocol::request::{Decoded, RequestHead};
use verbatim_switch::{Effect, Era, Pass};

use super::{Forwarder, admit, forwarded, upstream};
use crate::continued::Key;
use crate::ends::BatchLengths;
use crate::leaders::Leaders;
use crate::produce::{self, Judged, Refused};
use crate::rules::Rules;
use crate::translation::producers;
use crate::upstream::expected::Forwarded;
use crate::upstream::framed;

/// The first version of Produce that can begin a transaction (KIP-890).
const BEGINNING_FROM: i16 = 12;
/// The values of `acks`.
const NO_ACKS: i16 = 0;
const LEADER_ACK: i16 = 1;

impl<'a> Forwarder<'a> {
    pub(super) async fn produce(&mut self, mut frame: Frame<'a>) -> Result<(), Closed> {
        let Decoded { head, request: Request::Produce(mut request) } =
            self.requests.decode(&mut frame).await?
        else {
            return Err(Closed::because("the request is not of its API"));
        };
        let Some((pass, rules)) = self.admit_write(&request, frame.version).await? else { return Ok(()) };
        let (era, split) = (Arc::clone(&pass.era), pass.split.clone());
        let mut sent = self.note_write(&frame, &request, pass);
        sent.detour = self.keep_order(&era, &head, &request).await?;
        let leaders = match sent.has_acks_0 {
            true => Box::pin(self.look_up_leaders(&era, &request)).await?,
            false => Leaders::default(),
        };

        let mut refused = match &split {
            Some(split) => Box::pin(self.refuse_foreign_writes(split, &mut request)).await?,
            None => Refused::default(),
        };
        sent.first_batches = self.translate_producers(&era, &mut request, &mut refused).await?;
        let judged = produce::judge(self.shared, &era, rules, request, frame.version, refused).await;
        let mut judged = judged.map_err(Closed::because)?;
        self.unforwarded.withhold(&mut judged);
        self.send_write(frame, &head, judged, &leaders, sent).await
    }

    /// Returns what the response needs to know about the request as the client has sent it.
    fn note_write(&self, frame: &Frame<'a>, request: &ProduceRequest, pass: Pass) -> Forwarded<'a> {
        request.transactional_id.iter().for_each(|id| self.shared.switch.usage.renew(id));
        Forwarded {
            producer: producers::id(request),
            written: self.shared.target.as_ref().map(|_| BatchLengths::of(request)).unwrap_or_default(),
            has_acks_0: request.acks == NO_ACKS,
            ..forwarded(frame, Arc::clone(&pass.era), Some(pass))
        }
    }

    async fn translate_producers(
        &mut self,
        era: &Arc<Era>,
        request: &mut ProduceRequest,
        refused: &mut Refused,
    ) -> Result<Vec<Key>, Closed> {
        let (shared, pool) = (self.shared, self.session.upstream(era).await.map_err(upstream)?);
        if era.number == 0 {
            return Ok(Vec::new());
        }
        Ok(Box::pin(producers::translate(shared, era, request, pool, refused)).await)
    }

    async fn send_write(
        &mut self,
        frame: Frame<'a>,
        head: &RequestHead,
        judged: Judged,
        looked_up: &Leaders,
        mut sent: Forwarded<'a>,
    ) -> Result<(), Closed> {
        let (era, is_changed) = (Arc::clone(&sent.era), judged.is_changed());
        let Judged { mut request, refused, sequences, enlarged, .. } = judged;
        (sent.sequences, sent.enlarged) = (sequences, enlarged);
        if sent.has_acks_0 && self.shared.translates() {
            // A cut-over must know that the broker has the records.
            request.acks = LEADER_ACK;
        } else if !is_changed && era.number == 0 && looked_up.is_empty() {
            return self.send(framed(frame.bytes), sent).await;
        }
        if sent.has_acks_0 && request.topic_data.is_empty() {
            return self.respond(Bytes::new()).await;
        }
        let encode = |(node, part)| {
            Ok((
                node,
                Outgoing::produce(frame.version, frame.correlation_id, head.client_id.as_deref(), part)?,
            ))
        };
        let parts = self.by_leader(&era, request, looked_up).await?.into_iter().map(encode);
        let parts = parts.collect::<Result<_, EncodeError>>().map_err(Closed::because)?;
        if !refused.is_empty() && !sent.has_acks_0 {
            sent.refused = Some((refused, frame.reserved));
        }
        self.send_parts(parts, sent).await
    }

    /// Waits at the gate and for the rules. Returns `None` if the client gives the request up.
    async fn admit_write(
        &mut self,
        request: &ProduceRequest,
        version: i16,
    ) -> Result<Option<(Pass, Arc<Rules>)>, Closed> {
        let begun = request.transactional_id.as_ref().filter(|_| version >= BEGINNING_FROM);
        let (shared, begun) = (self.shared, begun.map_or("", |id| id.as_str()));
        let admitted = async {
            // An error for the partitions would let later requests overtake this one.
            let topics = Vec::from_iter(request.topic_data.iter().map(|topic| topic.name.as_str()));
            let pass = admit(shared, &self.application, Effect::Writes(&topics), begun).await?;
            Ok((pass, Arc::clone(&shared.rules.borrow())))
        };
        // Only a producer without acknowledgements takes its records for sent when it closes.
        match (request.acks, self.requests.has_closed()) {
            (NO_ACKS, _) => admitted.await.map(Some),
            (_, true) => Ok(None),
            (_, false) => self.requests.unless_closed(admitted).await.transpose(),
        }
    }
}
