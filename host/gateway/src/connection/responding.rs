//! The half of a connection that reads the broker's responses.

use std::io;

use bytes::{Buf, BufMut as _, Bytes, BytesMut};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use verbatim_net::Reader;
use verbatim_net::server::relay::{BUFFER_BYTES, Closed, Responses};
use verbatim_protocol::frame::LENGTH_BYTES;
use verbatim_protocol::messages::{
    DescribeConfigsRequest, DescribeQuorumRequest, FetchRequest, MetadataRequest, ProduceRequest,
};
use verbatim_protocol::protocol::Encodable;
use verbatim_protocol::shape::{Limits, addresses};
use verbatim_protocol::{ApiKey, RequestBody, Response, messages, response};

use super::hidden;
use crate::produce::Turns;
use crate::shared::Shared;
use crate::translation;
use crate::translation::uses::{self, FetchSession};
use crate::upstream::expected::{Expected, Forwarded};
use crate::upstream::{NO_LEASE, framed};

/// The most that a connection holds of a response that it need not change, such as that to Fetch.
const PIECE_BYTES: usize = 256 << 10;

struct Responder<'a> {
    shared: &'a Shared,
    client: Responses<'a, Shared>,
    /// Reports that the client gets no more responses. The later ones are discarded.
    broken: Option<oneshot::Sender<Closed>>,
    broker: Option<BufReader<Reader>>,
    turns: Turns,
    fetched: FetchSession,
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
        broker: None,
        turns: Turns::default(),
        fetched: FetchSession::default(),
    };
    // A broker closes the connection after a refused login, of which the client must still learn.
    let mut is_watching = false;
    loop {
        let next = tokio::select! {
            biased;
            next = queue.recv() => next,
            () = responder.stirs(), if is_watching => queue.try_recv().ok(),
        };
        let Some(next) = next else { return Ok(()) };
        is_watching = matches!(next, Expected::Response(_) | Expected::Ready(_));
        Box::pin(responder.handle(next)).await?;
    }
}

impl<'a> Responder<'a> {
    /// Waits until the broker sends something or closes the connection.
    async fn stirs(&mut self) {
        match &mut self.broker {
            Some(broker) => _ = broker.fill_buf().await,
            None => std::future::pending().await,
        }
    }

    async fn handle(&mut self, expected: Expected<'a>) -> Result<(), Closed> {
        match expected {
            Expected::From(reader) => self.broker = Some(BufReader::with_capacity(BUFFER_BYTES, reader)),
            Expected::Retired(writer) => drop(writer),
            Expected::Reached(gateway) => _ = gateway.send(()),
            Expected::Own(gateway) => {
                let length = self.length().await?;
                let _reserved = self.client.reserve(length).await?;
                _ = gateway.send(self.whole(length).await?);
            }
            Expected::Ready(frame) => {
                self.write(frame).await;
                self.client.done();
            }
            Expected::Response(request) => self.pass_on(&request).await.map(|()| self.client.done())?,
        }
        Ok(())
    }

    async fn pass_on(&mut self, request: &Forwarded<'a>) -> Result<(), Closed> {
        let (length, brokers) = (self.length().await?, &self.shared.brokers);
        self.shared.counters.response_bytes.add(length + LENGTH_BYTES);
        let (shape, key) = (addresses::shape(request.key, request.version), ApiKey::from_number(request.key));
        let (role, translated) = (
            self.shared.side(&request.era).role,
            translation::shapes(request.key).filter(|_| self.shared.translates(&request.era)),
        );
        let is_late = request.pass.as_ref().is_some_and(|pass| !self.shared.switch.gate.honors(pass));
        if is_late && !translation::only_reads(request.key) {
            return Err(Closed::because(NO_LEASE));
        }
        if shape.is_none()
            && translated.is_none()
            && !request.is_judged()
            && request.withheld.is_none()
            && !matches!(key, Some(ApiKey::DescribeConfigs | ApiKey::DescribeQuorum))
        {
            return self.stream(request, length).await;
        }
        let _reserved = self.client.reserve(length).await?;
        let mut frame = self.whole(length).await?;
        check_order(request, &frame)?;
        if let Some(shape) = shape {
            let replaced =
                addresses::replace((shape, request.version), frame, &brokers.host, |id, host, port| {
                    brokers.advertise(role, id, host, port)
                });
            frame = replaced.map_err(|error| {
                Closed::because(format!("its broker's response of API {} is malformed: {error}", request.key))
            })?;
        }
        if let Some(shapes) = translated {
            let mut response = shapes.response(request.version, frame).map_err(Closed::because)?;
            match key {
                Some(ApiKey::Produce) => uses::note_write(&request.era, &response, request.producer),
                Some(ApiKey::Fetch) => self.fetched.note(&request.era, &response),
                _ => {}
            }
            if request.is_unwanted {
                // A broker tells such a producer in the same way that it needs new metadata.
                if translation::errors(&response).any(|code| code != 0) {
                    self.give_up(Closed::because("a write with acks=0 has failed"));
                }
                return Ok(());
            }
            translation::logs::for_client(&request.era, request.key, &mut response);
            frame = response.into_frame();
        }
        let frame = with_withheld(request, self.edit(request, frame, is_late)?)?;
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
        match ApiKey::from_number(request.key) {
            _ if request.is_judged() => edited::<ProduceRequest>(request, frame, |response| {
                request.refused.iter().for_each(|(refused, _)| refused.restore(response));
                self.turns.apply(&request.sequences, response);
            }),
            Some(ApiKey::Fetch) if is_late => {
                edited::<FetchRequest>(request, frame, translation::logs::remove_records)
            }
            Some(ApiKey::Metadata) if translation::brokers::has_former(&request.era) => {
                edited::<MetadataRequest>(request, frame, |response| {
                    translation::brokers::add_former(self.shared, &request.era, response)
                })
            }
            Some(ApiKey::DescribeConfigs) => {
                edited::<DescribeConfigsRequest>(request, frame, hidden::configs)
            }
            Some(ApiKey::DescribeQuorum) => {
                edited::<DescribeQuorumRequest>(request, frame, hidden::controllers)
            }
            _ => Ok(frame),
        }
    }

