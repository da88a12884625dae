//! The clients' ends of connections, which replace TCP.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use bytes::{Buf as _, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::kafka::wire::Call;
use crate::kafka::{Both, FIRST_PORT, Side};

thread_local! {
    static SOCKETS: RefCell<Sockets> = RefCell::default();
}

#[derive(Default)]
struct Sockets {
    all: Vec<Socket>,
    is_down: Both<bool>,
    written: Vec<Packet>,
    scheduler: Option<Waker>,
}

struct Socket {
    side: Side,
    sending: BytesMut,
    received: BytesMut,
    reader: Option<Waker>,
    is_closed: bool,
    /// True once its process has closed it.
    is_dropped: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Connection {
    pub(crate) id: usize,
    pub(crate) side: Side,
    pub(crate) node: i32,
}

/// The writing half, whose end the broker notices.
struct Writer(Connection);

/// The requests of one write. No fault separates them.
pub(crate) struct Packet {
    pub(crate) connection: Connection,
    pub(crate) calls: Vec<Call>,
}

pub(crate) fn install() {
    verbatim_net::client::dial_with(|address| {
        let (host, port) = address.split_once(':').unwrap();
        let side = Side::ALL.into_iter().find(|side| side.host() == host).unwrap();
        let connection = dial(side, port.parse::<i32>().unwrap() - FIRST_PORT)?;
        Ok((Box::new(connection), Box::new(Writer(connection))))
    });
}

fn dial(side: Side, node: i32) -> io::Result<Connection> {
    if is_down(side) {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    let sending = Default::default();
    let received = Default::default();
    let reader = Default::default();
    let is_closed = Default::default();
    let is_dropped = Default::default();
    let id = SOCKETS.with_borrow_mut(|sockets| {
        sockets.all.push(Socket { side, sending, received, reader, is_closed, is_dropped });
        sockets.all.len() - 1
    });
    Ok(Connection { id, side, node })
}

pub(crate) fn is_down(side: Side) -> bool {
    SOCKETS.with_borrow(|sockets| sockets.is_down[side])
}

pub(crate) fn set_down(side: Side, is_down: bool) {
    SOCKETS.with_borrow_mut(|sockets| {
        sockets.is_down[side] = is_down;
        sockets.all.iter_mut().filter(|socket| is_down && socket.side == side).for_each(Socket::close);
    });
}

/// Waits until a client has written a request.
pub(crate) fn poll_written(context: &mut Context<'_>) -> Poll<()> {
    SOCKETS.with_borrow_mut(|sockets| {
        sockets.scheduler = Some(context.waker().clone());
        if sockets.written.is_empty() { Poll::Pending } else { Poll::Ready(()) }
    })
}

pub(crate) fn take_written() -> Vec<Packet> {
    SOCKETS.with_borrow_mut(|sockets| std::mem::take(&mut sockets.written))
}

impl Socket {
    fn close(&mut self) {
        self.is_closed = true;
        self.reader.take().into_iter().for_each(Waker::wake);
    }
}

impl Connection {
    fn with<T>(self, work: impl FnOnce(&mut Socket) -> T) -> T {
        SOCKETS.with_borrow_mut(|sockets| work(&mut sockets.all[self.id]))
    }

    pub(crate) fn close(self) {
        self.with(Socket::close);
    }

    pub(crate) fn is_closed(self) -> bool {
        self.with(|socket| socket.is_closed)
    }

    pub(crate) fn is_dropped(self) -> bool {
        self.with(|socket| socket.is_dropped)
    }

    pub(crate) fn deliver(self, response: &Bytes) {
        self.with(|socket| {
            if !socket.is_closed {
                socket.received.extend_from_slice(response);
                socket.reader.take().into_iter().for_each(Waker::wake);
            }
        });
    }
}

impl std::fmt::Display for Connection {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{}{}#{}", self.side.host(), self.node, self.id)
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.with(|socket| {
            if socket.received.is_empty() && !socket.is_closed {
                socket.reader = Some(context.waker().clone());
                return Poll::Pending;
            }
            out.put_slice(&socket.received.split_to(out.remaining().min(socket.received.len())));
            Poll::Ready(Ok(()))
        })
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.0.with(|socket| socket.is_dropped = true);
    }
}

impl AsyncWrite for Writer {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.0.is_closed() {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        SOCKETS.with_borrow_mut(|sockets| {
            let sending = &mut sockets.all[self.0.id].sending;
            sending.extend_from_slice(bytes);
            let calls: Vec<Call> = std::iter::from_fn(|| next_call(sending)).collect();
            if !calls.is_empty() {
                sockets.written.push(Packet { connection: self.0, calls });
                sockets.scheduler.take().into_iter().for_each(Waker::wake);
            }
        });
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

fn next_call(bytes: &mut BytesMut) -> Option<Call> {
    let len = u32::from_be_bytes(*bytes.first_chunk()?) as usize;
    bytes.get(..4 + len)?;
    bytes.advance(4);
    Some(Call::decode(&bytes.split_to(len).freeze()))
}
