//! What a gateway knows of its clients: who is connected, with which library, and what each uses and needs.

mod connected;
pub(crate) mod ends;
pub(crate) mod franz_go;
pub(crate) mod librdkafka;
pub(crate) mod needs;
pub(crate) mod throttling;
pub(crate) mod uses;

pub(crate) use self::connected::{Clients, Listing};
