//! The end of a relayed connection.

use crate::server::ended::Ended;

/// The reason why a connection is closed, for the log.
#[derive(Debug)]
pub struct Closed(pub(super) Box<Ended>);

impl Closed {
    pub fn because(reason: impl ToString) -> Self {
        Ended::Service(reason.to_string()).into()
    }
}

impl From<Ended> for Closed {
    fn from(ended: Ended) -> Self {
        Self(Box::new(ended))
    }
}
