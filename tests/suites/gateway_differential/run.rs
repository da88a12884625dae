//! Takes each step of a sequence directly and through the gateways, and compares the results.

use super::client::{Client, Seen, To, is_retriable};
use super::producer::{Delivery, Identity, Producer};
use super::rig::{DIRECT, MOVED, Rig};
use super::steps::{
    Classic, Consumer, Instance, Intrusion, PARTITIONS, Sequence, Shape, Step, Transaction, Write,
};
use super::topics::{COMMITTED, FED, LATEST, WRITTEN, commit, committed, produce, produced, records};
use super::transactor::Transactor;
use super::{classic, consumer, permitted, transactor};
use anyhow::{Context as _, ensure};
use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use verbatim_batch::BatchBuilder;
use verbatim_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse, GroupId};
use verbatim_protocol::protocol::Request;

/// More than a sequence has steps, whose numbers are the offsets of commits.
const COMMITTED_RECORDS: i32 = 300;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// The number of steps that a failure shows.
const SHOWN: usize = 12;

pub(super) struct Pair {
    seed: u64,
    sequence: Sequence,
    direct: Run,
    moved: Run,
    trace: Vec<String>,
    pub(super) compared: usize,
    pub(super) permitted: Vec<&'static str>,
    pub(super) failure: Option<String>,
}

/// The clients of one side.
struct Run {
    bootstraps: [SocketAddr; 2],
    client: Client,
    /// Counts the steps.
    number: i64,
    idempotent: Producer,
    transactor: Transactor,
    classic: classic::Group,
    member: Option<consumer::Member>,
}

impl Pair {
    pub(super) fn new(rig: &Rig, seed: u64) -> Self {
        let sequence = Sequence::new(seed);
        let [direct, moved] = [(DIRECT, [rig.old.addresses()[0]; 2]), (MOVED, rig.addresses())]
            .map(|(side, bootstraps)| Run::new(&format!("{side}-{seed}"), bootstraps, sequence.raises_epoch));
        let trace = Default::default();
        let compared = Default::default();
        let permitted = Default::default();
        let failure = Default::default();
        Self { seed, sequence, direct, moved, trace, compared, permitted, failure }
    }

    /// Takes the steps of a phase. `switched` gets the result of the command that has begun it.
    pub(super) fn run_phase(&mut self, phase: usize, switched: &OnceLock<anyhow::Result<()>>) {
        let Err(error) = self.compare(phase, switched) else { return };
        let shown = if verbatim_fakes::given_seed().is_some() { usize::MAX } else { SHOWN };
        let trace = self.trace[self.trace.len().saturating_sub(shown)..].join("\n    ");
        self.failure =
            Some(format!("VERBATIM_SEED={}, after {phase} switches: {error:#}\n    {trace}", self.seed));
        // The switch waits for the member.
        self.moved.member.take().map(|member| member.leave(&mut self.moved.client));
    }

    fn compare(&mut self, phase: usize, switched: &OnceLock<anyhow::Result<()>>) -> anyhow::Result<()> {
        if phase == 0 {
            self.direct.create_topics()?;
            self.moved.create_topics()?;
        } else {
            self.trace.push("SWITCH".to_owned());
        }
        let mut heard = Instant::now();
        for step in self.sequence.phases[phase].clone() {
            if step == Step::Recreate
                || heard.elapsed() > HEARTBEAT_INTERVAL && !matches!(step, Step::Consumer(_))
            {
                self.moved.follow_coordinator()?;
                heard = Instant::now();
            }
            // The command cannot compare a topic that is being deleted, and would have to be repeated.
            if step == Step::Recreate {
                switched.wait();
            }
            // The way back deletes no offsets, so those of a deleted group would return.
            if phase == 1 && self.direct.deletes_empty_group(step) {
                continue;
            }
            let direct = self.direct.take(step).with_context(|| format!("{step:?} directly"))?;
            self.moved.client.expects_refusal = direct.iter().any(|one| one.code != 0);
            let moved = self.moved.take(step).with_context(|| format!("{step:?} through a gateway"))?;
            let differs =
                || format!("{step:?} gives\n  {direct:?} directly, and\n  {moved:?} through a gateway");
            ensure!(direct.len() == moved.len(), differs());
            for (direct, moved) in direct.iter().zip(&moved).filter(|(direct, moved)| direct != moved) {
                self.permitted.push(
                    permitted::reason(step, direct, moved).filter(|_| phase > 0).with_context(differs)?,
                );
            }
            self.compared += direct.len();
            let results = direct.iter().map(|one| format!("{} {:.40}", one.code, one.detail));
            self.trace.push(format!("{step:?}: {}", Vec::from_iter(results).join(", ")));
        }
        Ok(())
    }
}

