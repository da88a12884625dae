//! Translates the requests of members that have joined their group before a switch, and answers their heartbeats while the group moves.
//!
//! With `group.protocol=consumer`, it shortens the interval of heartbeats during the move and shortly after it, and tells clients to join
//! later. For all groups, it notes which ones are in use, and their members.

use verbatim_protocol::messages::ConsumerGroupHeartbeatResponse;
use verbatim_protocol::shape::consumer_groups::CONSUMER_GROUP_HEARTBEAT;
use verbatim_protocol::shape::fields::{Fields, Value};
use verbatim_protocol::shape::transactions::TXN_OFFSET_COMMIT;
use verbatim_protocol::{ApiKey, ErrorCode};
use verbatim_switch::mutant::Mutant;
use verbatim_switch::{Instruction, Member, Membership, MovedGroup, REJOINED_WITHIN, Resource, Settled};

use super::{Exchange, rebalance_ms};
use crate::clients::uses;
use crate::messages::{errors, field, replace_errors};

const GENERATION: [&str; 3] =
    [field::GENERATION_ID, field::GENERATION_ID_OR_MEMBER_EPOCH, field::MEMBER_EPOCH];
const FENCED_MEMBER_EPOCH: i16 = 110;
const UNRELEASED_INSTANCE_ID: i16 = 111;
const STALE_MEMBER_EPOCH: i16 = 113;
/// The responses to a member that the coordinator does not have.
const UNKNOWN: [i16; 3] = [
    ErrorCode::UnknownMemberId.number(),
    ErrorCode::IllegalGeneration.number(),
    ErrorCode::GroupIdNotFound.number(),
];
/// The interval of heartbeats while members give up and get partitions.
const HURRIED_MS: i32 = 500;
/// The number of a member's assignors that are noted, and the length of their names.
const ASSIGNORS_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 255;
/// An array without elements, which is not null.
const EMPTY: &[u8] = &[1];

impl Exchange<'_, '_> {
    pub(super) async fn with_member(&mut self, request: Fields) -> anyhow::Result<Fields> {
        let era = self.eras.of(Resource::Group, request.text(field::GROUP_ID));
        let mut response = match era.group(request.text(field::GROUP_ID)) {
            None => self.ask(request.clone()).await?,
            Some(group) if self.key == CONSUMER_GROUP_HEARTBEAT => {
                self.consumer_heartbeat(group, &request).await?
            }
            Some(group) => match self.before_settled(group, request.clone()).await? {
                Some(response) => response,
                None => self.once_settled(group, request.clone()).await?,
            },
        };
        if era.is_forced && self.key == CONSUMER_GROUP_HEARTBEAT && generation(&request) > 0 {
            // After a fail-over, the group has only commits here. GROUP_ID_NOT_FOUND is fatal for its members, while
            // UNKNOWN_MEMBER_ID makes them rejoin.
            replace_errors(
                &mut response,
                &[ErrorCode::GroupIdNotFound.number()],
                ErrorCode::UnknownMemberId.number(),
            );
        }
        if era.number > 0 && errors(&response).eq([UNRELEASED_INSTANCE_ID]) {
            response = self.join_again(&request).await?;
        }
        if errors(&response).any(|code| code == 0) {
            self.note(&request, &response);
        }
        Ok(response)
    }

