//! DeleteTopics, v1 to v6.
//!
//! - Topics are identified by name, since v6 also by id. An entry with both or neither is 42. An unknown name
//!   is 3, and an unknown id is 100. A topic that is named several times is not deleted and answered once,
//!   with 42.
//! - Needs Delete for the cluster or the topic. Otherwise, the error is 29. Without Describe, this is also the error
//!   for a name that does not exist.
//! - When the response is sent, the topic and its folders have been removed. A deletion that a crash
//!   interrupts is completed at the next start.
//! - Exact topics can be deleted too.
//!
//! Not supported: the timeout, which is ignored because topics are deleted immediately.

use std::sync::Arc;

use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use verbatim_protocol::error::ErrorCode;

use super::names::{self, Repeated};
use crate::access::Access;
use crate::acls::{CLUSTER, Operation, Resource};
use crate::catalogue::{Snapshot, Topic};
use crate::errors::{self, ApiError};
use crate::host::Host;

/// The first version in which a request contains names or ids.
const IDS_FROM: i16 = 6;

pub(super) async fn handle(
    host: &Host,
    access: &Access,
    version: i16,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let asked = if version >= IDS_FROM {
        request.topics
    } else {
        let by_name = |name| DeleteTopicState::default().with_name(Some(name));
        request.topic_names.into_iter().map(by_name).collect()
    };
    let key = |asked: &DeleteTopicState| (asked.name.clone(), asked.topic_id);
    let repeated = Repeated::count(asked.iter().map(key));
    let mut responses = Vec::new();
    for topic in names::once(asked, key) {
        let allowed = repeated.check(&key(&topic), "topic");
        responses.push(delete(host, access, topic, allowed).await);
    }
    DeleteTopicsResponse::default().with_responses(responses)
}

async fn delete(
    host: &Host,
    access: &Access,
    asked: DeleteTopicState,
    allowed: Result<(), ApiError>,
) -> DeletableTopicResult {
    let deleted = match allowed {
        Ok(()) => host.topics.delete(|snapshot| find(access, snapshot, &asked)).await,
        Err(error) => Err(error),
    };
    let (code, text) = errors::fields(&deleted);
    let (name, id) = match deleted {
        Ok(topic) => (Some(TopicName(StrBytes::from_string(topic.name.clone()))), topic.id),
        Err(_) => (asked.name, asked.topic_id),
    };
    DeletableTopicResult::default()
        .with_name(name)
        .with_topic_id(id)
        .with_error_code(code)
        .with_error_message(text)
}

/// Finds a topic by name or by id. An id never matches a later topic with the same name.
fn find(access: &Access, snapshot: &Snapshot, asked: &DeleteTopicState) -> Result<Arc<Topic>, ApiError> {
    let may_delete_all = access.may(Operation::Delete, Resource::Cluster, CLUSTER);
    let check = |operation, name: &str| if may_delete_all { Ok(()) } else { access.topic(operation, name) };
    let found = match (&asked.name, asked.topic_id.is_nil()) {
        (Some(name), true) => {
            check(Operation::Describe, name)?;
            snapshot.topic(name).ok_or_else(|| ApiError::unknown_topic(name))
        }
        (None, false) => {
            let id = asked.topic_id;
            snapshot.topic_by_id(id).ok_or_else(|| ApiError::unknown_topic_id(id))
        }
        _ => Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "a topic to delete must have either a name or an id",
        )),
    };
    let topic = found?;
    check(Operation::Delete, &topic.name)?;
    Ok(Arc::clone(topic))
}