impl Run {
    fn new(prefix: &str, bootstraps: [SocketAddr; 2], raises_epoch: bool) -> Self {
        let client = Client::new(bootstraps[0], prefix);
        let transactor = Transactor::new(&client, raises_epoch);
        let classic = classic::Group::new(&client);
        Self {
            bootstraps,
            client,
            number: 0,
            idempotent: Producer::default(),
            transactor,
            classic,
            member: None,
        }
    }

    fn create_topics(&mut self) -> anyhow::Result<()> {
        let client = &mut self.client;
        [WRITTEN, FED, COMMITTED].iter().try_for_each(|own| client.create(&client.name(own)))?;
        for (own, count) in [(COMMITTED, COMMITTED_RECORDS), (FED, 2)] {
            let topic = client.name(own);
            let request = produce(&topic, 0, -1, records(BatchBuilder::new(0), "old", count)?)?;
            let response =
                client.call(&To::Leader(topic, 0), (9, &request), |response| produced(response).0)?;
            ensure!(produced(&response) == (0, 0), "{response:?}");
        }
        Ok(())
    }

    fn take(&mut self, step: Step) -> anyhow::Result<Vec<Seen>> {
        self.number += 1;
        let client = &mut self.client;
        let number = self.number;
        match step {
            Step::Reconnect(gateway) => client.reconnect(self.bootstraps[gateway]),
            Step::Plain { partition, acks, count } => {
                return Ok(vec![client.write_plain(
                    (&client.name(WRITTEN), partition),
                    acks,
                    &format!("p{number}"),
                    count,
                )?]);
            }
            Step::Idempotent { write, acks, batches, is_abandoned } => {
                let delivery = Delivery { version: 9, acks, batches, is_abandoned };
                return self.idempotent.write(client, write, delivery, &format!("i{number}"));
            }
            Step::RaiseEpoch => {
                let own = self.idempotent.identity;
                self.idempotent.continue_as(Identity { epoch: own.epoch + 1, ..own });
            }
            Step::NewProducer => return Ok(vec![self.idempotent.init(client, false)?]),
            Step::Recreate => return self.recreate(),
            Step::Transaction(instance, step) => return self.transactor.take(client, instance, step, number),
            Step::Classic(step) => return self.take_classic(step),
            Step::Consumer(step) => return self.take_consumer(step),
            Step::Rest => return self.rest(),
        }
        Ok(Vec::new())
    }

    fn take_classic(&mut self, step: Classic) -> anyhow::Result<Vec<Seen>> {
        let client = &mut self.client;
        let group = &mut self.classic;
        match step {
            Classic::Join { assignors, version } => group.join(client, assignors, version),
            Classic::Heartbeat(member, generation) => group.heartbeat(client, member, generation),
            Classic::Commit(member, generation) => group.commit(client, member, generation, self.number),
            Classic::Leave(member) => group.leave(client, member),
            Classic::Intrude(intrusion) => self.intrude(classic::GROUP, intrusion),
        }
    }

