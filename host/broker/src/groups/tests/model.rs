//! Random simulation of members that join, leave, crash and respond slowly, on a host that restarts and whose
//! disk is slow and can fail. It checks the guarantees of the protocol after every step. After the
//! disturbances end, all live members must reach the same generation. To repeat a run, set `VERBATIM_SEED` to
//! the printed seed.

use std::collections::BTreeMap;

use verbatim_fakes::Random;

use super::super::member::weight;
use super::*;

const CLIENTS: u64 = 4;

/// The response for which a client waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Waits {
    Nothing,
    Join(Token),
    Sync(Token),
}

struct Client {
    join: Join,
    id: String,
    generation: i32,
    stable: bool,
    waits: Waits,
    alive: bool,
    heard: u64,
}

struct Model {
    world: World,
    random: Random,
    clients: Vec<Client>,
    ids: u64,
    /// The leader of each generation, and the assignments that it sent.
    leaders: BTreeMap<i32, String>,
    assignments: BTreeMap<(i32, String), Bytes>,
    last_generation: i32,
}

#[test]
fn random_members_converge_to_one_generation() {
    let seed = verbatim_fakes::seed();
    for round in 0..200 {
        Model::new(seed.wrapping_add(round)).run();
    }
}

impl Model {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let client = |index: u64| {
            let name = format!("client{index}");
            let instance = random.one_in(3).then(|| name.clone());
            let needs_known_id = random.one_in(2);
            let may_skip = random.one_in(2);
            let join = Join { instance, needs_known_id, may_skip, ..member(&name) };
            Client {
                join,
                id: String::new(),
                generation: -1,
                stable: false,
                waits: Waits::Nothing,
                alive: true,
                heard: 0,
            }
        };
        let clients = (0..CLIENTS).map(client).collect();
        Self {
            world: World::new(),
            random,
            clients,
            ids: 0,
            leaders: BTreeMap::new(),
            assignments: BTreeMap::new(),
            last_generation: 0,
        }
    }

    /// Checks the incrementally updated memory of the members against a new calculation.
    fn check_bytes(&self) {
        let counts = self.world.coordinator.inspect("g", |group| {
            let each = group.members.iter().map(|(id, member)| weight(id, member));
            (group.members.bytes(), each.sum::<usize>())
        });
        counts.into_iter().for_each(|(total, counted)| assert_eq!(total, counted));
    }

    fn run(mut self) {
        for _ in 0..150 {
            let index = self.random.below(CLIENTS) as usize;
            match self.random.below(23) {
                0 => self.clients[index].alive = false,
                1 => self.leave(index),
                // The client restarts, as after a crash of its process, and responses to its old requests are
                // lost.
                2 => self.restart(index),
                // The client continues after a pause and repeats its request.
                3 => {
                    self.clients[index].alive = true;
                    self.clients[index].waits = Waits::Nothing;
                }
                4..8 => {
                    let ms = self.random.below(9_000);
                    self.world.pass(ms);
                }
                8 => self.restart_host(),
                9 | 10 => {
                    self.world.is_slow = self.random.one_in(2);
                    let is_kept = !self.random.one_in(4);
                    self.world.keep(is_kept);
                }
                _ => self.step(index),
            }
            self.deliver();
            self.check_bytes();
        }
        self.settle();
    }

    /// Restarts the host after a shutdown or a crash. Pending writes of generations may have completed.
    fn restart_host(&mut self) {
        let coming = std::mem::take(&mut *self.world.coming.lock());
        for (group, _, generation) in coming {
            if self.random.one_in(2) {
                self.world.write(&group, generation);
            }
        }
        self.world.restart();
        let restored = self.world.coordinator.inspect("g", |group| group.generation);
        for client in self.clients.iter_mut().filter(|client| client.waits != Waits::Nothing) {
            client.waits = Waits::Nothing;
            client.stable = false;
        }
        self.last_generation = restored.unwrap_or(0);
        let last = self.last_generation;
        self.leaders.retain(|generation, _| *generation <= last);
        if restored.is_some() {
            let sent = self.assignments.keys().map(|(generation, _)| *generation).max();
            assert!(
                sent.is_none_or(|sent| sent <= last),
                "generation {sent:?} was sent but not stored, the last stored one is {last}"
            );
        } else {
            self.assignments.clear();
        }
    }

    /// Runs all live clients until they are done. Sessions of dead clients expire.
    fn settle(&mut self) {
        self.world.is_slow = false;
        self.world.keep(true);
        for _ in 0..400 {
            self.world.pass(1_000);
            self.deliver();
            for index in 0..self.clients.len() {
                self.step(index);
                self.deliver();
            }
        }
        let living: Vec<&Client> = self.clients.iter().filter(|client| client.alive).collect();
        let ids = |group: &Group| group.members().map(|(id, _)| id.clone()).collect();
        let mut members: Vec<String> = self.world.coordinator.inspect("g", ids).unwrap_or_default();
        let mut expected: Vec<String> = living.iter().map(|client| client.id.clone()).collect();
        members.sort();
        expected.sort();
        assert_eq!(members, expected);
        assert!(living.iter().all(|client| client.stable && client.generation == self.last_generation));
        let state = if expected.is_empty() { State::Empty } else { State::Stable };
        assert!(self.world.state().is_none_or(|is| is == state));
        assert!(self.world.due.is_empty(), "a response without a waiting client: {:?}", self.world.due);
    }

    fn restart(&mut self, index: usize) {
        let client = &mut self.clients[index];
        client.alive = true;
        client.id.clear();
        client.generation = -1;
        client.stable = false;
        client.waits = Waits::Nothing;
    }

    fn leave(&mut self, index: usize) {
        let client = &self.clients[index];
        if client.alive && client.waits == Waits::Nothing && !client.id.is_empty() {
            let instance = client.join.instance.clone();
            let id = client.id.clone();
            let _ = self.world.leave(&id, instance.as_deref());
            self.restart(index);
        }
    }

    /// Performs the next action of a client.
    fn step(&mut self, index: usize) {
        let client = &self.clients[index];
        if !client.alive || client.waits != Waits::Nothing {
            return;
        }
        if !client.stable {
            self.join(index);
        } else if self.world.now >= client.heard + 3_000 {
            self.heartbeat(index);
        }
    }

    fn join(&mut self, index: usize) {
        self.ids += 1;
        let client = &self.clients[index];
        let fresh_id = format!("{}-{}", client.join.client_id, self.ids);
        let join = Join { member_id: client.id.clone(), fresh_id, ..client.join.clone() };
        self.clients[index].waits = Waits::Join(self.world.join(&join));
    }

    fn heartbeat(&mut self, index: usize) {
        let client = &self.clients[index];
        let instance = client.join.instance.clone();
        let id = client.id.clone();
        let who =
            MemberIdentity { member_id: &id, instance: instance.as_deref(), generation: client.generation };
        let outcome = self.world.heartbeat(who);
        self.clients[index].heard = self.world.now;
        match outcome {
            Ok(()) => {}
            Err(ErrorCode::RebalanceInProgress) => self.clients[index].stable = false,
            Err(_) => self.restart(index),
        }
    }

    /// Delivers responses to the waiting clients until there are none left.
    fn deliver(&mut self) {
        while !self.world.due.is_empty() {
            let (token, response) = self.world.due.remove(0);
            let waits = |client: &Client| match client.waits {
                Waits::Join(other) | Waits::Sync(other) => other == token,
                Waits::Nothing => false,
            };
            let found = self.clients.iter().position(waits);
            match response {
                Response::Join(joined) => self.joined(found, joined),
                Response::Sync(synced) => self.synced(found, &synced),
            }
        }
    }

    fn joined(&mut self, found: Option<usize>, joined: Joined) {
        if joined.error == ErrorCode::None {
            assert!(joined.generation >= self.last_generation, "generations must increase");
            self.last_generation = joined.generation;
            if joined.leader == joined.member_id {
                let before = self.leaders.insert(joined.generation, joined.leader.clone());
                // A static leader that returned with a new id is the same member.
                let same = |id: &String| id.split('-').next() == joined.leader.split('-').next();
                assert!(before.as_ref().is_none_or(same), "two leaders: {before:?}, {joined:?}");
                assert!(joined.members.iter().any(|(id, _, _)| *id == joined.member_id));
            }
        }
        // A client that has restarted does not receive the response.
        let Some(index) = found.filter(|index| self.clients[*index].alive) else { return };
        self.clients[index].waits = Waits::Nothing;
        match joined.error {
            ErrorCode::None => {
                self.clients[index].id.clone_from(&joined.member_id);
                self.clients[index].generation = joined.generation;
                self.sync(index, &joined);
            }
            ErrorCode::MemberIdRequired => self.clients[index].id = joined.member_id,
            ErrorCode::RebalanceInProgress => {}
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId | ErrorCode::CoordinatorNotAvailable => {
                self.restart(index);
            }
            // Dead members whose sessions have not expired still count towards the limit.
            ErrorCode::GroupMaxSizeReached => self.restart(index),
            other => panic!("{other}"),
        }
    }

    fn sync(&mut self, index: usize, joined: &Joined) {
        let leads = joined.leader == joined.member_id && !joined.skip_assignment;
        let text = |id: &String| format!("{} of {}", id, joined.generation);
        let parts: Vec<(&str, String)> =
            joined.members.iter().filter(|_| leads).map(|(id, _, _)| (id.as_str(), text(id))).collect();
        let parts: Vec<(&str, &str)> = parts.iter().map(|(id, part)| (*id, part.as_str())).collect();
        let instance = self.clients[index].join.instance.clone();
        let who = MemberIdentity { instance: instance.as_deref(), ..who(joined) };
        self.clients[index].waits = Waits::Sync(self.world.sync(who, &parts));
    }

    fn synced(&mut self, found: Option<usize>, synced: &Synced) {
        let Some(index) = found.filter(|index| self.clients[*index].alive) else { return };
        let client = &mut self.clients[index];
        client.waits = Waits::Nothing;
        client.heard = self.world.now;
        client.stable = synced.error == ErrorCode::None;
        match synced.error {
            ErrorCode::None => {
                let part = String::from_utf8(synced.assignment.to_vec()).unwrap();
                let name = |id: &str| id.split('-').next().map(str::to_owned);
                assert!(
                    part.ends_with(&format!(" of {}", client.generation)),
                    "{part}, {}",
                    client.generation
                );
                assert_eq!(name(&part), name(&client.id), "{part}");
                let key = (client.generation, client.join.client_id.clone());
                let before = self.assignments.insert(key, synced.assignment.clone());
                assert!(
                    before.is_none_or(|before| before == synced.assignment),
                    "a member has one assignment per generation"
                );
            }
            ErrorCode::RebalanceInProgress => {}
            _ => self.restart(index),
        }
    }
}
