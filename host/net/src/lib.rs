//! The two sides of a connection in the Kafka protocol, with encryption and authentication.
//!
//! - [`client`] connects to one broker, and [`backoff`] computes the pauses between attempts.
//! - [`server`] accepts connections, and passes their requests to a service.
//! - `tls` verifies certificates by the rules of Java, for both sides.
//! - `properties` contains the settings for encryption and authentication, with the names of Kafka.

pub mod backoff;
pub mod client;
mod former;
mod properties;
mod scram;
pub mod server;
mod tls;
mod transport;

// A test compares this function with Java.
#[doc(hidden)]
pub use tls::wildcard::matches as matches_dns_name;
pub use transport::{Reader, Writer};
