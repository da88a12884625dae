//! Translates the producer ids in the requests to coordinators.
//!
//! It also refuses a producer that was fenced before a switch, and answers an EndTxn or InitProducerId that is repeated across a switch as
//! the former coordinator would have.

use tokio::time::timeout;
use verbatim_protocol::shape::fields::Fields;
use verbatim_protocol::shape::transactions::{
    ADD_OFFSETS_TO_TXN, ADD_PARTITIONS_TO_TXN, END_TXN, TXN_OFFSET_COMMIT,
};
use verbatim_protocol::{ApiKey, ErrorCode};
use verbatim_switch::{
    Era, Identity, Ignored as _, Operation, PRODUCER_FENCED, Participant, Resource, Transactor, producer_ids,
};

use super::Exchange;
use crate::messages::{errors, field, replace_errors};
use crate::produce::retries::LOOK_MAX;

/// The APIs besides Produce that can begin a transaction.
pub(crate) const BEGINNING: [i16; 3] = [ADD_PARTITIONS_TO_TXN, ADD_OFFSETS_TO_TXN, TXN_OFFSET_COMMIT];
/// The first version with PRODUCER_FENCED, and that of EndTxn which raises the epoch (KIP-890).
const FENCED_FROM: i16 = 2;
const RAISING_FROM: i16 = 5;

/// A request that may have had its effect before the switch. The new coordinator refuses it.
#[derive(Clone, Copy)]
enum Retry {
    End { is_same_result: bool },
    Init,
}

impl Exchange<'_, '_> {
    pub(crate) async fn with_transaction(&mut self, mut request: Fields) -> anyhow::Result<Fields> {
        let era = self.era;
        let name = request.text(field::TRANSACTIONAL_ID).to_owned();
        let client = Identity {
            id: request.number(field::PRODUCER_ID).unwrap_or(-1),
            epoch: request.number(field::PRODUCER_EPOCH).unwrap_or(-1),
        };
        let real = era.at_cluster(&name, client);
        let commits = request.number::<i8>(field::COMMITTED).map(|flag| flag != 0);
        set(
            &mut request,
            real.unwrap_or(Identity { id: producer_ids::at_cluster(client.id, era.number), ..client }),
        );
        let group = request.text(field::GROUP_ID).to_owned();
        let mut response = match real {
            None if self.key == TXN_OFFSET_COMMIT => self.refuse_offsets(request).await?,
            _ => self.with_placeholders(request).await?,
        };
        response.change_numbers(&[field::PRODUCER_ID], |id| era.at_client(&name, id).unwrap_or(id));
        if let Some(latest) = era.transactor(&name).as_deref() {
            if real.is_none() {
                let fenced = if self.version < FENCED_FROM {
                    ErrorCode::InvalidProducerEpoch.number()
                } else {
                    PRODUCER_FENCED
                };
                replace_errors(&mut response, &[ErrorCode::InvalidProducerIdMapping.number()], fenced);
            }
            if let Some(retry) = self.retry(client, commits, latest, &response) {
                let result =
                    timeout(LOOK_MAX, former_result(&self.clusters.switch, era, retry, &name, latest))
                        .await
                        .map_err(Into::into)
                        .flatten();
                let result = result.ignored(
                    "the result of a request from before the switch is unknown, so its producer tries again",
                );
                let result = result.unwrap_or(Some(ErrorCode::CoordinatorNotAvailable));
                result.inspect(|code| response.set(field::ERROR_CODE, code.number()));
                if result == Some(ErrorCode::None) {
                    set(&mut response, latest.at_client);
                }
            }
        }
        if errors(&response).any(|code| code == 0) {
            self.clusters.switch.usage.note(Resource::TransactionalId, &name);
            self.clusters.switch.usage.note_access(self.application, Operation::Transaction, &name);
            if self.key == TXN_OFFSET_COMMIT {
                self.clusters.switch.usage.note_access(self.application, Operation::TransactedCommit, &group);
            }
        }
        Ok(response)
    }

    fn retry(
        &self,
        client: Identity,
        commits: Option<bool>,
        latest: &Transactor,
        response: &Fields,
    ) -> Option<Retry> {
        let code = errors(response).next()?;
        let has_missed_epoch = [PRODUCER_FENCED, ErrorCode::InvalidProducerEpoch.number()].contains(&code)
            && client == latest.previous();
        let is_ended = match self.version {
            ..RAISING_FROM => client == latest.at_client && code == ErrorCode::InvalidTxnState.number(),
            _ => has_missed_epoch,
        };
        match (self.key, latest.has_committed) {
            (END_TXN, Some(result)) if is_ended => {
                Some(Retry::End { is_same_result: commits == Some(result) })
            }
            (key, _) if key == ApiKey::InitProducerId.number() && has_missed_epoch => Some(Retry::Init),
            _ => None,
        }
    }

    /// Refuses the offsets of a fenced producer. Sends them for partitions that cannot exist, because not every broker
    /// checks the producer.
    async fn refuse_offsets(&mut self, mut request: Fields) -> anyhow::Result<Fields> {
        request.change_numbers(&[field::PARTITION_INDEX], |index| !index.max(0));
        let mut response = self.ask(request).await?;
        response.change_numbers(&[field::PARTITION_INDEX], |index| !index);
        let refusals = [0, ErrorCode::UnknownTopicOrPartition.number()];
        replace_errors(&mut response, &refusals, ErrorCode::InvalidProducerEpoch.number());
        Ok(response)
    }
}

/// Returns what the former coordinator would have answered, or `None` if it would have refused the request too.
async fn former_result(
    switch: &Participant,
    era: &Era,
    retry: Retry,
    name: &str,
    latest: &Transactor,
) -> anyhow::Result<Option<ErrorCode>> {
    // Otherwise the refusal is about a later transaction or instance.
    if !era.link.is_untouched(name, latest.at_cluster).await? {
        return Ok(None);
    }
    let has_raised =
        async { switch.former(era).await?.has_raised_epoch(name, latest.at_former_cluster()).await };
    Ok(match retry {
        Retry::End { is_same_result: true } => Some(ErrorCode::None),
        Retry::End { is_same_result: false } => Some(ErrorCode::InvalidTxnState),
        Retry::Init => match timeout(LOOK_MAX / 2, has_raised).await.map_err(Into::into).flatten() {
            Err(error) if era.is_recent() => return Err(error),
            found => found.unwrap_or(false).then_some(ErrorCode::None),
        },
    })
}

fn set(message: &mut Fields, producer: Identity) {
    message.set(field::PRODUCER_ID, producer.id);
    message.set(field::PRODUCER_EPOCH, producer.epoch);
}
