//! The writing half of a connection: awaits replies and writes the responses in order.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::Poll;

use bytes::Buf;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use verbatim_protocol::api::ApiKey;
use verbatim_protocol::outgoing::Outgoing;
use verbatim_protocol::request::RequestHead;

use super::account::FREE_BYTES;
use super::connection::{Link, Pending};
use super::ended::Ended;
use super::event::Event;
use super::pace::Pace;
use super::{Reply, Service};

/// Awaits the replies in order and writes them until the queue ends.
pub(super) async fn write_responses<S: Service>(
    link: &Link<'_, S>,
    mut writer: impl AsyncWrite + Unpin,
    mut pending: mpsc::Receiver<Box<Pending>>,
) -> Result<(), Ended> {
    while let Some(next) = pending.recv().await {
        let held = match *next {
            Pending::Ready { key, response, held } => {
                let bytes = response.len();
                write_all(link, &mut writer, Outgoing::from(response), true).await?;
                if let Some(key) = key {
                    link.shared.service.observe(Event::Sent { key, bytes });
                }
                held
            }
            Pending::Reply { head, mut reply, held } => {
                let (made, mute) = reply.as_mut().await.split();
                let mute = mute.min(link.shared.config.mute_max);
                // Mute before writing, so that nothing is read meanwhile, and again after it, so that the
                // duration counts from then on.
                link.mute.begin(mute);
                if let Some(response) = encode(&head, made)? {
                    let bytes = response.remaining();
                    // The service accounts for the records of a Fetch response until the reply is dropped.
                    write_all(link, &mut writer, response, head.key != ApiKey::Fetch).await?;
                    link.shared.service.observe(Event::Sent { key: head.key, bytes });
                }
                link.mute.begin(mute);
                held
            }
        };
        link.account.give(held);
        link.idle_tracker.end();
    }
    writer.shutdown().await.or_else(|error| match error.kind() {
        io::ErrorKind::NotConnected => Ok(()),
        _ => Err(Ended::Write(error)),
    })
}

fn encode(head: &RequestHead, reply: Reply) -> Result<Option<Outgoing>, Ended> {
    match reply {
        Reply::Answer(response) if response.key() == head.key => {
            Ok(Some(Outgoing::response(head.version, head.correlation_id, response)?))
        }
        Reply::Answer(response) => Err(Ended::WrongApi { asked: head.key, answered: response.key() }),
        Reply::Silent => Ok(None),
        Reply::Close { reason } => Err(Ended::Service(reason)),
        Reply::Muted { reply, .. } => encode(head, *reply),
    }
}

/// Writes all bytes if the peer reads them at the minimum rate. If requested, accounts for bytes that the
/// peer does not read immediately.
pub(super) async fn write_all<S>(
    link: &Link<'_, S>,
    writer: &mut (impl AsyncWrite + Unpin),
    mut bytes: impl Buf,
    is_counted: bool,
) -> Result<(), Ended> {
    let config = &link.shared.config;
    let mut pace = Pace::new(config.stall_max, bytes.remaining());
    let mut held = 0;
    while bytes.has_remaining() {
        let written = match write_now(writer, &mut bytes).await {
            Some(written) => written,
            None => {
                if is_counted && held == 0 && bytes.remaining() > FREE_BYTES {
                    let since = Instant::now();
                    link.account.take_response(bytes.remaining(), config.room_wait_max).await?;
                    held = bytes.remaining();
                    pace.waited(since);
                }
                match timeout_at(pace.due(), writer.write_buf(&mut bytes)).await {
                    Ok(written) => written,
                    Err(_) => return Err(Ended::NotTaken(config.stall_max)),
                }
            }
        };
        match written.map_err(Ended::Write)? {
            0 => return Err(Ended::Write(io::ErrorKind::WriteZero.into())),
            written => pace.moved(written),
        }
    }
    // TLS may have buffered the last bytes.
    match timeout_at(pace.due(), writer.flush()).await {
        Ok(flushed) => flushed.map_err(Ended::Write)?,
        Err(_) => return Err(Ended::NotTaken(config.stall_max)),
    }
    link.account.give(held);
    Ok(())
}

/// Writes the bytes that can be written without waiting. Returns `None` if there are none.
async fn write_now(
    writer: &mut (impl AsyncWrite + Unpin),
    bytes: &mut impl Buf,
) -> Option<io::Result<usize>> {
    let mut write = pin!(writer.write_buf(bytes));
    poll_fn(|context| match write.as_mut().poll(context) {
        Poll::Ready(written) => Poll::Ready(Some(written)),
        Poll::Pending => Poll::Ready(None),
    })
    .await
}
