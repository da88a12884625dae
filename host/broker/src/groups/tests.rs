#![expect(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    reason = "tests"
)]

mod damage;
mod disk;
mod members;
mod model;
mod restart;
mod submission;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use verbatim_protocol::error::ErrorCode;

use super::coordinator::{Bounds, Coordinator};
use super::generation::{Generation, Ticket};
use super::group::{Group, Rules, State};
use super::messages::{Due, Join, Joined, MemberIdentity, Response, Sync, Synced, Token};

const RULES: Rules = Rules { members_max: 4, initial_delay_ms: 3_000, session_ms: (6_000, 60_000) };
const BOUNDS: Bounds = Bounds { groups_max: 3, bytes_max: 20_000 };
const SESSION_MS: u64 = 10_000;
const REBALANCE_MS: u64 = 20_000;

/// Generations that are being stored.
type Coming = Arc<Mutex<Vec<(Arc<str>, Ticket, Generation)>>>;

/// A coordinator with a simulated clock and disk, and its responses.
struct World {
    coordinator: Coordinator,
    coming: Coming,
    kept: BTreeMap<Arc<str>, Generation>,
    /// Whether generations are stored only on request.
    is_slow: bool,
    now: u64,
    token: Token,
    due: Due,
}

fn coordinator(coming: &Coming) -> Coordinator {
    let coming = Arc::clone(coming);
    let keep = move |group: &Arc<str>, ticket, generation| {
        coming.lock().push((Arc::clone(group), ticket, generation));
    };
    Coordinator::new(RULES, BOUNDS, Box::new(keep))
}

impl World {
    fn new() -> Self {
        let coming = Coming::default();
        Self {
            coordinator: coordinator(&coming),
            coming,
            kept: BTreeMap::new(),
            is_slow: false,
            now: 0,
            token: 0,
            due: Vec::new(),
        }
    }

    /// Completes all pending writes, successfully or not.
    fn keep(&mut self, is_kept: bool) {
        loop {
            let coming = std::mem::take(&mut *self.coming.lock());
            if coming.is_empty() {
                return;
            }
            for (group, ticket, generation) in coming {
                if is_kept {
                    self.write(&group, generation);
                }
                self.coordinator.kept(self.now, &group, (ticket, is_kept), &mut self.due);
            }
        }
    }

    fn write(&mut self, group: &Arc<str>, generation: Generation) {
        if generation.has_members() {
            self.kept.insert(Arc::clone(group), generation);
        } else {
            self.kept.remove(group);
        }
    }

    fn store_immediately(&mut self) {
        if !self.is_slow {
            self.keep(true);
        }
    }

    /// Starts another host on the same disk. Waiting requests are lost.
    fn restart(&mut self) {
        self.coming.lock().clear();
        self.due.clear();
        self.coordinator = coordinator(&self.coming);
        for (group, generation) in &self.kept {
            self.coordinator.restore(self.now, group, generation);
        }
    }

    fn join(&mut self, join: &Join) -> Token {
        self.join_group("g", join)
    }

    fn join_group(&mut self, group: &str, join: &Join) -> Token {
        self.token += 1;
        self.coordinator.join(self.now, group, join, self.token, &mut self.due);
        self.store_immediately();
        self.token
    }

    fn sync(&mut self, who: MemberIdentity<'_>, assignments: &[(&str, &str)]) -> Token {
        self.token += 1;
        let one = |(id, bytes): &(&str, &str)| ((*id).to_owned(), Bytes::copy_from_slice(bytes.as_bytes()));
        let sync = Sync { assignments: assignments.iter().map(one).collect(), ..Sync::default() };
        self.coordinator.sync(self.now, "g", who, sync, self.token, &mut self.due);
        self.store_immediately();
        self.token
    }

    fn heartbeat(&mut self, who: MemberIdentity<'_>) -> Result<(), ErrorCode> {
        self.coordinator.heartbeat(self.now, "g", who)
    }

