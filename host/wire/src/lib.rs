//! The Kafka protocol for clients and servers. Independent of the broker, the engine and the log.
//!
//! - [`frame`] reads and writes length-prefixed frames.
//! - [`shape`] checks the lengths in a message before it is decoded, so that they cannot exhaust memory.
//! - [`api`] contains the table of APIs and versions, and the message enums that are generated from it.
//! - [`request`] and [`response`] convert frames to messages and back.
//! - [`tag`] defines the exact-produce tag, [`error`] the error codes, and [`names`] the valid topic names.
//! - [`topic_properties`], [`promotion`] and [`in_cluster`] contain the names and fields that hosts and their clients share.
//! - `tls` verifies certificates by the rules of Java, for both sides.
//! - `properties` contains the settings for encryption and authentication, with the names of Kafka, and [`files`] reads text
//!   files as people save them.
//! - [`server`] and [`client`] implement the two sides of a connection, and [`exact_producer`] writes exact
//!   batches with a client.
//!
//! Records are not parsed here: they remain slices of the received frame. Only the exact producer reads batch
//! headers.

pub mod api;
pub mod client;
pub mod error;
pub mod exact_producer;
pub mod files;
mod former;
pub mod frame;
pub mod in_cluster;
pub mod names;
pub mod promotion;
mod properties;
pub mod request;
pub mod response;
pub mod server;
pub mod shape;
pub mod tag;
mod tls;
pub mod topic_properties;
mod transport;

pub use api::{APIS, Api, ApiKey, Request, RequestBody, Response, SENT_APIS};
pub use error::ErrorCode;
/// The message types, so that users of this crate use the same version of the library.
pub use kafka_protocol::{messages, protocol};
pub use request::RequestHead;
pub use transport::{Reader, Writer};
