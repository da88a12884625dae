//! Keeps clients from changing the topic of the gateways, and from creating a topic that has stayed at the former cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use verbatim_net::server::relay::{Closed, Frame};
use verbatim_protocol::frame::LENGTH_BYTES;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{MetadataRequest, TopicName};
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_protocol::request::Decoded;
use verbatim_protocol::shape::Limits;
use verbatim_protocol::{ApiKey, ErrorCode, Response, request, response};
use verbatim_switch::Era;

use super::{Forwarder, upstream};
use crate::withheld::{self, Protected};

/// The first version of Metadata that can leave a missing topic missing.
const METADATA_VERSION: i16 = 4;

impl<'a> Forwarder<'a> {
    /// Takes such topics out of a request, and returns their results.
    pub(super) async fn withhold(
        &mut self,
        era: &Era,
        frame: &mut Frame<'a>,
    ) -> Result<Option<Box<Response>>, Closed> {
        let Some(key) = ApiKey::from_number(frame.key) else { return Ok(None) };
        let may_split = withheld::CREATING.contains(&key) && era.stayed.any(|_| true);
        if !may_split && !withheld::CHANGING.contains(&key) {
            return Ok(None);
        }
        let own_id = era.site.topic_id();
        let Ok(Decoded { head, mut request }) = self.requests.decode(frame).await else {
            let is_named = |name: &str| withheld::may_name(&frame.bytes, name);
            let has_id = !own_id.is_nil() && frame.bytes.windows(16).any(|part| part == own_id.as_bytes());
            if is_named(GATEWAYS_TOPIC) && key != ApiKey::Metadata
                || has_id
                || may_split && era.stayed.any(is_named)
            {
                let why = "it is too old or malformed, and names the topic of the gateways or one of the former cluster";
                return Err(Closed::because(format!(
                    "{} v{} was not forwarded: {why}",
                    key.name(),
                    frame.version
                )));
            }
            return Ok(None);
        };
        let created =
            withheld::created(&request).filter(|name| era.stayed.contains(name)).map(str::to_owned).collect();
        let stayed = Box::pin(self.missing(era, created)).await?;
        let Some(results) = withheld::take(&mut request, &Protected { own_id, stayed: &stayed }) else {
            return Ok(None);
        };
        for topic in &stayed {
            self.shared.problems.set(
                &format!("topic {topic}"),
                Some(withheld::STAYED),
                withheld::STAYED_REMEDY,
            );
        }
        let changed = request::encode(head.version, head.correlation_id, head.client_id.as_deref(), &request);
        frame.bytes = changed.map_err(Closed::because)?.slice(LENGTH_BYTES..);
        Ok(Some(Box::new(results)))
    }

    /// Returns those of these topics that the cluster lacks. The client asks, because it may see more than the gateway's own user.
    async fn missing(&mut self, era: &Era, topics: BTreeSet<String>) -> Result<BTreeSet<String>, Closed> {
        if topics.is_empty() {
            return Ok(topics);
        }
        let asked = topics
            .into_iter()
            .map(|name| MetadataRequestTopic::default().with_name(Some(TopicName(name.into()))));
        let asked = MetadataRequest::default()
            .with_topics(Some(asked.collect()))
            .with_allow_auto_topic_creation(false);
        let frame = request::encode(METADATA_VERSION, 0, Some("verbatim-gateway"), &asked.into())
            .map_err(Closed::because)?;
        let broker = self.session.at_home(era).await.map_err(upstream)?;
        let frame = broker.ask(frame.slice(LENGTH_BYTES..), Duration::ZERO).await.map_err(upstream)?;
        let described = response::decode::<MetadataRequest>(METADATA_VERSION, frame, Limits::RESPONSE)
            .map_err(Closed::because)?;
        let mut missing = BTreeSet::new();
        for topic in described.topics {
            let name = topic.name.unwrap_or_default().to_string();
            match ErrorCode::from_number(topic.error_code) {
                Some(ErrorCode::None) => era.stayed.note_arrival(&name),
                Some(ErrorCode::LeaderNotAvailable) => {}
                // With any permission on the topic, a client may describe it. Create on the cluster is enough to create it.
                _ => drop(missing.insert(name)),
            }
        }
        Ok(missing)
    }
}
