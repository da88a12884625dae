//! The names of earlier releases.

pub use super::{CandidateStatus as Beside, Explanation as Why};
use super::{Modules, Requester, SwapError, Topics};

/// The former [`Requester`], which every implementation of this trait also implements.
pub trait Asker: Requester {
    /// Works like [`Requester::report`].
    fn tell(&self, step: String);
    /// Works like [`Requester::is_disconnected`].
    fn is_gone(&self) -> bool;
}

impl<T: Asker> Requester for T {
    fn report(&self, step: String) {
        self.tell(step);
    }

    fn is_disconnected(&self) -> bool {
        self.is_gone()
    }
}

impl Modules {
    /// Calls [`Self::log_unsupported_topics`].
    #[doc(hidden)]
    pub fn tell_unjudged(&self, topics: &dyn Topics) {
        self.log_unsupported_topics(topics);
    }
}

impl SwapError {
    /// Calls [`Self::is_invalid_request`].
    #[doc(hidden)]
    #[must_use]
    pub fn is_wrong_call(&self) -> bool {
        self.is_invalid_request()
    }
}
