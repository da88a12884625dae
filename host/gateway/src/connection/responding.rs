//! The half of a connection that reads the broker's responses.
//!
//! It edits them and passes them on in order, and between waves removes the groups and transactions of the other cluster from lists.
//! It closes the connection if a write with `acks=0` has failed, or if a change is answered after the lease has ended.

mod noting;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;

use bytes::{Buf, BufMut as _, Bytes, BytesMut};
use futures_util::future::{OptionFuture, select_all};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep_until, timeout};
use verbatim_net::Reader;
use verbatim_net::server::relay::{BUFFER_BYTES, Closed, Reserved, Responses};
use verbatim_protocol::frame::LENGTH_BYTES;
use verbatim_protocol::messages::{
    DescribeConfigsRequest, DescribeQuorumRequest, FetchRequest, MetadataRequest, ProduceRequest,
};
use verbatim_protocol::shape::addresses;
use verbatim_protocol::{ApiKey, response};
use verbatim_switch::{Location, Operation};

use super::editing::{edited, in_clients_version, raised, with_withheld};
use super::{hidden_addresses, parts};
use crate::brokers::BrokerId;
use crate::clients::throttling::Throttling;
use crate::clients::uses::{self, FetchSession};
use crate::clusters::Role;
use crate::messages;
use crate::messages::api::{self, Destination};
use crate::produce::Turns;
use crate::shared::Shared;
use crate::translation::pieces::FetchPieces;
use crate::translation::{aliases, former_brokers, leader_epochs};
use crate::upstream::expected::Expected;
use crate::upstream::forwarded::{Forwarded, Kind, Source, Write};
use crate::upstream::{NO_LEASE, framed};

/// The most that a connection holds of a response to Fetch, or of another one that it need not change.
const PIECE_BYTES: usize = 256 << 10;

struct Responder<'a> {
    shared: &'a Shared,
    client: Responses<'a, Shared>,
    /// Tells the forwarding half that the client gets no more responses. Once it is used, responses are discarded.
    broken: Option<oneshot::Sender<Closed>>,
    brokers: BTreeMap<BrokerId, BufReader<Reader>>,
    /// The broker whose response is being read.
    current: BrokerId,
    turns: Turns,
    fetched: FetchSession,
    throttling: Throttling<'a>,
    /// True once the gateway has refused a batch of this connection for good.
    has_refused: bool,
}

/// Writes the responses in order, until the queue ends or the broker closes the connection.
pub(super) async fn respond<'a>(
    shared: &'a Shared,
    client: Responses<'a, Shared>,
    mut queue: mpsc::Receiver<Expected<'a>>,
    broken: oneshot::Sender<Closed>,
) -> Result<(), Closed> {
    let mut responder = Responder {
        shared,
        client,
        broken: Some(broken),
        brokers: BTreeMap::new(),
        current: (Role::Bootstrap, -1),
        turns: Turns::default(),
        fetched: FetchSession::default(),
        throttling: Throttling::new(&shared.clusters.switch.usage),
        has_refused: false,
    };
    // Watch for a closed broker connection only after a response to the client. A broker closes it after a refused
    // login, and the client must still get that refusal.
    let mut is_watching = false;
    loop {
        let expiry = OptionFuture::from(responder.throttling.expiry().map(|at| Box::pin(sleep_until(at))));
        let next = tokio::select! {
            biased;
            next = queue.recv() => next,
            () = responder.until_readable(), if is_watching => queue.try_recv().ok(),
            Some(()) = expiry => {
                responder.throttling.end();
                continue;
            }
        };
        let Some(next) = next else { return Ok(()) };
        is_watching = matches!(next, Expected::Response(_) | Expected::Ready(_));
        Box::pin(responder.handle(next)).await?;
    }
}

impl<'a> Responder<'a> {
    /// Waits until a broker sends something or closes the connection.
    async fn until_readable(&mut self) {
        match self.brokers.len() {
            0 => std::future::pending().await,
            _ => _ = select_all(self.brokers.values_mut().map(|broker| Box::pin(broker.fill_buf()))).await,
        }
    }

