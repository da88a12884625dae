//! Imitates the differences that only applications meet, and so only a live migration.

use super::Link;
use super::requests::{Answer, Reply};
use bytes::Bytes;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::describe_producers_response::{PartitionResponse, TopicResponse};
use verbatim_protocol::messages::{
    DescribeProducersRequest, DescribeProducersResponse, JoinGroupRequest, JoinGroupResponse, ProduceRequest,
};

/// The first version that the message library decodes.
pub(super) const PRODUCE_MIN: i16 = 3;

impl Link {
    pub(super) fn produce(&mut self, frame: Bytes, version: i16) -> anyhow::Result<Reply> {
        let request: ProduceRequest = self.broker.decode(frame.clone(), version)?;
        if request.acks == 0 && self.shared.profile.keeps_connections {
            return self.broker.forward(&request.with_acks(1)).map(|_| Reply::Nothing);
        } else if request.acks == 0 {
            return self.broker.send(&frame).map(|()| Reply::Nothing);
        }
        if let Some(refusal) = self.shared.profile.strangers.refusal(&request) {
            return self.broker.encode(&refusal).map(Reply::Frame);
        }
        let mut response = self.broker.forward(&request)?;
        response.node_endpoints.iter_mut().for_each(|leader| self.redirect(&mut leader.port));
        self.broker.encode(&response).map(Reply::Frame)
    }

    pub(super) fn join_group(&mut self, request: JoinGroupRequest) -> Answer<JoinGroupRequest> {
        if request.session_timeout_ms <= self.shared.profile.session_max_ms {
            return self.broker.forward(&request);
        }
        let code = ErrorCode::InvalidSessionTimeout;
        self.shared.refuse(code.name());
        Ok(JoinGroupResponse::default().with_error_code(code.number()).with_member_id(request.member_id))
    }

    pub(super) fn describe_producers(
        &mut self,
        request: DescribeProducersRequest,
    ) -> Answer<DescribeProducersRequest> {
        self.shared.refuse("DescribeProducers");
        let code = ErrorCode::ClusterAuthorizationFailed.number();
        let refused = |index| PartitionResponse::default().with_partition_index(index).with_error_code(code);
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partition_indexes.into_iter().map(refused);
            TopicResponse::default().with_name(topic.name).with_partitions(partitions.collect())
        });
        Ok(DescribeProducersResponse::default().with_topics(topics.collect()))
    }
}
