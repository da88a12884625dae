//! Collects the warnings at which a strict deployment stops.

use std::cell::RefCell;

use super::DeployError;
use crate::Requester;

/// Passes all reports on, and keeps the warnings among them, except for [advice](Requester::advise).
pub(super) struct Strict<'a> {
    requester: &'a dyn Requester,
    dangers: RefCell<Vec<String>>,
}

impl<'a> Strict<'a> {
    pub(super) fn new(requester: &'a dyn Requester) -> Self {
        Self { requester, dangers: RefCell::default() }
    }

    pub(super) fn conclude(self) -> Result<(), DeployError> {
        let dangers = self.dangers.into_inner();
        if dangers.is_empty() { Ok(()) } else { Err(DeployError::Dangers(dangers)) }
    }
}

impl Requester for Strict<'_> {
    fn report(&self, step: String) {
        let mut dangers = self.dangers.borrow_mut();
        let new = step.strip_prefix("warning: ").filter(|text| dangers.iter().all(|known| known != text));
        dangers.extend(new.map(str::to_owned));
        self.requester.report(step);
    }

    fn advise(&self, text: &str) {
        self.requester.advise(text);
    }

    fn is_disconnected(&self) -> bool {
        self.requester.is_disconnected()
    }
}
