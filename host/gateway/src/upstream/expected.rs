//! The queue between the halves of a connection. Each entry is queued before its request is sent.

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use verbatim_net::{Reader, Writer};

use super::forwarded::Forwarded;
use crate::brokers::BrokerId;

pub(crate) type Queue<'a> = mpsc::Sender<Expected<'a>>;

pub(crate) enum Expected<'a> {
    /// The later responses of the broker with this id come from this connection.
    From(BrokerId, Reader),
    /// A connection that had to stay open for the responses before this entry.
    Retired(BrokerId, Writer),
    /// Tells that the earlier requests are answered.
    Reached(oneshot::Sender<()>),
    /// The broker's response to the client.
    Response(Box<Forwarded<'a>>),
    /// The broker's response to the gateway.
    Own(BrokerId, oneshot::Sender<Bytes>),
    /// The gateway's response to the client, with its length. It is empty if the request has none.
    Ready(Bytes),
}