    /// Passes on a response piece by piece, so that a slow client slows down its broker's connection instead of using memory.
    async fn stream(&mut self, request: &Forwarded<'a>, length: usize) -> Result<(), Closed> {
        let size = length.min(PIECE_BYTES);
        let _reserved = self.client.reserve(size).await?;
        let mut piece = BytesMut::with_capacity(size);
        while piece.len() < size.min(size_of::<i32>()) {
            self.read(&mut piece, size).await?;
        }
        check_order(request, &piece)?;
        let head = i32::try_from(length).unwrap_or(i32::MAX).to_be_bytes();
        self.write(Buf::chain(&head[..], piece.chunk())).await;
        let mut left = length - piece.len();
        while left > 0 {
            piece.clear();
            self.read(&mut piece, left.min(size)).await?;
            left -= piece.len();
            self.write(piece.chunk()).await;
        }
        Ok(())
    }

    /// Waits for the next response, which may take as long as the client is willing to wait.
    async fn length(&mut self) -> Result<usize, Closed> {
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
        let (room, stall_max) = (length.saturating_sub(buffer.len()), self.shared.limits.stall_max);
        match timeout(stall_max, self.broker()?.read_buf(&mut buffer.limit(room))).await {
            Ok(Ok(1..)) => Ok(()),
            Ok(Ok(0)) => Err(lost(io::ErrorKind::UnexpectedEof.into())),
            Ok(Err(error)) => Err(lost(error)),
            Err(elapsed) => Err(lost(elapsed.into())),
        }
    }

    fn broker(&mut self) -> Result<&mut BufReader<Reader>, Closed> {
        self.broker.as_mut().ok_or_else(|| lost(io::ErrorKind::NotConnected.into()))
    }
}

/// Checks that a response belongs to the request. Otherwise it might pass with the addresses that it contains.
fn check_order(request: &Forwarded<'_>, frame: &[u8]) -> Result<(), Closed> {
    let is_expected = response::correlation_id(frame) == Some(request.correlation_id);
    is_expected
        .then_some(())
        .ok_or_else(|| Closed::because("its broker has answered another request than the next one"))
}

/// Adds the results for the topics that the broker has not seen.
fn with_withheld(request: &Forwarded<'_>, frame: Bytes) -> Result<Bytes, Closed> {
    macro_rules! adding {
        ($($api:ident $request:ident $results:ident,)*) => {
            match request.withheld.as_deref() {
                $(Some(Response::$api(own)) => {
                    edited::<messages::$request>(request, frame, |all| all.$results.extend_from_slice(&own.$results))
                })*
                _ => Ok(frame),
            }
        };
    }
    adding! {
        Metadata MetadataRequest topics,
        CreateTopics CreateTopicsRequest topics,
        DeleteTopics DeleteTopicsRequest responses,
        DeleteRecords DeleteRecordsRequest topics,
        CreatePartitions CreatePartitionsRequest results,
        AlterConfigs AlterConfigsRequest responses,
        IncrementalAlterConfigs IncrementalAlterConfigsRequest responses,
    }
}

fn edited<R: RequestBody<Response: Encodable>>(
    request: &Forwarded<'_>,
    frame: Bytes,
    edit: impl FnOnce(&mut R::Response),
) -> Result<Bytes, Closed> {
    let mut response =
        response::decode::<R>(request.version, frame, Limits::RESPONSE).map_err(Closed::because)?;
    edit(&mut response);
    let mut frame = BytesMut::from(&request.correlation_id.to_be_bytes()[..]);
    // The header has no tagged fields.
    frame.put_bytes(0, usize::from(R::KEY.api().response_header_version(request.version) > 0));
    response.encode(&mut frame, request.version).map(|()| frame.freeze()).map_err(Closed::because)
}

fn lost(error: io::Error) -> Closed {
    Closed::because(format!("its broker has not sent a whole response: {error}"))
}
