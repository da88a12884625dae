//! A client for Apache Kafka and compatible clusters, for programs that need offsets, leader epochs and
//! batches exactly as the brokers store them.
//!
//! It has three levels. Each one uses those above it:
//!
//! - [`cluster`]: finds the leaders of partitions, sends requests to the responsible broker, and repeats them
//!   after leader changes and lost connections.
//! - [`fetch`]: fetches raw record batches of many partitions with bounded memory, and reports truncated logs
//!   (KIP-320).
//! - [`reader`]: returns single records with leader epochs and positions.
//!
//! Beside them, [`exact_producer`] writes batches at offsets of your choice, and [`membership`] shares partitions among several programs through a consumer group.
//!
//! The following program prints the leader and the end offset of every partition:
//!
//! ```no_run
//! use verbatim_client::cluster::{At, Cluster, ClusterConfig, Partition, Topics};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let cluster = Cluster::new(ClusterConfig::new(["localhost:9092"]));
//!     for topic in cluster.topics(Topics::All).await? {
//!         for info in topic.partitions {
//!             let partition = Partition { topic: topic.name.clone(), index: info.index };
//!             let end = cluster.list_offset(&partition, At::Latest, false).await?;
//!             println!("{partition}: leader {}, end {:?}", info.leader, end.map(|end| end.offset));
//!         }
//!     }
//!     Ok(())
//! }
//! ```
//!
//! The messages of all requests are in [`verbatim_protocol::messages`], and connections are configured by
//! [`ClientConfig`](verbatim_net::client::ClientConfig), including TLS and SASL.

pub mod cluster;
#[doc(hidden)]
pub mod committed;
pub mod exact_producer;
pub mod fetch;
pub mod membership;
pub mod reader;
mod speculation;
#[doc(hidden)]
pub mod table;
mod topic_ids;

use std::pin::Pin;

/// The future of a request. Boxed, so that its code is compiled with this crate and not again with each crate
/// that sends the request.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Compiles the example in the guide.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/embed/reader.md")]
struct ReaderDocument;