    /// Serves a request while the coordinator does not know the members. Returns `None` if it must wait for that.
    async fn before_settled(
        &mut self,
        group: MovedGroup<'_>,
        mut request: Fields,
    ) -> anyhow::Result<Option<Fields>> {
        let key = ApiKey::from_number(self.key);
        if key == Some(ApiKey::OffsetCommit) && generation(&request) < 0 {
            // Wait for the members: while the group looks empty, the coordinator would accept a commit without a
            // generation.
            self.wait(group.until_arrived()).await?;
        }
        if group.settled().is_some()
            || matches!(key, Some(ApiKey::JoinGroup | ApiKey::SyncGroup | ApiKey::LeaveGroup))
        {
            return Ok(None);
        }
        let id = request.text(field::MEMBER_ID);
        let known = group.member(request.text(field::MEMBER_ID));
        let member = match known {
            Some(member) if is_current(member, &request) => member,
            _ if group.is_classic() && !id.is_empty() => return Ok(None),
            None => return self.ask(request).await.map(Some),
            // Refuse the stale epoch at once, so that the member's heartbeats do not wait behind this request.
            Some(_) => {
                let mut response = self.ask(request).await?;
                let is_transactional = self.key == TXN_OFFSET_COMMIT;
                let stale =
                    if is_transactional { ErrorCode::IllegalGeneration.number() } else { STALE_MEMBER_EPOCH };
                replace_errors(&mut response, &UNKNOWN, stale);
                return Ok(Some(response));
            }
        };
        request.change_texts(field::GROUP_INSTANCE_ID, |_| None);
        if key == Some(ApiKey::Heartbeat) {
            let mut response = self.ask(request).await?;
            replace_errors(&mut response, &UNKNOWN, 0);
            return Ok(Some(response));
        }
        // A group without members accepts the commits of anyone.
        request.change_texts(field::MEMBER_ID, |_| (key != Some(ApiKey::OffsetFetch)).then(String::new));
        request.change_numbers(&GENERATION, |_| -1);
        let is_refusal = |code| UNKNOWN.contains(&code) || code == ErrorCode::RebalanceInProgress.number();
        if key == Some(ApiKey::OffsetCommit) && !group.is_classic() {
            return self.commit_forwards(group, member, request, is_refusal).await;
        }
        Ok(Some(self.ask(request).await?).filter(|response| !errors(response).any(is_refusal)))
    }

    async fn once_settled(&mut self, group: MovedGroup<'_>, request: Fields) -> anyhow::Result<Fields> {
        let settled = self.wait(group.until_settled()).await?;
        let own = request.text(field::MEMBER_ID).to_owned();
        let request = translated(group, settled, request);
        let stand_in = request.text(field::MEMBER_ID).to_owned();
        let mut response = self.ask(request).await?;
        if self.key == ApiKey::LeaveGroup.number() {
            response
                .change_texts(field::MEMBER_ID, |id| Some(if id == stand_in { &own } else { id }.to_owned()));
        }
        Ok(response)
    }