    fn take_consumer(&mut self, step: Consumer) -> anyhow::Result<Vec<Seen>> {
        let client = &mut self.client;
        let number = self.number;
        match (step, &mut self.member) {
            (Consumer::Join { from_latest }, member) => {
                member.insert(consumer::Member::new(client, from_latest)).poll(client)
            }
            (Consumer::Feed(partition), _) => {
                let topic = client.name(FED);
                let request =
                    produce(&topic, partition, -1, records(BatchBuilder::new(0), &format!("f{number}"), 1)?)?;
                let (code, offset) =
                    produced(&client.call(&To::Leader(topic, partition), (9, &request), |response| {
                        produced(response).0
                    })?);
                Ok(vec![Seen::new(code, offset)])
            }
            (Consumer::Measure(partition), _) => {
                Ok(vec![Seen::new(0, client.offset(&client.name(FED), partition, LATEST)?)])
            }
            (Consumer::Purge(partition), _) => Ok(vec![client.purge(&client.name(FED), partition)?]),
            (Consumer::Intrude(intrusion), _) => self.intrude(consumer::GROUP, intrusion),
            (Consumer::Poll, Some(member)) => member.poll(client),
            (Consumer::Commit(epoch), Some(member)) => Ok(vec![member.commit(client, epoch, number)?]),
            (_, member) => member.take().map(|member| member.leave(client)).into_iter().collect(),
        }
    }

    fn intrude(&mut self, group: &str, intrusion: Intrusion) -> anyhow::Result<Vec<Seen>> {
        let group = self.client.name(group);
        let code = match intrusion {
            Intrusion::Commit => {
                let request = commit(&group, &self.client.name(COMMITTED), 1, 0)?
                    .with_generation_id_or_member_epoch(-1);
                self.beside_member(&group, (8, &request), committed)?
            }
            // A group without members and offsets is not copied, so the answer about it would differ.
            Intrusion::DeleteGroup if self.client.commits(&group)?.is_empty() => return Ok(Vec::new()),
            Intrusion::DeleteGroup => {
                let request =
                    DeleteGroupsRequest::default().with_groups_names(vec![GroupId(group.clone().into())]);
                let code = |response: &DeleteGroupsResponse| {
                    response.results.first().map_or(-1, |one| one.error_code)
                };
                self.beside_member(&group, (2, &request), code)?
            }
        };
        Ok(vec![Seen::new(code, ())])
    }

    /// Sends a request while the member goes on with its heartbeats, for which the response may wait.
    fn beside_member<R: Request>(
        &mut self,
        group: &str,
        (version, request): (i16, &R),
        code: impl Fn(&R::Response) -> i16,
    ) -> anyhow::Result<i16> {
        let to = To::Group(group.to_owned());
        let mut wire = self.client.connect(&to)?;
        let id = wire.send(version, request)?;
        self.follow_coordinator()?;
        match code(&wire.receive::<R>(version, id)?) {
            first if is_retriable(first) => Ok(code(&self.client.call(&to, (version, request), &code)?)),
            first => Ok(first),
        }
    }

    fn deletes_empty_group(&self, step: Step) -> bool {
        match step {
            Step::Classic(Classic::Intrude(Intrusion::DeleteGroup)) => self.classic.is_empty(),
            Step::Consumer(Consumer::Intrude(Intrusion::DeleteGroup)) => self.member.is_none(),
            _ => false,
        }
    }

    fn follow_coordinator(&mut self) -> anyhow::Result<()> {
        self.member.as_mut().map_or(Ok(()), |member| member.follow_coordinator(&mut self.client))
    }

    fn recreate(&mut self) -> anyhow::Result<Vec<Seen>> {
        let mut seen = self.rest()?;
        let client = &mut self.client;
        client.recreate(&client.name(WRITTEN))?;
        self.idempotent.continue_as(self.idempotent.identity);
        self.transactor.restart_sequences();
        for partition in 0..PARTITIONS {
            let write =
                Transaction::Write { write: Write { partition, shape: Shape::Next, records: 1 }, adds: true };
            seen.extend(self.transactor.take(client, Instance::Latest, write, self.number)?);
        }
        Ok(seen)
    }

    fn rest(&mut self) -> anyhow::Result<Vec<Seen>> {
        let client = &mut self.client;
        let mut seen = self.transactor.end_any(client, self.number)?;
        let topic = client.name(WRITTEN);
        for partition in 0..PARTITIONS {
            seen.push(Seen::new(
                0,
                (client.read(&topic, partition, 0)?, client.offset(&topic, partition, LATEST)?),
            ));
        }
        for group in [transactor::GROUP, classic::GROUP, consumer::GROUP] {
            seen.push(Seen::new(0, client.commits(&client.name(group))?));
        }
        Ok(seen)
    }
}
