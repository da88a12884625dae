//! Describes the cluster without the route as it has last described itself, for requests that name nothing of it.

use verbatim_net::server::relay::Closed;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use verbatim_protocol::messages::metadata_response::{MetadataResponseBroker, MetadataResponseTopic};
use verbatim_protocol::messages::{
    DescribeClusterRequest, DescribeClusterResponse, MetadataRequest, MetadataResponse,
};
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::Location::Away;

use super::Joining;
use crate::connection::editing::{decoded, encoded};
use crate::messages::api;
use crate::translation::aliases;

impl Joining<'_, '_> {
    /// Returns the response to Metadata or DescribeCluster that this cluster would give.
    pub(super) fn last_known(
        &self,
        brokers: Vec<MetadataResponseBroker>,
        topics: Vec<MetadataResponseTopic>,
    ) -> Result<Fields, Closed> {
        let frame = if self.sent.api.key == api::METADATA {
            let response = MetadataResponse::default().with_brokers(brokers).with_topics(topics);
            encoded::<MetadataRequest>(self.sent, &response)?
        } else {
            let brokers = brokers.into_iter().map(described).collect();
            let response = DescribeClusterResponse::default().with_brokers(brokers);
            encoded::<DescribeClusterRequest>(self.sent, &response)?
        };
        let role = self.shared.clusters.side(self.era(Away)).role;
        let frame = aliases::for_client(&self.shared.clusters, &self.shared.brokers, self.sent, role, frame)
            .map_err(Closed::because)?;
        self.shapes.response(self.sent.version, frame).map_err(Closed::because)
    }

    /// Returns the topics whose placeholders are in this response of the other cluster, so that the client's permissions
    /// still apply.
    pub(super) fn last_known_topics(&self, home: &Fields) -> Result<Vec<MetadataResponseTopic>, Closed> {
        let known = self.shared.probe(self.era(Away)).topics();
        let listed = decoded::<MetadataRequest>(self.sent, home.clone().into_frame())?.topics;
        let each = listed.into_iter().filter_map(|placeholder| {
            let name = placeholder.name.filter(|name| self.eras.is_away(self.eras.of_topic(name)))?;
            // A broker describes a topic in this way while it is being created.
            let new =
                || MetadataResponseTopic::default().with_error_code(ErrorCode::LeaderNotAvailable.number());
            let topic = known.get(&name).cloned().unwrap_or_else(new).with_name(Some(name));
            Some(topic.with_topic_authorized_operations(placeholder.topic_authorized_operations))
        });
        Ok(each.collect())
    }
}

fn described(broker: MetadataResponseBroker) -> DescribeClusterBroker {
    DescribeClusterBroker::default()
        .with_broker_id(broker.node_id)
        .with_host(broker.host)
        .with_port(broker.port)
        .with_rack(broker.rack)
}
