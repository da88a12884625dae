//! Tells a mirror what the waves have moved from its source to its target.

use std::sync::Arc;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterError, Topics};
use verbatim_mirror::direct::{Owned, Owners};
use verbatim_mirror::mirror::MirrorConfig;
use verbatim_protocol::names::GATEWAYS_TOPIC;

use crate::cluster::link::ClusterLink;
use crate::cluster::placeholders::PLACEHOLDERS;
use crate::records::usage::Resource;

#[derive(Debug)]
struct OfGateways {
    source: ClusterLink,
    target: ClusterLink,
}

/// Keeps a mirror with direct copies from copying placeholders and outdated commits.
pub fn respect_waves(config: &mut MirrorConfig) {
    let Some(mut direct) = config.target_config.direct().cloned() else { return };
    direct.set_owners(Arc::new(OfGateways {
        source: ClusterLink::new(&config.source),
        target: ClusterLink::new(&config.target),
    }));
    config.target_config.set_direct(direct);
}

impl Owners for OfGateways {
    fn at_target(&self) -> BoxFuture<'_, Result<Owned, ClusterError>> {
        Box::pin(async {
            let store = &self.source.store;
            let is_absent =
                match self.source.cluster.topics(Topics::Named(&[GATEWAYS_TOPIC.to_owned()])).await {
                    Err(error) if error.is_unauthorized() => true,
                    listed => listed?.is_empty(),
                };
            // A mirror must not depend on that topic, so the last state counts if it cannot be read.
            if !is_absent && let Err(error) = store.sync().await {
                tracing::debug!(
                    error = format!("{error:#}"),
                    "it is unknown whether further waves have moved"
                );
            }
            let placement =
                self.source.route().and_then(|route| self.source.placement(&route)).unwrap_or_default();
            let nothing = Owned { has_gateways: !is_absent, ..Owned::default() };
            let Some(division) = &placement.division else { return Ok(nothing) };
            if self.target.cluster.id().await?.as_ref() != Some(&division.cluster) {
                return Ok(nothing);
            }
            let mut topics = placement.names_away(Resource::Topic);
            topics.retain(|topic| store.age(&format!("{PLACEHOLDERS}{topic}")).is_some());
            Ok(Owned { has_waves: true, topics, groups: placement.names_away(Resource::Group), ..nothing })
        })
    }
}
