//! The three produce paths in which modules judge batches: that of a host, of a direct mirror, and of a gateway.

#[doc(hidden)]
pub mod gateway;
#[cfg(feature = "host")]
mod host;
pub(crate) mod mirror;
mod other_cluster;
