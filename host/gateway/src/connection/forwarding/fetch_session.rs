//! The topics of a connection's fetch session. Its requests name only those that have changed. Makes no request.
//!
//! It ends a session that may include a topic of the other cluster, so that the client does not keep fetching a placeholder.

use std::collections::BTreeSet;

use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::Resource;

use crate::messages::field;

const TOPICS_MAX: usize = 100_000;

/// It is `None` if the session has begun on another connection.
#[derive(Default)]
pub(crate) struct SessionTopics(Option<BTreeSet<(Resource, String)>>);

impl SessionTopics {
    /// Returns all topics that a request with these names reads.
    pub(crate) fn complete(
        &mut self,
        request: &Fields,
        named: Vec<(Resource, String)>,
    ) -> Vec<(Resource, String)> {
        if !is_incremental(request) {
            self.0 = Some(BTreeSet::new());
        }
        self.0.take_if(|all| all.len() > TOPICS_MAX);
        let Some(all) = &mut self.0 else { return named };
        all.extend(named);
        all.iter().cloned().collect()
    }

    /// Invalidates the session epoch if the session may include a moved topic. Otherwise the client would keep fetching
    /// its placeholder, which looks like an idle topic.
    pub(crate) fn end_if_outdated(&self, request: &mut Fields, has_foreign_topics: bool) {
        if is_incremental(request) && (has_foreign_topics || self.0.is_none()) {
            request.set(field::SESSION_EPOCH, i32::MAX);
        }
    }
}

fn is_incremental(request: &Fields) -> bool {
    request.number(field::SESSION_EPOCH) > Some(0)
}
