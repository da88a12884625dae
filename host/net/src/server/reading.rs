//! The reading half of a connection: reads frames and admits requests.

use bytes::{Buf as _, Bytes, BytesMut};
use tokio::io::AsyncRead;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout_at};
use verbatim_protocol::api::ApiKey;
use verbatim_protocol::frame::{self, Length, LengthRead};
use verbatim_protocol::request::{self, RequestError, RequestHead};
use verbatim_protocol::response;
use verbatim_protocol::shape::ELEMENT_BYTES;

use super::connection::{Link, Pending};
use super::ended::Ended;
use super::event::Event;
use super::pace::{Pace, after};
use super::secured::{Answered, Login, REQUEST_BYTES_MAX};
use super::{Client, Reply, RequestContext, Service, Unserved};
use crate::transport::Reader;

/// The approximate memory of a request without its bytes and elements: its queue entry and its reply future.
const REQUEST_BYTES: usize = 1024;
/// The memory for the response to an element, in addition to [`ELEMENT_BYTES`], while the request waits for it.
const ANSWERED_BYTES: usize = 256;
/// Size of the length field before a frame.
const LENGTH_BYTES: usize = 4;

/// A frame, and its reserved bytes.
pub(super) struct Taken {
    pub(super) frame: Bytes,
    pub(super) held: usize,
}

/// The frames of a client, within the limits before and after its login.
pub(super) struct Frames {
    pub(super) reader: Reader,
    /// The bytes that were taken from the reader while a request waited.
    pub(super) ahead: BytesMut,
    pub(super) login: Login,
    pub(super) stopped: watch::Receiver<bool>,
    /// The deadline for the login and the first request, until both are done.
    handshake: Option<Instant>,
    largest: usize,
}

impl Frames {
    pub(super) fn new<S>(
        link: &Link<'_, S>,
        reader: Reader,
        login: Login,
        handshake: Instant,
        stopped: watch::Receiver<bool>,
    ) -> Self {
        if !login.is_complete() {
            link.account.move_to(&link.shared.login_budget);
        }
        Self { reader, ahead: BytesMut::new(), login, stopped, handshake: Some(handshake), largest: 0 }
    }

    /// Returns the next frame, or `None` if the peer has closed the connection or the server stops.
    pub(super) async fn next<S>(&mut self, link: &Link<'_, S>) -> Result<Option<Taken>, Ended> {
        let is_known = self.login.is_complete();
        // A read does not time out while requests keep arriving.
        if !is_known && self.handshake.is_some_and(|handshake| handshake <= Instant::now()) {
            return Err(Ended::NoHandshake(link.shared.config.handshake_max));
        }
        let mut reader = tokio::io::AsyncReadExt::chain(&*self.ahead, &mut self.reader);
        let taken = tokio::select! {
            biased;
            _ = self.stopped.wait_for(|stop| *stop) => None,
            taken = take_frame(link, &mut reader, self.handshake, is_known, self.largest) => taken?,
        };
        let left = reader.into_inner().0.len();
        self.ahead.advance(self.ahead.len().saturating_sub(left));
        Ok(taken.inspect(|taken| self.largest = self.largest.max(taken.frame.len())))
    }

    /// Counts the last frame as a request in flight. `was_known` is the state of the login before it.
    pub(super) fn admitted<S>(&mut self, link: &Link<'_, S>, was_known: bool) {
        if self.login.is_complete() && self.handshake.take().is_some() {
            link.ticket.spoke();
        }
        link.ticket.used();
        if self.login.is_complete() && !was_known {
            link.account.move_to(&link.shared.budget);
        }
        link.idle_tracker.begin();
    }
}

/// Reads and admits requests until the peer closes the connection, the server stops, or an error occurs.
pub(super) async fn read_requests<S: Service>(
    link: &Link<'_, S>,
    frames: &mut Frames,
    queue: mpsc::Sender<Box<Pending>>,
) -> Result<(), Ended> {
    while let Some(taken) = frames.next(link).await? {
        let was_known = frames.login.is_complete();
        // Boxed, because the service's future may be large, and most connections are idle.
        let (pending, refusal) = Box::pin(admit(link, &mut frames.login, taken)).await?;
        frames.admitted(link, was_known);
        if queue.send(Box::new(pending)).await.is_err() {
            break;
        }
        if let Some(refusal) = refusal {
            return Err(refusal);
        }
    }
    Ok(())
}

/// Decodes a request after reserving the memory for its elements, which is added to `held`.
pub(super) async fn decode<S>(
    link: &Link<'_, S>,
    checked: request::Checked,
    held: &mut usize,
) -> Result<request::Decoded, Ended> {
    let each = ELEMENT_BYTES.saturating_add(ANSWERED_BYTES);
    let more = checked.elements.saturating_mul(each).saturating_add(REQUEST_BYTES);
    link.account.take(more, *held, link.shared.config.room_wait_max).await?;
    *held = held.saturating_add(more);
    Ok(checked.decode()?)
}

/// Reads one frame. Returns `None` if the peer closed the connection between frames. A client is known if it is
/// authenticated, or need not be. `largest` is the size of its largest frame so far.
async fn take_frame<S>(
    link: &Link<'_, S>,
    reader: &mut (impl AsyncRead + Unpin),
    handshake: Option<Instant>,
    is_known: bool,
    largest: usize,
) -> Result<Option<Taken>, Ended> {
    let Some(length) = read_length(link, reader, handshake, is_known).await? else { return Ok(None) };
    link.mute.over().await;
    let taken = Box::pin(read_body(link, reader, length, handshake, largest)).await?;
    // The connection may have been muted while the frame was received.
    link.mute.over().await;
    Ok(Some(taken))
}

