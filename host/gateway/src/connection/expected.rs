//! The queue between the halves of a connection. Each entry precedes its request.

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use verbatim_net::Reader;
use verbatim_net::server::relay::Reserved;

use crate::produce::Refused;

pub(super) type Queue<'a> = mpsc::Sender<Expected<'a>>;

pub(super) enum Expected<'a> {
    /// Later responses come from this connection to a broker.
    From(Reader),
    /// The broker's response to the client.
    Response(Forwarded<'a>),
    /// The broker's response to the gateway.
    Own(oneshot::Sender<Bytes>),
    /// The gateway's response to the client, with its length. It is empty if the request has none.
    Ready(Bytes),
}

pub(super) struct Forwarded<'a> {
    pub(super) key: i16,
    pub(super) version: i16,
    pub(super) correlation_id: i32,
    /// The refused batches keep the memory of their request.
    pub(super) refused: Option<Box<(Refused, Reserved<'a>)>>,
}
