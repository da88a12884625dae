//! Keeps clients from changing the topic of the gateways, and from creating one that has stayed at the former cluster.
//!
//! Writes to the topic of the gateways are refused in `rules::in_force` instead.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_net::server::relay::{Closed, Frame};
use verbatim_protocol::frame::LENGTH_BYTES;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{MetadataRequest, MetadataResponse, TopicName};
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_protocol::request::{self, Decoded};
use verbatim_protocol::{ApiKey, ErrorCode, Response};
use verbatim_switch::{Era, Eras};

use super::{Forwarder, upstream};
use crate::connection::protected_topics::{self, Protected};
use crate::upstream::forwarded::Forwarded;

/// The first version of Metadata with `allow_auto_topic_creation`.
const METADATA_VERSION: i16 = 4;
const STAYED: &str =
    "the topic has stayed at the cluster that the gateways have left, so they do not create it a second time";
const STAYED_REMEDY: &str = "Move it with `verbatim migrate`, or let its applications use the former cluster. For a new topic with its name, create that directly at the cluster.";

impl<'a> Forwarder<'a> {
    /// Removes the protected topics from a request, and returns the results for them.
    pub(super) async fn withhold(
        &mut self,
        sent: &Forwarded<'a>,
        frame: &mut Frame<'a>,
    ) -> Result<Option<Box<Response>>, Closed> {
        let Some(key) = ApiKey::from_number(frame.key) else { return Ok(None) };
        let creates = protected_topics::CREATING.contains(&key);
        let changes = protected_topics::CHANGING.contains(&key);
        if !creates && !changes {
            return Ok(None);
        }
        let eras = &sent.eras;
        let may_split = creates && eras.all().any(|era| era.stayed.any(|_| true));
        if !may_split && !changes {
            return Ok(None);
        }
        let own_id = eras.rest.link.topic_id();
        let Ok(Decoded { head, mut request }) = self.requests.decode(frame).await else {
            let is_named = |name: &str| protected_topics::may_name(&frame.bytes, name);
            let has_id = !own_id.is_nil() && frame.bytes.windows(16).any(|part| part == own_id.as_bytes());
            if is_named(GATEWAYS_TOPIC) && key != ApiKey::Metadata
                || has_id
                || may_split && eras.all().any(|era| era.stayed.any(is_named))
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
        let has_stayed = |topic: &&str| {
            let era = eras.of_topic(topic);
            !eras.is_away(era) && era.stayed.contains(topic)
        };
        let suspects = protected_topics::created(&request).filter(has_stayed).map(str::to_owned).collect();
        let elsewhere = Box::pin(self.missing(eras, suspects)).await?;
        let Some(results) = protected_topics::take(&mut request, &Protected { own_id, elsewhere }) else {
            return Ok(None);
        };
        let changed = request::encode(head.version, head.correlation_id, head.client_id.as_deref(), &request);
        frame.bytes = changed.map_err(Closed::because)?.slice(LENGTH_BYTES..);
        Ok(Some(Box::new(results)))
    }

    /// Returns those of these topics that the cluster may lack, each with its explanation unless the client may not describe it.
    async fn missing(
        &mut self,
        eras: &Eras,
        topics: BTreeSet<String>,
    ) -> Result<BTreeMap<String, Option<String>>, Closed> {
        let mut missing = BTreeMap::new();
        if topics.is_empty() {
            return Ok(missing);
        }
        for topic in self.describe(&eras.rest, topics).await?.topics {
            let name = topic.name.unwrap_or_default().to_string();
            match ErrorCode::from_number(topic.error_code) {
                Some(ErrorCode::None) => eras.of_topic(&name).stayed.note_arrival(&name),
                Some(ErrorCode::LeaderNotAvailable) => {}
                // Withhold the topic anyway: with Create on the cluster, a client can create a topic that it may not
                // describe.
                Some(ErrorCode::TopicAuthorizationFailed) => _ = missing.insert(name, None),
                _ => {
                    self.shared.problems.set(&format!("topic {name}"), Some(STAYED), STAYED_REMEDY);
                    missing.insert(name.clone(), Some(format!("{name}: {STAYED}. {STAYED_REMEDY}")));
                }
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
        self.session.look_up(era, METADATA_VERSION, asked).await.map_err(upstream)
    }
}
