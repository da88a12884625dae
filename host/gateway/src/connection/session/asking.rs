//! Awaits the response of either cluster. An outage of the one that the client has not chosen does not end its connection.

use std::time::Duration;

use bytes::Bytes;
use verbatim_client::cluster::Broker;
use verbatim_net::client::ClientError;
use verbatim_protocol::frame::LENGTH_BYTES;
use verbatim_protocol::shape::Limits;
use verbatim_protocol::{RequestBody, response};
use verbatim_switch::Era;

use super::{NO_BROKER, Session};
use crate::upstream::pool::IDLE_MAX;
use crate::upstream::{Upstream, closed, own_frame, within};

/// The time after which the next broker is tried, and the number of brokers to try.
const ANSWER_MAX: Duration = Duration::from_secs(4);
const BROKERS_MAX: usize = 2;
/// A change cannot be repeated, so it avoids a connection whose broker may have restarted since its last use.
const IDLE_MAX_FOR_CHANGES: Duration = Duration::from_secs(1);

impl Session<'_> {
    /// Sends a request to the cluster of an era, and returns the response. Only reads are retried at another broker.
    pub(in crate::connection) async fn ask(
        &mut self,
        era: &Era,
        frame: Bytes,
        only_reads: bool,
    ) -> Result<Bytes, ClientError> {
        if self.is_chosen(era) {
            return self.upstream(era).await?.at_home().await?.ask(frame, Duration::ZERO).await;
        }
        let role = self.shared.clusters.side(era).role;
        let mut failure = closed(NO_BROKER);
        let mut brokers = self.shared.brokers.in_turn(role).into_iter().take(BROKERS_MAX);
        let idle_max = if only_reads { IDLE_MAX } else { IDLE_MAX_FOR_CHANGES };
        self.aside.take_if(|(its, open)| *its != role || open.used.elapsed() >= idle_max);
        loop {
            let Some((_, mut upstream)) = self.aside.take() else {
                let Some(broker) = brokers.next() else { return Err(failure) };
                match self.connect_aside(era, broker).await {
                    Err(denied @ ClientError::Denied { .. }) => return Err(denied),
                    connected => failure = connected.err().unwrap_or(failure),
                }
                continue;
            };
            let asked = upstream.ask(frame.clone(), Duration::ZERO);
            match if only_reads { within("response", ANSWER_MAX, asked).await } else { Ok(asked.await?) } {
                Ok(response) => {
                    self.aside = Some((role, upstream));
                    return Ok(response);
                }
                Err(error) => failure = error,
            }
        }
    }

    /// Makes a request of the gateway with the client's login.
    pub(in crate::connection) async fn look_up<R: RequestBody>(
        &mut self,
        era: &Era,
        version: i16,
        request: R,
    ) -> Result<R::Response, ClientError> {
        let frame = own_frame(version, &request)?.slice(LENGTH_BYTES..);
        Ok(response::decode::<R>(version, Box::pin(self.ask(era, frame, true)).await?, Limits::RESPONSE)?)
    }

    /// Lets this broker get the next questions for a cluster that the client has not chosen.
    pub(in crate::connection) async fn connect_aside(
        &mut self,
        era: &Era,
        broker: Broker,
    ) -> Result<(), ClientError> {
        let side = self.shared.clusters.side(era);
        let opened = match self.security(side) {
            Ok(security) => {
                within(
                    "connection",
                    ANSWER_MAX,
                    Box::pin(Upstream::open(
                        (side.role, broker),
                        security,
                        &self.caller(),
                        &self.shared.spares,
                        self.queue.clone(),
                    )),
                )
                .await
            }
            Err(denied) => Err(denied),
        };
        self.aside = Some((side.role, Box::new(self.reported(era, opened)?)));
        Ok(())
    }
}
