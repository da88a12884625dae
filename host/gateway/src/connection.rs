//! Serves a client: one half forwards its requests to a broker, and the other half passes on the responses.

mod forwarding;
mod hidden;
mod responding;
mod session;

use tokio::sync::mpsc;
use verbatim_net::server::relay::{Closed, Relay, Requests, Responses};
use verbatim_net::server::{Event, RefusedBy, ScramKeys, ScramMechanism};

use self::forwarding::{End, Forwarder};
use crate::shared::Shared;

impl Relay for Shared {
    async fn relay<'a>(
        &'a self,
        requests: Requests<'a, Self>,
        responses: Responses<'a, Self>,
    ) -> Result<(), Closed> {
        let (queue, expected) = mpsc::channel(self.limits.in_flight_requests_per_connection_max);
        let mut forwarder = Forwarder::new(self, requests, queue);
        let mut responding = std::pin::pin!(responding::respond(self, responses, expected));
        let forwarded = tokio::select! {
            biased;
            forwarded = forwarder.run() => forwarded,
            responded = &mut responding => return responded,
        };
        if matches!(forwarded, Ok(End::ClientGone)) {
            return Ok(());
        }
        // The broker must not see the end of the connection before it has answered.
        let _open = forwarder.finish();
        let responded = tokio::time::timeout(self.limits.drain_max, responding).await;
        forwarded.and(responded.unwrap_or(Ok(())))
    }

    fn scram_keys(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramKeys> {
        self.bootstrap.logins.scram_keys(mechanism, user)
    }

    fn observe(&self, event: Event) {
        match event {
            Event::Opened => self.counters.opened.add(1),
            Event::Closed => self.counters.closed.add(1),
            Event::Refused(RefusedBy::All | RefusedBy::FromAddress) => {
                self.counters.refused_connections.add(1)
            }
            _ => {}
        }
    }
}
