//! The addresses of brokers in responses.
//!
//! As in Kafka, a client receives the addresses of the listener that it is connected to. A response that was requested from
//! a stock broker contains those of the listener between brokers, which are replaced.

use std::sync::Arc;

use kafka_protocol::messages::BrokerId;
use kafka_protocol::protocol::StrBytes;
use verbatim_net::server::{Reply, ReplyFuture, RequestContext};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::{ApiKey, Response};

use super::k10_find_coordinator::BATCHED_FROM;
use crate::host::Host;

/// The properties of a request that determine the addresses in its response.
#[derive(Clone, Copy)]
pub(super) struct Asked {
    key: ApiKey,
    version: i16,
    listener: usize,
}

impl Asked {
    pub(super) fn new(context: &RequestContext) -> Self {
        Self { key: context.head.key, version: context.head.version, listener: context.listener }
    }

    /// Sets the addresses in the reply to this request. Handlers only need to set the node ids.
    pub(super) fn located(self, host: &Arc<Host>, reply: ReplyFuture) -> ReplyFuture {
        if !matches!(self.key, ApiKey::Metadata | ApiKey::FindCoordinator | ApiKey::DescribeCluster) {
            return reply;
        }
        let host = Arc::clone(host);
        Box::pin(async move {
            match reply.await {
                Reply::Answer(response) => Reply::Answer(self.locate(&host, response)),
                other => other,
            }
        })
    }

    fn locate(self, host: &Host, mut response: Response) -> Response {
        let image = host.cluster.as_ref().map(|cluster| cluster.member.image());
        let address = |node: BrokerId| {
            let own = host.endpoints.get(self.listener)?;
            if node == host.node() {
                return Some((own.host.clone(), own.port));
            }
            let listener = image.as_ref()?.listener(node.0, &own.name)?;
            Some((listener.host.clone(), listener.port))
        };
        // Returns false if the broker has no such listener.
        let set = |node: BrokerId, host: &mut StrBytes, port: &mut i32| {
            let found = address(node);
            (*host, *port) = match found {
                Some((host, port)) => (StrBytes::from_string(host), i32::from(port)),
                None => (StrBytes::default(), -1),
            };
            *port >= 0
        };
        let set_coordinator = |node: &mut BrokerId, host: &mut StrBytes, port: &mut i32, code: &mut i16| {
            if *code == 0 && !set(*node, host, port) {
                *node = BrokerId(-1);
                *code = ErrorCode::CoordinatorNotAvailable.number();
            }
        };
        match &mut response {
            Response::Metadata(all) => {
                all.brokers.retain_mut(|one| set(one.node_id, &mut one.host, &mut one.port));
            }
            Response::DescribeCluster(all) => {
                all.brokers.retain_mut(|one| set(one.broker_id, &mut one.host, &mut one.port));
            }
            Response::FindCoordinator(one) if self.version < BATCHED_FROM => {
                set_coordinator(&mut one.node_id, &mut one.host, &mut one.port, &mut one.error_code);
            }
            Response::FindCoordinator(all) => all.coordinators.iter_mut().for_each(|one| {
                set_coordinator(&mut one.node_id, &mut one.host, &mut one.port, &mut one.error_code);
            }),
            _ => {}
        }
        response
    }
}