    async fn handle(&mut self, expected: Expected<'a>) -> Result<(), Closed> {
        match expected {
            Expected::From(node, reader) => {
                _ = self.brokers.insert(node, BufReader::with_capacity(BUFFER_BYTES, reader))
            }
            Expected::Retired(node, writer) => drop((self.brokers.remove(&node), writer)),
            Expected::Reached(gateway) => _ = gateway.send(()),
            Expected::Own(node, mut gateway) => {
                let length = tokio::select! {
                    biased;
                    length = self.length(node) => length?,
                    // The request was dropped, and its late response must not pass for that of another one.
                    () = gateway.closed() => {
                        self.brokers.remove(&node);
                        return Ok(());
                    }
                };
                let _reserved = self.client.reserve(length).await?;
                _ = gateway.send(self.whole(length).await?);
            }
            Expected::Ready(frame) => {
                self.write(frame).await;
                self.client.done();
            }
            Expected::Response(mut request) => {
                if !self.is_recalled(&mut request).await {
                    self.pass_on(&request).await?;
                    self.client.done();
                }
            }
        }
        Ok(())
    }

    /// Waits for the response to a fetch, unless a switch comes first. The connections to the former cluster are useless then.
    async fn is_recalled(&mut self, request: &mut Forwarded<'a>) -> bool {
        let Kind::Fetch { recalled } = &mut request.kind else { return false };
        let is_recalled = tokio::select! {
            biased;
            () = self.until_readable() => {
                recalled.close();
                recalled.try_recv().is_ok()
            }
            result = &mut *recalled => result.is_ok(),
        };
        if is_recalled {
            self.brokers.clear();
        }
        is_recalled
    }

    /// Reads the responses to all parts of a request. The first has this length.
    async fn joined(
        &mut self,
        request: &Forwarded<'a>,
        brokers: &[BrokerId],
        mut length: usize,
    ) -> Result<(Bytes, Vec<Reserved<'a>>), Closed> {
        let mut frames = Vec::new();
        let mut reserved = Vec::new();
        let mut others = brokers.iter().skip(1);
        loop {
            reserved.push(self.client.reserve(length).await?);
            let frame = self.whole(length).await?;
            check_order(request, &frame)?;
            let frame = raised::<ProduceRequest>(request, request.lowered(), frame)?;
            let frame = aliases::for_client(
                &self.shared.clusters,
                &self.shared.brokers,
                request,
                self.current.0,
                frame,
            )
            .map_err(|error| malformed(request, error))?;
            if brokers.len() == 1 {
                return Ok((frame, reserved));
            }
            frames.push(frame);
            let Some(node) = others.next() else { break };
            length = self.length(*node).await?;
            self.shared.counters.response_bytes.add(length);
        }
        let joined = parts::join(request.api.key, request.version, request.correlation_id, frames);
        Ok((joined.map_err(Closed::because)?, reserved))
    }

    /// Returns true if a switch may have gone on without this gateway. Only the response to a read may pass then.
    fn is_late(&self, request: &Forwarded<'a>) -> Result<bool, Closed> {
        let is_late =
            request.pass.as_ref().is_some_and(|pass| !self.shared.clusters.switch.gate.honors(pass));
        if is_late && !request.api.only_reads() { Err(Closed::because(NO_LEASE)) } else { Ok(is_late) }
    }

    async fn pass_on(&mut self, request: &Forwarded<'a>) -> Result<(), Closed> {
        let brokers = match &request.source {
            Source::Brokers(brokers) => brokers,
            Source::Joined(response) => {
                self.shared.counters.response_bytes.add(response.len() + LENGTH_BYTES);
                return self.pass_on_whole(request, response.clone()).await;
            }
        };
        let first = brokers.first().ok_or_else(|| Closed::because("no broker has got its request"))?;
        if let Some(pass) = request.pass.as_ref().filter(|_| !request.api.only_reads()) {
            self.throttling.note_change(&request.application, pass.admitted);
        }
        let length = self.length(*first).await?;
        let key = request.api.key;
        self.shared.counters.response_bytes.add(length + LENGTH_BYTES);
        let translated = request.api.shapes().filter(|_| self.shared.clusters.translates());
        // The broker has chosen the records before it sends the length, so a later switch does not concern them.
        let is_in_time = !self.is_late(request)?;
        let is_large_fetch = key == api::FETCH && length > PIECE_BYTES && brokers.len() == 1;
        if addresses::shape(key, request.version).is_none()
            && (translated.is_none() || is_large_fetch && is_in_time)
            && !request.write().is_some_and(Write::is_judged)
            && request.withheld.is_none()
            && !matches!(key, api::DESCRIBE_CONFIGS | api::DESCRIBE_QUORUM)
        {
            let era = (!request.eras.are_several()).then_some(request.eras.of_epochs(""));
            let pieces = translated
                .map(|shapes| FetchPieces::new(shapes, request.version, era, self.location(request)));
            return self.stream(request, length, pieces).await;
        }
        let (frame, _reserved) = self.joined(request, brokers, length).await?;
        self.pass_on_whole(request, frame).await
    }

