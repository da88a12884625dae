//! The requests that gateways forward. They travel as JSON, and any broker serves them.

use serde::{Deserialize, Serialize};
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::ErrorCode;
use verbatim_switch::Identity;

use super::log::Author;
use super::{Change, Cluster, Operation, Partition, require, text};
use crate::applications::{APPLICATION, GROUP};
use crate::system::{Ms, START, now};

pub(crate) const TRANSACTIONAL_ID: &str = "checkout";
/// No fault lasts so long that a transaction or a session of a client ends.
pub(crate) const TIMEOUT: i32 = 900_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Role {
    Idempotent,
    Transactional,
    Consumer,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) role: Role,
    /// Rises with each try of any client.
    pub(crate) number: u64,
    pub(crate) producer: Identity,
    pub(crate) body: Body,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Body {
    Init,
    Write {
        partition: Partition,
        sequence: i32,
        value: String,
    },
    End {
        commits: bool,
    },
    /// Also serves as the heartbeat of its member, which has an id and a generation.
    Commit {
        partition: Partition,
        offset: i64,
        member: Option<(String, i32)>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Response {
    Initialized(Identity),
    Written { end: Option<i64> },
    Ended,
    Committed { before: Option<i64>, assignment: Option<String> },
    Refused(i16),
}

impl Cluster {
    pub(super) fn serve_client(&mut self, request: &Request) -> Response {
        let result = self.perform(request);
        self.changes.extend(result.is_ok().then(|| Change::Client(request.clone())));
        result.unwrap_or_else(|error| Response::Refused(error.number()))
    }

    fn perform(
        &mut self,
        &Request { role, number, producer, ref body }: &Request,
    ) -> Result<Response, ErrorCode> {
        // A request that its successor has overtaken could do harm without any migration.
        let last = self.last_requests.entry(role).or_default();
        require(*last <= number, ErrorCode::RequestTimedOut)?;
        *last = number;
        Ok(match body {
            Body::Init if role == Role::Idempotent => {
                Response::Initialized(Identity { id: self.new_id(), epoch: 0 })
            }
            Body::Init => {
                let id = self.new_id();
                Response::Initialized(self.init_transactor(TRANSACTIONAL_ID, id, Ms::from(TIMEOUT)))
            }
            Body::Write { partition, sequence, value } => {
                require(
                    self.allows(APPLICATION, Operation::Write, &partition.topic),
                    ErrorCode::TopicAuthorizationFailed,
                )?;
                let record = NewRecord::new(0, START + now()).key(value.as_bytes()).value(value.as_bytes());
                let mut batch =
                    BatchBuilder::new(0).producer(producer.id, producer.epoch, *sequence).record(record);
                if role == Role::Transactional {
                    self.add_for_client(producer, partition)?;
                    batch = batch.transactional();
                }
                let log = self.log(&partition.topic, partition.index)?;
                Response::Written { end: Some(log.append(batch.build().unwrap(), Author::Application)? + 1) }
            }
            Body::End { commits } => self.end_for_client(producer, *commits).map(|()| Response::Ended)?,
            Body::Commit { partition, offset, member } => {
                let before = self.committed(GROUP, partition);
                let group = self.groups.entry(GROUP.to_owned()).or_default();
                match member {
                    Some((id, generation)) => group.heartbeat(&text(id), *generation)?,
                    None => require(group.is_empty(), ErrorCode::UnknownMemberId)?,
                }
                let assignment = member.as_ref().and_then(|(id, _)| group.assignments().remove(id));
                self.consume(GROUP, partition, *offset);
                Response::Committed { before, assignment }
            }
        })
    }
}
