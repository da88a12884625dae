//! Decides which cluster gets a topic, a group or a transactional id that is first used between two waves. Makes no request.

use verbatim_protocol::ErrorCode;
use verbatim_switch::{Resource, streams_group};

use crate::messages::api;

/// The clusters that can get a new name. They are the same for an application that has not moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    /// The cluster with the route, which has all that no wave has moved.
    Home,
    /// The cluster of the application.
    OfApplication,
}

/// What a new name goes with, unless it already exists in the cluster with the route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Companion<'a> {
    /// The application that uses it.
    Application,
    /// The group of Kafka Streams whose internal topic it is.
    Group(&'a str),
    /// The transactional ids of the same program's other pods or checkpoints.
    SimilarIds,
}

impl<'a> Companion<'a> {
    /// Chooses the companion of a name. `has_moved` is true if a wave has moved the application that uses it.
    pub(crate) fn of(
        resource: Resource,
        name: &'a str,
        has_moved: bool,
        is_group: impl Fn(&str) -> bool,
    ) -> Self {
        match resource {
            Resource::Topic => streams_group(name, is_group).map_or(Self::Application, Self::Group),
            Resource::TransactionalId if !has_moved => Self::SimilarIds,
            _ => Self::Application,
        }
    }
}

/// A request that names new topics.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TopicUse {
    pub(crate) key: i16,
    pub(crate) changes: bool,
    pub(crate) may_create: bool,
    /// True if its application has used a transactional id.
    pub(crate) is_transactional: bool,
}

/// The result for a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Claim(Owner),
    Leave,
    /// It belongs to the application's cluster if someone has created it there. Otherwise it has this owner.
    UnlessOnlyAway(Option<Owner>),
}

impl TopicUse {
    /// Returns true if this request can decide about a topic. `is_away` is true if its application has moved.
    pub(crate) fn concerns(self, topic: &str, is_away: bool) -> bool {
        !topic.starts_with("__") && (self.changes || self.key == api::METADATA && is_away)
    }

    /// Judges a topic by the error with which the cluster with the route describes it.
    pub(crate) fn judge(self, at_home: Option<ErrorCode>) -> Verdict {
        let usual = self.changes.then_some(Owner::Home);
        // A claim for a Metadata request is risky: the brokers may not auto-create the topic, and someone may then
        // create it directly in the cluster with the route. Only transactional applications need such an early claim.
        let creates = self.may_create && (self.changes || self.is_transactional);
        match at_home {
            Some(ErrorCode::TopicAuthorizationFailed | ErrorCode::InvalidTopicException) => Verdict::Leave,
            Some(ErrorCode::UnknownTopicOrPartition) if creates => Verdict::Claim(Owner::OfApplication),
            Some(ErrorCode::UnknownTopicOrPartition) => {
                Verdict::UnlessOnlyAway(usual.filter(|_| self.key != api::CREATE_TOPICS))
            }
            _ => usual.map_or(Verdict::Leave, Verdict::Claim),
        }
    }
}

/// Returns true if a request can give a group or a transactional id its first state.
pub(crate) fn claims_coordinated(key: i16, only_reads: bool) -> bool {
    !only_reads && ![api::OFFSET_FETCH, api::DELETE_GROUPS, api::OFFSET_DELETE].contains(&key)
}

/// Returns true if FindCoordinator has denied a client the name. Its claims could otherwise fill the topic of the gateways.
pub(crate) fn is_denied(code: i16) -> bool {
    [ErrorCode::GroupAuthorizationFailed, ErrorCode::TransactionalIdAuthorizationFailed]
        .map(ErrorCode::number)
        .contains(&code)
}

#[cfg(test)]
mod tests {
    use super::Owner::{Home, OfApplication};
    use super::Verdict::{Claim, Leave, UnlessOnlyAway};
    use super::*;

    const LOOK: TopicUse =
        TopicUse { key: api::METADATA, changes: false, may_create: false, is_transactional: false };
    const AUTO_CREATION: TopicUse = TopicUse { may_create: true, ..LOOK };
    const WRITE: TopicUse = TopicUse { key: 0, changes: true, ..LOOK };
    const CREATION: TopicUse = TopicUse { key: api::CREATE_TOPICS, may_create: true, ..WRITE };

    #[test]
    fn a_name_goes_with_its_application_unless_it_belongs_to_older_names() {
        let changelog = "shop-totals-changelog";
        let cases = [
            (Resource::Topic, "orders", false, Companion::Application),
            (Resource::Topic, changelog, false, Companion::Group("shop")),
            (Resource::Topic, changelog, true, Companion::Group("shop")),
            (Resource::Topic, "other-totals-changelog", true, Companion::Application),
            (Resource::Group, changelog, false, Companion::Application),
            (Resource::TransactionalId, "pod-7", false, Companion::SimilarIds),
            (Resource::TransactionalId, "pod-7", true, Companion::Application),
        ];
        for case @ (resource, name, has_moved, expected) in cases {
            assert_eq!(Companion::of(resource, name, has_moved, |id| id == "shop"), expected, "{case:?}");
        }
    }

    #[test]
    fn only_changes_and_the_looks_of_moved_applications_decide_about_topics() {
        let fetch = TopicUse { key: 1, ..LOOK };
        let cases = [
            (WRITE, "orders", false, true),
            (WRITE, "__consumer_offsets", true, false),
            (LOOK, "orders", true, true),
            (LOOK, "orders", false, false),
            (fetch, "orders", true, false),
        ];
        for (request, topic, is_away, expected) in cases {
            assert_eq!(request.concerns(topic, is_away), expected, "{request:?} of {topic}, away: {is_away}");
        }
    }

    #[test]
    fn a_topic_stays_where_it_exists_and_is_created_where_its_application_is() {
        let unknown = ErrorCode::UnknownTopicOrPartition;
        let cases = [
            (WRITE, ErrorCode::None, Claim(Home)),
            (CREATION, ErrorCode::None, Claim(Home)),
            (LOOK, ErrorCode::None, Leave),
            (CREATION, ErrorCode::TopicAuthorizationFailed, Leave),
            (CREATION, ErrorCode::InvalidTopicException, Leave),
            (CREATION, unknown, Claim(OfApplication)),
            (TopicUse { may_create: false, ..CREATION }, unknown, UnlessOnlyAway(None)),
            (WRITE, unknown, UnlessOnlyAway(Some(Home))),
            (AUTO_CREATION, unknown, UnlessOnlyAway(None)),
            (TopicUse { is_transactional: true, ..AUTO_CREATION }, unknown, Claim(OfApplication)),
            (TopicUse { is_transactional: true, ..LOOK }, unknown, UnlessOnlyAway(None)),
        ];
        for (request, at_home, expected) in cases {
            assert_eq!(request.judge(Some(at_home)), expected, "{request:?} with {at_home:?}");
        }
    }

    #[test]
    fn only_a_permitted_request_that_leaves_state_claims_a_group() {
        assert!(claims_coordinated(api::OFFSET_COMMIT, false));
        assert!(!claims_coordinated(api::OFFSET_COMMIT, true));
        for key in [api::OFFSET_FETCH, api::DELETE_GROUPS, api::OFFSET_DELETE] {
            assert!(!claims_coordinated(key, false), "{key}");
        }
        assert_eq!([0, 15, 30, 53].map(is_denied), [false, false, true, true]);
    }
}
