//! Keeps clients from changing the topic of the gateways, and from creating or changing one that belongs to the other cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verbatim_net::server::relay::{Closed, Frame};
use verbatim_protocol::frame::LENGTH_BYTES;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{MetadataRequest, MetadataResponse, TopicName};
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_protocol::request::Decoded;
use verbatim_protocol::{ApiKey, ErrorCode, Response, request};
use verbatim_switch::{Era, Operation, Stayed};

use super::{Forwarder, upstream};
use crate::misplaced;
use crate::upstream::expected::Forwarded;
use crate::withheld::{self, Objection, Protected};

/// The first version of Metadata that can leave a missing topic missing.
const METADATA_VERSION: i16 = 4;
const STAYED: &str =
    "the topic has stayed at the cluster that the gateways have left, so they do not create it a second time";
const STAYED_REMEDY: &str = "Move it with `verbatim migrate`, or let its applications use the former cluster. For a new topic with its name, create that directly at the cluster.";

impl<'a> Forwarder<'a> {
    /// Takes such topics out of a request, and returns their results.
    pub(super) async fn withhold(
        &mut self,
        sent: &Forwarded<'a>,
        frame: &mut Frame<'a>,
    ) -> Result<Option<Box<Response>>, Closed> {
        let Some(key) = ApiKey::from_number(frame.key) else { return Ok(None) };
        let (creates, changes) = (withheld::CREATING.contains(&key), withheld::CHANGING.contains(&key));
        if !creates && !changes {
            return Ok(None);
        }
        // The wave that has moved last knows what has stayed.
        let rest = self.shared.switch.gate.era();
        let (era, split) = (&sent.era, sent.split());
        let stayed = if Arc::ptr_eq(&era.site, &rest.site) { &rest.stayed } else { &era.stayed };
        let may_split = creates && stayed.any(|_| true);
        if !may_split && !changes && split.is_none() {
            return Ok(None);
        }
        let own_id = era.site.topic_id();
        let Ok(Decoded { head, mut request }) = self.requests.decode(frame).await else {
            let is_named = |name: &str| withheld::may_name(&frame.bytes, name);
            let has_id = !own_id.is_nil() && frame.bytes.windows(16).any(|part| part == own_id.as_bytes());
            if is_named(GATEWAYS_TOPIC) && key != ApiKey::Metadata
                || has_id
                || may_split && stayed.any(is_named)
                || changes && split.is_some()
            {
                let why = "it is too old or malformed, and may name the topic of the gateways or one of the other cluster";
                return Err(Closed::because(format!(
                    "{} v{} was not forwarded: {why}",
                    key.name(),
                    frame.version
                )));
            }
            return Ok(None);
        };
        let created = Vec::from_iter(withheld::created(&request));
        let elsewhere = Box::pin(self.elsewhere(sent, stayed, &created)).await?;
        let shared = self.shared;
        let foreign = |topic: &str| {
            let (split, application) = split.filter(|(split, name)| split.is_foreign_topic(name, topic))?;
            Some(misplaced::report(shared, split, application, (Operation::Write, topic)))
        };
        let foreign = split.map(|_| &foreign as Objection<'_>);
        let Some(results) = withheld::take(&mut request, &Protected { own_id, elsewhere, foreign }) else {
            return Ok(None);
        };
        let changed = request::encode(head.version, head.correlation_id, head.client_id.as_deref(), &request);
        frame.bytes = changed.map_err(Closed::because)?.slice(LENGTH_BYTES..);
        Ok(Some(Box::new(results)))
    }

    /// Returns those of these topics that are missing here and belong to the other cluster, each with its explanation.
    async fn elsewhere(
        &mut self,
        sent: &Forwarded<'a>,
        stayed: &Stayed,
        topics: &[&str],
    ) -> Result<BTreeMap<String, Option<String>>, Closed> {
        let is_unknown = match sent.split() {
            Some((split, name)) if split.is_away(name) => split.decide_for_home(topics).await.is_err(),
            _ => false,
        };
        let is_foreign = |topic: &str| {
            sent.split().is_some_and(|(split, name)| {
                split.is_foreign_topic(name, topic) || is_unknown && split.is_topic_away(topic).is_none()
            })
        };
        let suspects = topics.iter().filter(|topic| stayed.contains(topic) || is_foreign(topic));
        let missing =
            self.missing(&sent.era, stayed, suspects.map(|topic| (*topic).to_owned()).collect()).await?;
        let explained = missing.into_iter().map(|(topic, is_denied)| {
            let text = match sent.split().filter(|_| is_foreign(&topic)) {
                // Its readers wait for the mirror, which has a problem of its own.
                Some((split, name)) if split.is_away(name) => {
                    format!(
                        "the topic {topic} belongs to {}, and a mirror creates its copy",
                        split.home.address()
                    )
                }
                Some((split, name)) => {
                    misplaced::report(self.shared, split, name, (Operation::Write, &topic))
                }
                None if is_denied => return (topic, None),
                None => {
                    self.shared.problems.set(&format!("topic {topic}"), Some(STAYED), STAYED_REMEDY);
                    format!("{topic}: {STAYED}. {STAYED_REMEDY}")
                }
            };
            (topic, Some(text))
        });
        Ok(explained.collect())
    }

    /// Returns those of these topics that the cluster may lack, each with true if the client may not describe it.
    async fn missing(
        &mut self,
        era: &Era,
        stayed: &Stayed,
        topics: BTreeSet<String>,
    ) -> Result<BTreeMap<String, bool>, Closed> {
        if topics.is_empty() {
            return Ok(BTreeMap::new());
        }
        let described = self.describe(era, topics).await?;
        let mut missing = BTreeMap::new();
        for topic in described.topics {
            let name = topic.name.unwrap_or_default().to_string();
            match ErrorCode::from_number(topic.error_code) {
                Some(ErrorCode::None) => stayed.note_arrival(&name),
                Some(ErrorCode::LeaderNotAvailable) => {}
                // With any permission on the topic, a client may describe it. Create on the cluster is enough to create it.
                code => _ = missing.insert(name, code == Some(ErrorCode::TopicAuthorizationFailed)),
            }
        }
        Ok(missing)
    }

    /// Asks for the metadata of these topics as the client, which may see more than the gateway's own user.
    pub(super) async fn describe(
        &mut self,
        era: &Era,
        topics: BTreeSet<String>,
    ) -> Result<MetadataResponse, Closed> {
        let asked = topics
            .into_iter()
            .map(|name| MetadataRequestTopic::default().with_name(Some(TopicName(name.into()))));
        let asked = MetadataRequest::default()
            .with_topics(Some(asked.collect()))
            .with_allow_auto_topic_creation(false);
        let broker = self.session.at_home(era).await.map_err(upstream)?;
        broker.look_up(METADATA_VERSION, asked).await.map_err(upstream)
    }
}