async fn read_length<S>(
    link: &Link<'_, S>,
    reader: &mut (impl AsyncRead + Unpin),
    handshake: Option<Instant>,
    is_known: bool,
) -> Result<Option<usize>, Ended> {
    let config = &link.shared.config;
    let bytes_max = config.request_bytes_max.min(if is_known { usize::MAX } else { REQUEST_BYTES_MAX });
    let mut length = Length::default();
    let mut due = after(link.idle_tracker.idle_left(config.idle_max));
    loop {
        let until = handshake.map_or(due, |handshake| handshake.min(due));
        match timeout_at(until, length.read(reader, bytes_max)).await {
            Ok(read) => match read? {
                LengthRead::Closed => return Ok(None),
                LengthRead::Whole(length) => return Ok(Some(length)),
                LengthRead::Begun => due = after(config.stall_max),
            },
            Err(_) if handshake.is_some_and(|handshake| handshake <= Instant::now()) => {
                return Err(Ended::NoHandshake(config.handshake_max));
            }
            Err(_) if length.is_begun() => return Err(Ended::Stalled(config.stall_max)),
            Err(_) => match link.idle_tracker.idle_left(config.idle_max) {
                left if left.is_zero() => return Err(Ended::Idle(config.idle_max)),
                left => due = after(left),
            },
        }
    }
}

/// Reads a frame's bytes into a buffer that grows with the received data, from up to twice the `largest` earlier frame.
async fn read_body<S>(
    link: &Link<'_, S>,
    reader: &mut (impl AsyncRead + Unpin),
    length: usize,
    handshake: Option<Instant>,
    largest: usize,
) -> Result<Taken, Ended> {
    let config = &link.shared.config;
    let mut body = BytesMut::new();
    let mut held = 0_usize;
    let mut pace = Pace::new(config.stall_max, length);
    while body.len() < length {
        let room = frame::growth(&body, length, largest);
        if room > 0 {
            let since = Instant::now();
            link.account.take(room, held, config.room_wait_max).await?;
            pace.waited(since);
            held = held.saturating_add(room);
            body.reserve(room);
        }
        let until = handshake.map_or(pace.due(), |handshake| handshake.min(pace.due()));
        match timeout_at(until, frame::read_some(reader, &mut body, length)).await {
            Ok(read) => pace.moved(read?),
            Err(_) if handshake.is_some_and(|handshake| handshake <= Instant::now()) => {
                return Err(Ended::NoHandshake(config.handshake_max));
            }
            Err(_) => return Err(Ended::Stalled(config.stall_max)),
        }
    }
    Ok(Taken { frame: body.freeze(), held })
}

/// Admits a request. Also returns the reason to close the connection after the response, if there is one.
async fn admit<S: Service>(
    link: &Link<'_, S>,
    login: &mut Login,
    taken: Taken,
) -> Result<(Pending, Option<Ended>), Ended> {
    let shared = link.shared;
    let Client { peer, listener, .. } = link.client;
    let Taken { frame, mut held } = taken;
    let keys = |mechanism, user: &str| Ok(Vec::from_iter(shared.service.scram_keys(mechanism, user)));
    if login.expects_bare() {
        let response = login.step(&frame, keys).await?.into_bare()?;
        return Ok((Pending::Ready { key: None, response, held }, None));
    }
    let checked = match request::check(&frame, shared.config.limits, |key| shared.service.serves(key)) {
        Err(RequestError::UnsupportedVersion { key: ApiKey::ApiVersions, version, correlation_id }) => {
            tracing::debug!(%peer, version, "ApiVersions version not served, answered with version 0");
            let bytes = frame.len().saturating_add(LENGTH_BYTES);
            shared.service.observe(Event::Received { key: ApiKey::ApiVersions, bytes });
            let response =
                response::unsupported_api_versions(correlation_id, |key| shared.service.serves(key))?;
            return Ok((Pending::Ready { key: Some(ApiKey::ApiVersions), response, held }, None));
        }
        Err(error @ RequestError::UnknownApi { key, .. }) => {
            login.check_time()?;
            let unserved = Unserved { key, frame, peer, principal: login.principal().clone() };
            let passed_on = if login.is_complete() { shared.service.pass_on(unserved).await } else { None };
            return match passed_on {
                Some(response) => Ok((Pending::Ready { key: None, response, held }, None)),
                None => Err(error.into()),
            };
        }
        checked => checked?,
    };
    let bytes = frame.len().saturating_add(LENGTH_BYTES);
    drop(frame);
    let RequestHead { key, .. } = checked.head;
    shared.service.observe(Event::Received { key, bytes });
    let request::Decoded { head, request } = decode(link, checked, &mut held).await?;
    if let Some(Answered { response, refusal }) = login.response(&request, head.version, keys).await? {
        let reply = Box::pin(std::future::ready(Reply::Answer(response)));
        return Ok((Pending::Reply { head, reply, held }, refusal));
    }
    let context = RequestContext { peer, listener, principal: login.principal().clone(), head: head.clone() };
    let reply = shared.service.admit(context, request).await;
    Ok((Pending::Reply { head, reply, held }, None))
}
