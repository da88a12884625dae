//! Answers the requests that begin a connection: for the versions, and for the login.

use verbatim_net::client::ClientError;
use verbatim_net::server::relay::{BUFFER_BYTES, Closed, Frame, LoginStep};
use verbatim_protocol::response;
use verbatim_switch::learns_again;

use super::{Forwarder, upstream};
use crate::clients::franz_go::Release;
use crate::clients::librdkafka;
use crate::messages::versions;
use crate::translation::offers;

impl<'a> Forwarder<'a> {
    pub(super) async fn offer(&mut self, frame: Frame<'a>) -> Result<(), Closed> {
        let shared = self.shared;
        let eras = self.shared.clusters.switch.gate.eras();
        let era = self.session.chosen_era(&eras);
        let franz_go = Release::of(&frame.bytes);
        self.needs.introduce(&frame.bytes);
        self.session.needs_substitute = franz_go.is_some();
        self.is_librdkafka |= librdkafka::has_sent(&frame.bytes);
        if self.is_librdkafka && self.session.is_for_first_of_several(era) {
            self.requests.stop_with(shared.last_connections.signal());
        }
        let mut known = match self.session.versions(&eras).await {
            Ok(known) => known,
            Err(reason) if franz_go.is_some_and(|release| release.reads_errors()) => {
                return self.report_outage(&frame, reason).await;
            }
            Err(reason) => return Err(reason),
        };
        if shared.clusters.translates() {
            let theirs = shared.clusters.other_side(era).and_then(|other| other.versions.last());
            offers::restrict(&mut known, eras.rest.number, theirs.as_deref());
            if let Some(theirs) = theirs.as_ref().filter(|_| !learns_again(self.needs.library())) {
                offers::anticipate(&mut known, theirs, franz_go.is_some());
            }
            if let Some(theirs) = theirs.filter(|_| eras.away.is_some()) {
                offers::share(&mut known, &theirs, eras.location(era));
            }
        }
        let (version, offered) = versions::offer(known, frame.version);
        if offered.error_code == 0 && frame.bytes.len() <= BUFFER_BYTES {
            self.session.greeting = Some(frame.bytes);
        }
        self.respond(
            response::encode(version, frame.correlation_id, &offered.into()).map_err(Closed::because)?,
        )
        .await
    }

    /// Closes the connection after a retriable error. Without any response, franz-go would assume that the broker
    /// requires TLS, and give up.
    async fn report_outage(&mut self, frame: &Frame<'a>, reason: Closed) -> Result<(), Closed> {
        let (version, response) = versions::outage(frame.version);
        let response = response::encode(version, frame.correlation_id, &response.into());
        self.respond(response.map_err(Closed::because)?).await?;
        // After UNSUPPORTED_VERSION, the connection stays open, because the client asks again in a supported version.
        if version == frame.version { Err(reason) } else { Ok(()) }
    }

    /// Answers a step of the login. The last one succeeds only if the cluster accepts the client too.
    pub(super) async fn log_in(&mut self, mut step: LoginStep) -> Result<(), Closed> {
        if let Some(client) = step.identity.take() {
            self.listing = None;
            self.needs.has_scram = self.shared.clusters.translates() && !client.is_repeatable();
            let eras = self.shared.clusters.switch.gate.eras();
            match self.session.log_in(&eras, client).await {
                Err(denied @ ClientError::Denied { .. }) => step.refuse(denied.to_string()).await,
                // Other failures close the connection, because clients do not retry a refused login.
                other => other.map_err(upstream)?,
            }
        }
        let (frame, refusal) = step.finish()?;
        self.respond(frame).await?;
        refusal.map_or(Ok(()), Err)
    }
}
