//! Mirrors Kafka topics verbatim: the library facade and the `verbatim` command.
//!
//! This crate re-exports everything that an embedder needs: [`broker`] runs a host, [`engine`] judges requests inside
//! another broker, [`protocol`] and [`net`] talk to either, [`client`] sends requests to any Kafka cluster and reads its topics,
//! [`mirror`] copies and compares them, [`admin`] promotes and migrates them,
//! [`log`] reads partition folders, [`batch`] describes the record format,
//! [`monitor`] serves metrics, and [`harness`] tests and measures modules.
//! [`Modules`] holds compiled modules and provides a broker or a direct mirror with its judges.
//!
//! The default feature `cli` is the command. An embedder turns it off with `default-features = false`.
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! use verbatim::Modules;
//! use verbatim::broker::{Broker, Config};
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let config = Config::new("data".into(), "127.0.0.1:9092".parse()?);
//! let modules = Arc::new(Modules::bundled("data".as_ref())?);
//! let broker = Broker::start(config, modules).await?;
//! println!("serves on {}", broker.local_addr());
//! broker.shutdown().await;
//! # Ok(())
//! # }
//! ```

pub use verbatim_admin as admin;
pub use verbatim_batch as batch;
pub use verbatim_broker as broker;
pub use verbatim_client as client;
pub use verbatim_compression as compression;
pub use verbatim_engine as engine;
pub use verbatim_harness as harness;
pub use verbatim_log as log;
pub use verbatim_mirror as mirror;
pub use verbatim_modules::{self as modules, Modules, ModulesError};
pub use verbatim_monitor as monitor;
pub use verbatim_net as net;
pub use verbatim_protocol as protocol;
#[doc(hidden)]
pub use verbatim_wire as wire;

/// The version of this software.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