    /// Returns the cluster whose response is being read.
    fn location(&self, request: &Forwarded<'a>) -> Location {
        if self.current.0 == self.shared.clusters.side(&request.eras.rest).role {
            Location::Home
        } else {
            Location::Away
        }
    }

    async fn pass_on_whole(&mut self, request: &Forwarded<'a>, mut frame: Bytes) -> Result<(), Closed> {
        let is_late = self.is_late(request)?;
        let translated = request.api.shapes().filter(|_| self.shared.clusters.translates());
        let changing = translated.and(ApiKey::from_number(request.api.key));
        for topic in changing.map(|key| uses::changed(key, request.version, &frame)).unwrap_or_default() {
            self.shared.clusters.switch.usage.note_access(&request.application, Operation::Write, &topic);
        }
        if let Some(shapes) = translated {
            let mut response = shapes.response(request.version, frame).map_err(Closed::because)?;
            if let Destination::Listing(items) = request.api.destination
                && request.eras.away.is_some()
            {
                response = items.filtered(&response, |item| {
                    self.shared.owner(&request.eras, item) == self.location(request)
                });
            }
            self.note(request, &response);
            if let Kind::ListOffsets(searches) = &request.kind
                && !searches.is_empty()
            {
                Box::pin(searches.correct(&self.shared.clusters.switch, &request.eras, &mut response)).await;
            }
            if request.has_acks_0() {
                // Like a broker, close the connection, so that a producer with `acks=0` refreshes its metadata.
                if messages::errors(&response).any(|code| code != 0) {
                    self.give_up(Closed::because("a write with acks=0 has failed"));
                }
                return Ok(());
            }
            leader_epochs::for_client(&request.eras, request.api.key, &mut response);
            frame = response.into_frame();
        }
        let frame = with_withheld(request, self.edit(request, frame, is_late)?)?;
        let frame = in_clients_version(request.conversion.as_deref(), frame)?;
        self.write(framed(frame)).await;
        Ok(())
    }

    async fn write(&mut self, bytes: impl Buf) {
        if self.broken.is_some()
            && let Err(closed) = self.client.write(bytes).await
        {
            self.give_up(closed);
        }
    }

    /// Closes the connection once the changes in flight are answered. A switch must wait for them too.
    fn give_up(&mut self, reason: Closed) {
        _ = self.broken.take().map(|broken| broken.send(reason));
    }

    /// Makes the changes for which a response must be decoded.
    fn edit(&mut self, request: &Forwarded<'a>, frame: Bytes, is_late: bool) -> Result<Bytes, Closed> {
        let Shared { clusters, brokers, problems, .. } = self.shared;
        if let Some(write) = request.write().filter(|write| write.is_judged()) {
            return edited::<ProduceRequest>(request, frame, |response| {
                write.enlarged.explain(clusters, problems, &request.eras, response);
                write.refused.iter().for_each(|(refused, _)| refused.restore(response));
                self.turns.apply(&write.sequences, response);
            });
        }
        match ApiKey::from_number(request.api.key) {
            Some(ApiKey::Fetch) if is_late => {
                edited::<FetchRequest>(request, frame, leader_epochs::remove_records)
            }
            Some(ApiKey::Metadata) if former_brokers::has_former(&request.eras) => {
                edited::<MetadataRequest>(request, frame, |response| {
                    former_brokers::add_former(
                        brokers,
                        clusters.side(&request.eras.rest).role,
                        &request.eras,
                        response,
                    )
                })
            }
            Some(ApiKey::DescribeConfigs) => {
                edited::<DescribeConfigsRequest>(request, frame, hidden_addresses::configs)
            }
            Some(ApiKey::DescribeQuorum) => {
                edited::<DescribeQuorumRequest>(request, frame, hidden_addresses::controllers)
            }
            _ => Ok(frame),
        }
    }

