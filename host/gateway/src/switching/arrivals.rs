//! Notes what each connection uses while a switch is prepared. Makes no request.
//!
//! A connection that is silent throughout is left out. Such connections do not all wake up at the end of the hold.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;
use verbatim_switch::{Effect, Resource, Subject};

use crate::brokers::Entrance;
use crate::clusters::Role;
use crate::upstream::opening::Caller;

/// Limits the memory of a connection. So many names lead to all brokers anyway.
const NAMES_MAX: usize = 64;

/// A connection that is about to use the cluster with this role.
#[derive(Clone)]
pub(crate) struct Arrival {
    pub(crate) role: Role,
    pub(crate) entrance: Entrance,
    pub(crate) caller: Caller,
    pub(crate) names: BTreeSet<(Resource, String)>,
}

#[derive(Default)]
pub(crate) struct Arrivals {
    by_number: Mutex<BTreeMap<usize, Arrival>>,
    next_number: AtomicUsize,
}

/// The place of one connection, which ends with it.
pub(crate) struct Booking<'a> {
    all: &'a Arrivals,
    number: usize,
}

impl Arrivals {
    pub(crate) fn book(&self) -> Booking<'_> {
        Booking { all: self, number: self.next_number.fetch_add(1, Relaxed) }
    }

    pub(crate) fn of(&self, role: Role) -> Vec<(usize, Arrival)> {
        self.by_number
            .lock()
            .iter()
            .filter(|(_, one)| one.role == role)
            .map(|(number, one)| (*number, one.clone()))
            .collect()
    }

    pub(crate) fn clear(&self) {
        self.by_number.lock().clear();
    }
}

impl Booking<'_> {
    pub(crate) fn note(&self, subject: &Subject, first: impl FnOnce() -> Arrival) {
        let mut all = self.all.by_number.lock();
        let names = &mut all.entry(self.number).or_insert_with(first).names;
        // Any broker tells where the leaders and coordinators are.
        if subject.effect != Effect::Locates {
            let named = subject.names.iter().filter(|(_, name)| !name.is_empty());
            names.extend(named.take(NAMES_MAX.saturating_sub(names.len())).cloned());
        }
    }
}

impl Drop for Booking<'_> {
    fn drop(&mut self) {
        self.all.by_number.lock().remove(&self.number);
    }
}
