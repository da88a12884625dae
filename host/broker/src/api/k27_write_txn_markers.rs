//! WriteTxnMarkers, v1.
//!
//! - Ends open transactions on normal topics with COMMIT or ABORT markers, durably before the response.
//!   `kafka-transactions abort` uses this. For a producer without an open transaction, the response is
//!   success and nothing is written.
//! - A producer epoch below the known one is 47, INVALID_PRODUCER_EPOCH. A coordinator epoch below the known
//!   one is 52, TRANSACTION_COORDINATOR_FENCED.
//! - Exact topics are refused with 44, POLICY_VIOLATION, because their markers come from the source. The
//!   reason is logged because the response has no field for a message. During a promotion the error is 6,
//!   after which clients retry. In a cluster, it is 43 instead of 44, which coordinators accept.
//! - Needs Alter or ClusterAction for the cluster. Otherwise, the error is 31.
//! - Unknown topics and partitions are 3, and offline partitions are 56.
//!
//! Not supported: markers for producers without an open transaction, which are not written; the transaction
//! version (v2), which is ignored.

use std::collections::BTreeMap;

use kafka_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use verbatim_batch::ControlType;
use verbatim_protocol::error::ErrorCode;

use crate::access::Access;
use crate::acls::Operation;
use crate::catalogue::{PartitionId, Snapshot};
use crate::errors::ApiError;
use crate::host::Host;
use crate::partition::Marker;

/// Markers for one partition, each with the index of its result.
type Asked = Vec<(usize, Marker)>;

pub(super) async fn handle(
    host: &Host,
    access: &Access,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let allowed = access.cluster(Operation::Alter).or_else(|_| access.cluster(Operation::ClusterAction));
    let snapshot = host.catalogue.snapshot();
    let mut codes = Vec::new();
    let mut asked = BTreeMap::<PartitionId, Asked>::new();
    for marker in &request.markers {
        for topic in &marker.topics {
            for index in &topic.partition_indexes {
                let found = allowed.clone().and_then(|()| find(host, &snapshot, &topic.name, *index));
                if let Ok(id) = found {
                    asked.entry(id).or_default().push((codes.len(), read(marker)));
                }
                codes.push(found.map_or_else(|error| error.code, |_| ErrorCode::None));
            }
        }
    }
    end_transactions(host, asked, &mut codes).await;
    response(request, codes)
}

/// Ends the transactions on all append threads concurrently and stores the results at their indices.
async fn end_transactions(host: &Host, asked: BTreeMap<PartitionId, Asked>, codes: &mut [ErrorCode]) {
    let mut ending = Vec::with_capacity(asked.len());
    for (id, asked) in asked {
        let (places, markers): (Vec<usize>, Vec<Marker>) = asked.into_iter().unzip();
        let begun =
            host.partitions.appender(id).begin(move |worker| worker.end_transactions(id, &markers)).await;
        ending.push((places, begun));
    }
    let mut refused = None;
    for (places, begun) in ending {
        let ended = match begun {
            Ok(ended) => ended.await.unwrap_or_else(|_| Err(ApiError::storage("the host is shutting down"))),
            Err(error) => Err(error),
        };
        let ended = ended.unwrap_or_else(|error| {
            let code = error.code;
            refused.get_or_insert(error);
            vec![code; places.len()]
        });
        for (place, code) in places.into_iter().zip(ended) {
            if let Some(entry) = codes.get_mut(place) {
                *entry = code;
            }
        }
    }
    // Log one line per request, regardless of the number of partitions.
    if let Some(error) = refused {
        tracing::warn!(%error, "a request to end transactions is refused");
    }
}

fn find(host: &Host, snapshot: &Snapshot, name: &str, index: i32) -> Result<PartitionId, ApiError> {
    let topic = snapshot.topic(name).ok_or_else(|| host.partitions.missing(name))?;
    host.partitions.find_for_writing(topic, index)?;
    Ok(PartitionId { topic: topic.id, index: u32::try_from(index).unwrap_or(0) })
}

fn read(marker: &WritableTxnMarker) -> Marker {
    Marker {
        producer_id: marker.producer_id.0,
        producer_epoch: marker.producer_epoch,
        kind: if marker.transaction_result { ControlType::Commit } else { ControlType::Abort },
        coordinator_epoch: marker.coordinator_epoch,
    }
}

/// Creates the response, with the results in the order of the request.
fn response(request: WriteTxnMarkersRequest, codes: Vec<ErrorCode>) -> WriteTxnMarkersResponse {
    let mut codes = codes.into_iter().map(ErrorCode::number);
    let mut markers = Vec::with_capacity(request.markers.len());
    for marker in request.markers {
        let mut topics = Vec::with_capacity(marker.topics.len());
        for topic in marker.topics {
            let result = |index| {
                WritableTxnMarkerPartitionResult::default()
                    .with_partition_index(index)
                    .with_error_code(codes.next().unwrap_or(ErrorCode::UnknownServerError.number()))
            };
            let partitions = topic.partition_indexes.into_iter().map(result).collect();
            topics.push(
                WritableTxnMarkerTopicResult::default().with_name(topic.name).with_partitions(partitions),
            );
        }
        markers.push(
            WritableTxnMarkerResult::default().with_producer_id(marker.producer_id).with_topics(topics),
        );
    }
    WriteTxnMarkersResponse::default().with_markers(markers)
}