    /// Passes on a response piece by piece, so that a slow client slows down its broker's connection instead of using memory.
    async fn stream(
        &mut self,
        request: &Forwarded<'a>,
        length: usize,
        mut pieces: Option<FetchPieces>,
    ) -> Result<(), Closed> {
        let size = length.min(PIECE_BYTES);
        let _reserved = self.client.reserve(size).await?;
        let mut piece = BytesMut::with_capacity(size);
        while piece.len() < size.min(size_of::<i32>()) {
            self.read(&mut piece, size).await?;
        }
        check_order(request, &piece)?;
        let head = i32::try_from(length).unwrap_or(i32::MAX).to_be_bytes();
        let mut head = &head[..];
        let mut left = length;
        while piece.len() < left {
            let ready = pieces.as_mut().map_or(Ok(piece.len()), |pieces| pieces.translate(&mut piece));
            let ready = ready.map_err(|error| malformed(request, error))?;
            self.write(Buf::chain(std::mem::take(&mut head), piece.get(..ready).unwrap_or_default())).await;
            piece.copy_within(ready.., 0);
            piece.truncate(piece.len() - ready);
            left -= ready;
            self.read(&mut piece, left).await?;
        }
        // Note the offsets and uses before the last piece, because the client can act on the response once it has that.
        if let Some(mut pieces) = pieces {
            let outline = pieces.translate(&mut piece).and_then(|_| pieces.finish());
            self.note(request, &outline.map_err(|error| malformed(request, error))?);
        }
        self.write(Buf::chain(head, piece)).await;
        Ok(())
    }

    /// Waits for the next response, which may take as long as the client is willing to wait.
    async fn length(&mut self, node: BrokerId) -> Result<usize, Closed> {
        self.current = node;
        let length = self.broker()?.read_i32().await.map_err(lost)?;
        usize::try_from(length).map_err(|_| lost(io::ErrorKind::InvalidData.into()))
    }

    async fn whole(&mut self, length: usize) -> Result<Bytes, Closed> {
        let mut frame = BytesMut::with_capacity(length);
        while frame.len() < length {
            self.read(&mut frame, length).await?;
        }
        Ok(frame.freeze())
    }

    /// Reads once, until the buffer has at most this length.
    async fn read(&mut self, buffer: &mut BytesMut, length: usize) -> Result<(), Closed> {
        let room = length.saturating_sub(buffer.len());
        let stall_max = self.shared.limits.stall_max;
        match timeout(stall_max, self.broker()?.read_buf(&mut buffer.limit(room))).await {
            Ok(Ok(1..)) => Ok(()),
            Ok(Ok(0)) => Err(lost(io::ErrorKind::UnexpectedEof.into())),
            Ok(Err(error)) => Err(lost(error)),
            Err(elapsed) => Err(lost(elapsed.into())),
        }
    }

    fn broker(&mut self) -> Result<&mut BufReader<Reader>, Closed> {
        self.brokers.get_mut(&self.current).ok_or_else(|| lost(io::ErrorKind::NotConnected.into()))
    }
}

/// Checks that a response belongs to the request. A mismatched one could reveal the brokers' real addresses.
fn check_order(request: &Forwarded<'_>, frame: &[u8]) -> Result<(), Closed> {
    let is_expected = response::correlation_id(frame) == Some(request.correlation_id);
    is_expected
        .then_some(())
        .ok_or_else(|| Closed::because("its broker has answered another request than the next one"))
}

fn malformed(request: &Forwarded<'_>, error: impl Display) -> Closed {
    Closed::because(format!("its broker's response of API {} is malformed: {error}", request.api.key))
}

fn lost(error: io::Error) -> Closed {
    Closed::because(format!("its broker has not sent a whole response: {error}"))
}