    async fn consumer_heartbeat(
        &mut self,
        group: MovedGroup<'_>,
        request: &Fields,
    ) -> anyhow::Result<Fields> {
        let member = group.member(request.text(field::MEMBER_ID));
        let epoch = generation(request);
        if epoch == 0 && group.settled().is_none() {
            return self.delay_join(group, member, request.clone()).await;
        }
        let mut response = self.ask(request.clone()).await?;
        let Some(member) =
            member.filter(|_| epoch != 0 && errors(&response).any(|code| UNKNOWN.contains(&code)))
        else {
            if group.age() < REJOINED_WITHIN {
                response.change_numbers(&[field::HEARTBEAT_INTERVAL_MS], |ms| ms.min(HURRIED_MS.into()));
            }
            return Ok(response);
        };
        let mut own = ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(request.text(field::MEMBER_ID).to_owned().into()))
            .with_member_epoch(member.epoch.filter(|_| epoch > 0).unwrap_or(epoch))
            .with_heartbeat_interval_ms(HURRIED_MS)
            .with_error_message(None)
            .with_assignment(None);
        let owns_nothing = request.all(&[field::TOPIC_PARTITIONS]).any(|owned| owned.bytes == EMPTY);
        if epoch < 0 {
            group.release(member).await?;
        } else if group.settled().is_some() || epoch > own.member_epoch {
            own.error_code = FENCED_MEMBER_EPOCH;
        } else if group.heartbeat(member, owns_nothing).await? == Instruction::Revoke {
            own.assignment = Some(Default::default());
        }
        response.replace_body(&own).map_err(anyhow::Error::msg)?;
        Ok(response)
    }

    /// Tells a client to join later, because other members still own partitions. The request is sent with an impossible
    /// epoch, so that the broker only checks the permissions.
    async fn delay_join(
        &mut self,
        group: MovedGroup<'_>,
        member: Option<&Member>,
        mut request: Fields,
    ) -> anyhow::Result<Fields> {
        request.change_numbers(&GENERATION, |_| i32::MAX.into());
        request.change_texts(field::MEMBER_ID, |_| Some("verbatim-gateway".to_owned()));
        request.change_texts(field::INSTANCE_ID, |_| None);
        let mut response = self.ask(request).await?;
        if errors(&response).any(|code| UNKNOWN.contains(&code)) {
            response.set(field::ERROR_CODE, ErrorCode::CoordinatorLoadInProgress.number());
            if let Some(member) = member {
                group.release(member).await?;
            }
        }
        Ok(response)
    }

    /// Leaves and joins again for a static member that has missed the response to its first join. librdkafka awaits a
    /// response only for the interval of heartbeats, which a switch shortens. The coordinator refuses both requests if
    /// another member has the instance id.
    async fn join_again(&mut self, join: &Fields) -> anyhow::Result<Fields> {
        let mut leave = join.clone();
        leave.change_numbers(&GENERATION, |_| -1);
        self.ask(leave).await?;
        self.ask(join.clone()).await
    }

    /// Notes the group and the member of an accepted request.
    fn note(&self, request: &Fields, response: &Fields) {
        let usage = &self.clusters.switch.usage;
        let member = [response, request]
            .into_iter()
            .map(|message| message.text(field::MEMBER_ID))
            .find(|id| !id.is_empty())
            .unwrap_or_default();
        match (ApiKey::from_number(self.key), self.key) {
            (Some(ApiKey::JoinGroup), _) => usage.note_classic(member, |known| Membership {
                generation: generation(response),
                session_ms: request.number(field::SESSION_TIMEOUT_MS).unwrap_or(known.session_ms),
                rebalance_ms: rebalance_ms(request).unwrap_or(known.rebalance_ms),
                is_leader: response.text(field::LEADER) == member,
                assignors: assignors(request),
            }),
            (Some(ApiKey::Heartbeat), _) => {
                usage.note_classic(member, |known| Membership { generation: generation(request), ..known })
            }
            (_, CONSUMER_GROUP_HEARTBEAT) => usage.note(Resource::Member, member),
            (Some(ApiKey::OffsetCommit), _) | (_, TXN_OFFSET_COMMIT) => {}
            _ => return,
        }
        uses::note_group(usage, self.application, request.text(field::GROUP_ID));
    }
}

/// Gives a request the id and the generation of its member's stand-in. The client takes both over at the next rebalance.
fn translated(group: MovedGroup<'_>, settled: &Settled, mut request: Fields) -> Fields {
    match (group.member(request.text(field::MEMBER_ID)), settled) {
        (Some(member), Settled::Rebuilt { generation, members }) => {
            let generation = if is_current(member, &request) { *generation } else { 0 };
            request.change_numbers(&GENERATION, |_| generation.into());
            let confused = members.values().next().filter(|_| Mutant::ConfusedMembers.is_active());
            request.change_texts(field::MEMBER_ID, |id| {
                Some(confused.or(members.get(id)).map_or(id, String::as_str).to_owned())
            });
        }
        // A stand-in that is left over would fence a static member for good.
        (Some(Member { classic: Some(_), .. }), Settled::Dissolved { .. }) => {
            request.change_texts(field::GROUP_INSTANCE_ID, |_| None)
        }
        _ => {}
    }
    request
}

/// Returns false if the former coordinator would have refused the request's generation.
fn is_current(member: &Member, request: &Fields) -> bool {
    match &member.classic {
        // Later generations count too: a gateway may have been killed before it stored the latest one.
        Some(classic) => generation(request) >= classic.generation,
        None => member.epoch.is_none_or(|epoch| generation(request) == epoch),
    }
}

fn assignors(join: &Fields) -> Vec<String> {
    let names = join.all(&[field::NAME]).map(Value::text).filter(|name| name.len() <= NAME_BYTES_MAX);
    names.take(ASSIGNORS_MAX).map(str::to_owned).collect()
}

fn generation(message: &Fields) -> i32 {
    message.all(&GENERATION).next().map(Value::number).and_then(|number| number.try_into().ok()).unwrap_or(-1)
}
