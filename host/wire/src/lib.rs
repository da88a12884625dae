//! The protocol, the connections and the exact producer under one name. New programs can use their crates directly.

pub use verbatim_client::exact_producer;
pub use verbatim_net::{Reader, Writer, client, server};
pub use verbatim_protocol::*;
