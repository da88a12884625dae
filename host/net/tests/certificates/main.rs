//! Compares Verbatim with Kafka's Java code on certificates and stores that OpenSSL and keytool make, as a client and as a listener.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "tests")]

mod chains;
mod lab;
mod protocols;
mod stores;
