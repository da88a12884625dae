//! Serves a client: one half forwards its requests to a broker, and the other half passes on the responses.

mod editing;
mod forwarding;
pub(crate) mod hidden_addresses;
pub(crate) mod parts;
pub(crate) mod protected_topics;
mod responding;
mod session;

use std::net::IpAddr;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use verbatim_net::server::relay::{Closed, Refused, Relay, Requests, Responses, UserKeys};
use verbatim_net::server::{Event, RefusedBy, ScramMechanism};

use self::forwarding::{End, Forwarder};
use crate::brokers::entrance;
use crate::logins::passwords;
use crate::shared::Shared;

/// The time for which a broker may still answer the changes of a client that has gone. A quota can delay them.
const ANSWERED_MAX: Duration = Duration::from_secs(120);

impl Relay for Shared {
    async fn relay<'a>(
        &'a self,
        requests: Requests<'a, Self>,
        responses: Responses<'a, Self>,
    ) -> Result<(), Closed> {
        let entrance =
            Box::pin(entrance::find(&self.brokers, requests.port(), requests.server_name(), requests.host()));
        let entrance = entrance.await;
        let (queue, expected) = mpsc::channel(self.limits.in_flight_requests_per_connection_max);
        let (unanswered, mut answered) = mpsc::channel(1);
        let (report, broken) = oneshot::channel();
        let mut forwarder = Forwarder::new(self, requests, entrance, queue, unanswered);
        let mut responding = std::pin::pin!(responding::respond(self, responses, expected, report));
        let forwarded = tokio::select! {
            biased;
            forwarded = forwarder.run(broken) => forwarded,
            responded = &mut responding => return responded,
        };
        // Keep the connections to the brokers open: a broker that cannot send a response discards the requests behind
        // it.
        let _open = forwarder.finish();
        let result = match forwarded {
            Ok(End::ClientGone(result)) => result,
            forwarded => match timeout(self.limits.drain_max, &mut responding).await {
                Ok(responded) => return forwarded.and(responded),
                Err(_) => forwarded.map(drop),
            },
        };
        tokio::select! {
            biased;
            _ = timeout(ANSWERED_MAX, answered.recv()) => {}
            _ = responding => {}
        }
        result
    }

    fn scram_keys(&self, mechanism: ScramMechanism, user: &str) -> UserKeys {
        passwords::scram_keys(&self.clusters, &self.authentication, &self.counters, mechanism, user)
    }

    fn observe_refusal(&self, host: IpAddr, refused: Refused<'_>) {
        let (counter, user, reason) = match &refused {
            Refused::Handshake { reason } => (&self.counters.failed_handshakes, None, reason.as_str()),
            Refused::Login { user, reason } => (&self.counters.failed_logins, *user, *reason),
        };
        counter.add(1);
        self.authentication.refused.add(user, host, &passwords::explained(&self.clusters, user, reason));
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
