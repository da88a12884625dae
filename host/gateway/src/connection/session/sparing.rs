//! Spares a client the wait for a cluster that hangs, if it has only happened to choose a broker there.

use std::sync::Arc;

use tokio::sync::oneshot;
use verbatim_net::client::ClientError;
use verbatim_net::server::relay::{Closed, Identity};
use verbatim_protocol::messages::ApiVersionsResponse;
use verbatim_switch::{Eras, Location};

use super::Session;
use crate::upstream::expected::Expected;
use crate::upstream::pool::IDLE_MAX;
use crate::upstream::{closed, within};

impl Session<'_> {
    /// Returns the versions of the client's broker, or the last ones of its cluster.
    pub(in crate::connection) async fn versions(
        &mut self,
        eras: &Eras,
    ) -> Result<ApiVersionsResponse, Closed> {
        let shared = self.shared;
        let era = self.chosen_era(eras);
        if let Some(result) = shared.unless_overdue(eras, era, self.ask_versions(era)).await {
            return result;
        }
        // Once its brokers are no longer listed, their addresses fail like those of dead ones.
        let last = shared
            .clusters
            .side(era)
            .versions
            .last()
            .filter(|_| !shared.clusters.switch.directory.is_silent(Location::Away));
        last.map(Arc::unwrap_or_clone).ok_or_else(|| Closed::because("its cluster does not answer"))
    }

    /// Checks a login at the client's broker, or else at the cluster with the route, like that at any other port.
    pub(in crate::connection) async fn log_in(
        &mut self,
        eras: &Eras,
        client: Identity,
    ) -> Result<(), ClientError> {
        self.client = Arc::new(client);
        self.aside = None;
        let shared = self.shared;
        let era = self.chosen_era(eras);
        match shared.unless_overdue(eras, era, self.log_in_at(era)).await {
            Some(result) => result,
            // A refusal is not final, because the client's own cluster might accept it.
            None => Box::pin(self.log_in_at(&eras.rest)).await.map_err(closed),
        }
    }

    /// Closes the connections to the cluster without the route, after a request to the client's broker there was
    /// dropped. Waits for the earlier responses, which writes on a new connection could overtake.
    pub(in crate::connection) async fn abandon(&mut self, eras: &Eras) -> Result<(), ClientError> {
        let era = self.chosen_era(eras);
        let role = self.shared.clusters.side(era).role;
        if !eras.is_away(era) || !self.pools.contains_key(&role) {
            return Ok(());
        }
        self.retire(|its| its == role).await;
        let (sender, reached) = oneshot::channel();
        self.queue.send(Expected::Reached(sender)).await.map_err(closed)?;
        within("response", IDLE_MAX, async { reached.await.map_err(closed) }).await
    }
}
