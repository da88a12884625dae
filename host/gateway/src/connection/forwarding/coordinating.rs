//! Forwards a request whose response the gateway awaits, to the cluster that owns all its names.

use bytes::Bytes;
use verbatim_net::server::relay::Closed;
use verbatim_protocol::shape::fields::{Fields, Shapes};
use verbatim_switch::{Era, Pass, Resuming, only_while};

use super::{Forwarder, upstream, whole};
use crate::connection::editing::in_clients_version;
use crate::messages::api::Api;
use crate::messages::conversion::Conversion;
use crate::translation::{Exchange, leader_epochs, topic_ids};
use crate::upstream::NO_LEASE;

impl Forwarder<'_> {
    pub(super) async fn exchange(
        &mut self,
        kind: (&Api, i16, Shapes),
        pass: &Pass,
        resuming: Option<Resuming<'_>>,
        request: Fields,
        conversion: Option<Box<Conversion>>,
    ) -> Result<(), Closed> {
        let response = match pass.subject.eras(&pass.eras).next() {
            Some(era) => self.exchange_at(era, kind, pass, resuming.as_ref(), request).await?,
            None => Box::pin(self.exchange_anywhere(kind, pass, resuming.as_ref(), request)).await?,
        };
        let Some(response) = response else { return Ok(()) };
        let response = whole(in_clients_version(conversion.as_deref(), response)?);
        self.shared.counters.response_bytes.add(response.len());
        self.respond(response).await
    }

    /// Serves a request without names, such as that for the id of an idempotent producer. Either cluster can answer it.
    async fn exchange_anywhere(
        &mut self,
        kind: (&Api, i16, Shapes),
        pass: &Pass,
        resuming: Option<&Resuming<'_>>,
        request: Fields,
    ) -> Result<Option<Bytes>, Closed> {
        let shared = self.shared;
        let chosen = self.session.chosen_era(&pass.eras);
        let asked = self.exchange_at(chosen, kind, pass, resuming, request.clone());
        if let Some(result) = shared.unless_overdue(&pass.eras, chosen, asked).await {
            return result;
        }
        self.session.abandon(&pass.eras).await.map_err(upstream)?;
        Box::pin(self.exchange_at(&pass.eras.rest, kind, pass, resuming, request)).await
    }

    /// Returns the response, unless the client has gone.
    async fn exchange_at(
        &mut self,
        era: &Era,
        (api, version, shapes): (&Api, i16, Shapes),
        pass: &Pass,
        resuming: Option<&Resuming<'_>>,
        mut request: Fields,
    ) -> Result<Option<Bytes>, Closed> {
        let shared = self.shared;
        let eras = &*pass.eras;
        let key = api.key;
        self.require(shared.clusters.side(era).role, key, version, Some(pass))?;
        let bytes = request.bytes();
        let client = &mut self.requests;
        let pool = self.session.upstream(era).await.map_err(upstream)?;
        let mut exchange = Exchange {
            clusters: &shared.clusters,
            brokers: &shared.brokers,
            eras,
            era,
            application: &self.noted_as,
            key,
            version,
            shapes,
            client,
            pool,
            is_sent: false,
        };
        let exchanged = async {
            exchange.outlast_renewals(&request).await?;
            topic_ids::for_cluster(&shared.clusters.switch.directory, eras, eras.location(era), &mut request);
            let mut response = match resuming {
                None => exchange.with_transaction(request).await?,
                Some(client) => exchange.with_resets(client, request).await?,
            };
            topic_ids::of_owners(&shared.clusters, &shared.probes, eras, &mut response).await;
            anyhow::Ok(response)
        };
        let response = only_while(|| shared.clusters.switch.gate.honors(pass), exchanged).await;
        if self.requests.has_closed() {
            return Ok(None);
        }
        let mut response = response
            .ok_or_else(|| Closed::because(NO_LEASE))?
            .map_err(|error| Closed::because(format!("{error:#}")))?;
        shared.outcomes().note_exchanged(&self.noted_as, api, (pass, era), &response);
        leader_epochs::for_client(eras, key, &mut response);
        shared.counters.requests.add(1);
        shared.counters.request_bytes.add(bytes);
        Ok(Some(response.into_frame()))
    }
}
