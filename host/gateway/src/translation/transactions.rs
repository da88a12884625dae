//! Translates the producer ids in the requests to coordinators.

use verbatim_protocol::ErrorCode;
use verbatim_protocol::shape::fields::Fields;
use verbatim_protocol::shape::transactions::{
    ADD_OFFSETS_TO_TXN, ADD_PARTITIONS_TO_TXN, END_TXN, TXN_OFFSET_COMMIT,
};
use verbatim_switch::{Era, Identity, Resource, Transactor, producer_ids};

use super::{ERROR, Exchange, errors, replace_errors};

/// The APIs besides Produce that can begin a transaction.
pub(crate) const BEGINNING: [i16; 3] = [ADD_PARTITIONS_TO_TXN, ADD_OFFSETS_TO_TXN, TXN_OFFSET_COMMIT];
const ID: &str = "producer_id";
const EPOCH: &str = "producer_epoch";
const PRODUCER_FENCED: i16 = 90;
/// The first version with this error, and that of EndTxn which raises the epoch (KIP-890).
const FENCED_FROM: i16 = 2;
const RAISING_FROM: i16 = 5;

/// Returns the identity of a producer at the cluster, or `None` if it was fenced before a switch.
pub(super) fn at_cluster(era: &Era, transactional_id: &str, client: Identity) -> Option<Identity> {
    if transactional_id.is_empty() || !producer_ids::is_carried(client.id, era.number) {
        return Some(Identity { id: producer_ids::at_cluster(client.id, era.number), ..client });
    }
    era.handover
        .transactors
        .get(transactional_id)
        .filter(|latest| latest.at_client == client)
        .map(|latest| latest.at_cluster)
}

impl Exchange<'_, '_> {
    pub(crate) async fn with_transaction(&mut self, mut request: Fields) -> anyhow::Result<Fields> {
        let (era, name) = (self.era, request.text("transactional_id").to_owned());
        let client =
            Identity { id: request.number(ID).unwrap_or(-1), epoch: request.number(EPOCH).unwrap_or(-1) };
        let (real, commits) =
            (at_cluster(era, &name, client), request.number::<i8>("committed").map(|flag| flag != 0));
        set(
            &mut request,
            real.unwrap_or(Identity { id: producer_ids::at_cluster(client.id, era.number), ..client }),
        );
        let mut response = match real {
            None if self.key == TXN_OFFSET_COMMIT => self.refuse_offsets(request).await?,
            _ => self.with_member(request).await?,
        };
        response.change_numbers(&[ID], |id| producer_ids::at_client(id, era.number).unwrap_or(id));
        if let Some(latest) = era.handover.transactors.get(&name) {
            if self.key == END_TXN
                && commits == latest.has_committed
                && self.is_retry(client, latest, &response)
            {
                response.set(ERROR, 0);
                set(&mut response, latest.at_client);
            } else if real.is_none() {
                let fenced = if self.version < FENCED_FROM {
                    ErrorCode::InvalidProducerEpoch.number()
                } else {
                    PRODUCER_FENCED
                };
                replace_errors(&mut response, &[ErrorCode::InvalidProducerIdMapping.number()], fenced);
            }
        }
        if errors(&response).any(|code| code == 0) {
            era.usage.note(Resource::TransactionalId, &name);
        }
        Ok(response)
    }

    /// Returns true if the coordinator has refused to end a transaction that has ended before the switch.
    fn is_retry(&self, client: Identity, latest: &Transactor, response: &Fields) -> bool {
        let (epoch, refusal) = match self.version {
            ..RAISING_FROM => (client.epoch, ErrorCode::InvalidTxnState),
            _ => (client.epoch.saturating_add(1), ErrorCode::InvalidProducerIdMapping),
        };
        Identity { epoch, ..client } == latest.at_client && errors(response).eq([refusal.number()])
    }

    /// Has the commit of a fenced producer refused, by partitions that cannot exist. Not every broker checks the producer.
    async fn refuse_offsets(&mut self, mut request: Fields) -> anyhow::Result<Fields> {
        request.change_numbers(&["partition_index"], |index| !index.max(0));
        let mut response = self.ask(request).await?;
        response.change_numbers(&["partition_index"], |index| !index);
        response.set(ERROR, ErrorCode::InvalidProducerEpoch.number());
        Ok(response)
    }
}

fn set(message: &mut Fields, producer: Identity) {
    message.set(ID, producer.id);
    message.set(EPOCH, producer.epoch);
}
