//! Keeps the changes of modules from making a batch too large for its topic, and explains it if the broker refuses one anyway.

use std::collections::BTreeMap;

use bytes::Bytes;
use verbatim_batch::{HEADER_LEN, Header};
use verbatim_client::cluster::Partition;
use verbatim_engine::{ENLARGED_REMEDY, shrunk};
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::{ProduceRequest, ProduceResponse};
use verbatim_switch::Eras;

use super::Judge;
use crate::clusters::Clusters;
use crate::reports::Problems;

/// The batches of a request that modules have made larger.
#[derive(Default)]
pub(crate) struct Enlarged(pub(super) BTreeMap<Partition, Growth>);

pub(super) struct Growth {
    pub(super) modules: String,
    pub(super) received_len: usize,
    pub(super) len: usize,
}

impl Enlarged {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Compresses the batches that exceed the limit of their topic, or all of them if it is unknown.
    pub(super) async fn fit(
        &mut self,
        Judge { admission, clusters, problems, .. }: Judge<'_>,
        eras: &Eras,
        request: &mut ProduceRequest,
    ) -> Result<(), String> {
        let owner = |topic: &str| clusters.side(eras.of_topic(topic));
        for side in Vec::from_iter(clusters.sides()) {
            let own = Vec::from_iter(
                self.0
                    .keys()
                    .map(|partition| &partition.topic)
                    .filter(|topic| owner(topic).role == side.role),
            );
            side.size_limits.learn(&side.cluster, own.into_iter()).await;
        }
        for topic in &mut request.topic_data {
            let limit = owner(&topic.name).size_limits.of(&topic.name);
            for data in &mut topic.partition_data {
                let partition = Partition { topic: topic.name.to_string(), index: data.index };
                let Some((growth, batch)) = self.0.get_mut(&partition).zip(data.records.clone()) else {
                    continue;
                };
                if limit.is_some_and(|limit| growth.received_len > limit) {
                    // The broker would refuse it without any module too.
                    self.0.remove(&partition);
                } else if limit.is_none_or(|limit| growth.len > limit) {
                    let batch = admission.run(move |_| smaller(&batch).unwrap_or(batch)).await?;
                    growth.len = batch.len();
                    data.records = Some(batch);
                    if request.acks == 0 && limit.is_some_and(|limit| growth.len > limit) {
                        growth.report(problems, &partition.topic);
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds the cause to the broker's refusals of these batches.
    pub(crate) fn explain(
        &self,
        clusters: &Clusters,
        problems: &Problems,
        eras: &Eras,
        response: &mut ProduceResponse,
    ) {
        let too_large = [ErrorCode::MessageTooLarge, ErrorCode::RecordListTooLarge].map(ErrorCode::number);
        for topic in &mut response.responses {
            for result in
                topic.partition_responses.iter_mut().filter(|one| too_large.contains(&one.error_code))
            {
                let partition = Partition { topic: topic.name.to_string(), index: result.index };
                let Some(growth) = self.0.get(&partition) else { continue };
                clusters.side(eras.of_topic(&partition.topic)).size_limits.forget(&partition.topic);
                result.error_message = Some(growth.report(problems, &partition.topic).into());
            }
        }
    }
}

impl Growth {
    /// Shows the problem, and returns its text for the producer.
    fn report(&self, problems: &Problems, topic: &str) -> String {
        let Self { modules, received_len, len } = self;
        let problem = format!(
            "a batch of {received_len} bytes is too large for the topic after the changes of {modules}, although it was sent on with {len} bytes"
        );
        let remedy = format!(
            "{ENLARGED_REMEDY}; a topic's own compression.type can also undo the gateway's compression"
        );
        problems.set(&format!("size of batches of {topic}"), Some(&problem), &remedy);
        format!("{problem}: {remedy}")
    }
}

fn smaller(batch: &Bytes) -> Option<Bytes> {
    let (header, payload) = shrunk(&Header::read(batch)?, &batch.slice(HEADER_LEN..))?;
    Some([&header.to_bytes(), &*payload].concat().into())
}