    fn commit(&mut self, who: MemberIdentity<'_>) -> Result<(), ErrorCode> {
        self.coordinator.alone(self.now, "g", |group| group.commit(self.now, who))
    }

    fn leave(&mut self, id: &str, instance: Option<&str>) -> Result<(), ErrorCode> {
        let left = self.coordinator.leave(self.now, "g", &[(id, instance)], &mut self.due);
        self.store_immediately();
        left[0]
    }

    fn delete(&mut self) -> Result<bool, ErrorCode> {
        self.coordinator.alone(self.now, "g", Group::clear)
    }

    /// Advances the clock and processes each timeout at its time.
    fn pass(&mut self, ms: u64) {
        let until = self.now + ms;
        while let Some(at) = self.coordinator.deadline().filter(|at| *at <= until) {
            self.now = self.now.max(at);
            self.coordinator.tick(self.now, &mut self.due);
            self.store_immediately();
            assert!(self.coordinator.deadline().is_none_or(|at| at > self.now), "a tick leaves nothing due");
        }
        self.now = until;
    }

    fn taken(&mut self, token: Token) -> Option<Response> {
        let at = self.due.iter().position(|(to, _)| *to == token)?;
        Some(self.due.remove(at).1)
    }

    fn joined(&mut self, token: Token) -> Joined {
        match self.taken(token) {
            Some(Response::Join(joined)) => joined,
            other => panic!("{other:?}"),
        }
    }

    fn synced(&mut self, token: Token) -> Synced {
        match self.taken(token) {
            Some(Response::Sync(synced)) => synced,
            other => panic!("{other:?}"),
        }
    }

    fn state(&self) -> Option<State> {
        self.coordinator.inspect("g", Group::state)
    }

    /// Creates a stable group with these members. Returns their JoinGroup responses.
    fn stable(&mut self, names: &[&str]) -> Vec<Joined> {
        let tokens: Vec<_> = names.iter().map(|name| self.join(&member(name))).collect();
        self.pass(RULES.initial_delay_ms * 3);
        let joined: Vec<_> = tokens.into_iter().map(|token| self.joined(token)).collect();
        let assignments: Vec<_> = joined.iter().map(|one| (one.member_id.as_str(), "part")).collect();
        let tokens: Vec<_> = joined.iter().map(|one| self.sync(who(one), &assignments)).collect();
        for token in tokens {
            assert_eq!(self.synced(token).error, ErrorCode::None);
        }
        assert_eq!(self.state(), Some(State::Stable));
        joined
    }

    /// Creates a stable group with one static member. Returns its JoinGroup response.
    fn stable_static(&mut self) -> Joined {
        let token = self.join(&fixed("s-1"));
        self.pass(RULES.initial_delay_ms * 3);
        let joined = self.joined(token);
        let token = self.sync(MemberIdentity { instance: Some("one"), ..who(&joined) }, &[("s-1", "mine")]);
        assert_eq!(self.synced(token).assignment, "mine");
        joined
    }
}

/// Returns the JoinGroup request of the static member `one`, which gets this id.
fn fixed(fresh: &str) -> Join {
    Join { instance: Some("one".to_owned()), fresh_id: fresh.to_owned(), ..member("s") }
}

/// Returns the JoinGroup request of a member whose id is derived from its name.
fn member(name: &str) -> Join {
    Join {
        fresh_id: format!("{name}-id"),
        client_id: name.to_owned(),
        session_ms: SESSION_MS,
        rebalance_ms: REBALANCE_MS,
        protocol_type: "consumer".to_owned(),
        protocols: vec![("range".to_owned(), Bytes::from(name.to_owned()))],
        ..Join::default()
    }
}

fn again(joined: &Joined, join: &Join) -> Join {
    Join { member_id: joined.member_id.clone(), ..join.clone() }
}

fn who(joined: &Joined) -> MemberIdentity<'_> {
    MemberIdentity { member_id: &joined.member_id, instance: None, generation: joined.generation }
}
