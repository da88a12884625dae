//! Tracks the unanswered requests that change the cluster and were forwarded before the present step of the route.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::Subject;

/// A request is in flight while its ticket exists. Its `Subject` cannot serve as the ticket, because that lives on if
/// the request waits at the gate again.
pub(super) type Ticket = Arc<Change>;

#[derive(Debug)]
pub(super) struct Change(Arc<Subject>);

#[derive(Debug, Default)]
pub(super) struct InFlight {
    present: Mutex<Vec<Weak<Change>>>,
    earlier: Vec<Weak<Change>>,
}

impl InFlight {
    pub(super) fn add(&self, subject: &Arc<Subject>) -> Ticket {
        let ticket = Arc::new(Change(Arc::clone(subject)));
        let present = &mut *self.present.lock();
        if present.len() == present.capacity() {
            present.retain(|change| change.strong_count() > 0);
            present.reserve(present.len());
        }
        present.push(Arc::downgrade(&ticket));
        ticket
    }

    pub(super) fn begin_step(&mut self) {
        self.earlier.append(&mut self.present.lock());
        self.earlier.retain(|change| change.strong_count() > 0);
    }

    pub(super) fn has_earlier(&self, matters: impl Fn(&Subject) -> bool) -> bool {
        self.earlier.iter().filter_map(Weak::upgrade).any(|change| matters(&change.0))
    }
}
