//! Serves a connection whose versions are those of another cluster than the one that gets its request.
//!
//! Most requests end the connection, so that the client learns the versions again. Produce and Metadata are converted:
//! not every producer repeats a write, and between waves both clusters answer the Metadata of every client.
//! So are librdkafka's requests about offsets. It would repeat them in their old version, and then give up.

use bytes::Bytes;
use verbatim_net::server::relay::{Closed, Frame};
use verbatim_protocol::messages::MetadataRequest;
use verbatim_protocol::shape::fields::{Fields, Shapes};
use verbatim_switch::{Era, Pass, api_name, complete_from};

use super::writes::BEGINNING_FROM;
use super::{Forwarder, upstream};
use crate::clusters::{Role, Side};
use crate::connection::editing::raised;
use crate::messages::api;
use crate::messages::conversion::{Conversion, in_version};
use crate::translation::aliases;
use crate::upstream::forwarded::Forwarded;

impl<'a> Forwarder<'a> {
    /// Fails if a cluster lacks this version after a switch.
    pub(super) fn require(
        &self,
        role: Role,
        key: i16,
        version: i16,
        pass: Option<&Pass>,
    ) -> Result<(), Closed> {
        let has_switched = self.shared.clusters.switch.gate.eras().latest() > 0;
        let lacks = |side: &&Side| has_switched && side.role == role && side.versions.lack(key, version);
        let Some(side) = self.shared.clusters.sides().find(lacks) else { return Ok(()) };
        self.note_lacking(side, key, version, pass);
        Err(Closed::because(format!(
            "{} lacks version {version} of {}, so the application {} must ask for the versions again",
            side.address(),
            api_name(key),
            self.application
        )))
    }

    /// Returns the version for a write, unless its clusters have the client's.
    pub(super) fn lowered_write(&self, sent: &Forwarded<'a>) -> Option<i16> {
        // In an earlier version, a broker would not add the partitions to the transaction.
        if sent.eras.latest() == 0 || sent.is_transacted() && sent.version >= BEGINNING_FROM {
            return None;
        }
        let eras = sent.names().map(|(resource, name)| sent.eras.of(resource, name));
        eras.filter_map(|era| self.lowered(era, sent.api.key, sent.version)).min()
    }

    /// Gives a request of librdkafka about offsets a version that its clusters have. All later steps see only that version.
    pub(super) fn convert_offsets(
        &self,
        pass: &Pass,
        shapes: Shapes,
        frame: &mut Frame<'a>,
        request: &mut Fields,
    ) -> Option<Box<Conversion>> {
        let is_repeated = self.is_librdkafka
            && [api::LIST_OFFSETS, api::OFFSET_COMMIT, api::OFFSET_FETCH].contains(&frame.key);
        if !is_repeated || pass.eras.latest() == 0 {
            return None;
        }
        let each =
            pass.subject.eras(&pass.eras).filter_map(|era| self.lowered(era, frame.key, frame.version));
        let version = each.min().filter(|version| Some(*version) >= complete_from(frame.key))?;
        let (lowered, conversion) = Conversion::of_offsets(&request.clone().into_frame(), version)?;
        *request = shapes.request(version, lowered).ok()?;
        frame.version = version;
        Some(Box::new(conversion))
    }

    pub(super) fn must_convert(&self, sent: &Forwarded<'a>) -> bool {
        sent.api.key == api::METADATA
            && sent.eras.latest() > 0
            && self.lowered(self.session.chosen_era(&sent.eras), sent.api.key, sent.version).is_some()
    }

    pub(super) async fn ask_chosen(&mut self, sent: &Forwarded<'a>, frame: Bytes) -> Result<Bytes, Closed> {
        self.ask(self.session.chosen_era(&sent.eras), sent, frame).await
    }

    /// Returns the response of one cluster, in the client's version and with the brokers as clients know them.
    pub(super) async fn ask(
        &mut self,
        era: &Era,
        sent: &Forwarded<'a>,
        frame: Bytes,
    ) -> Result<Bytes, Closed> {
        let role = self.shared.clusters.side(era).role;
        let lowered = self.lowered(era, sent.api.key, sent.version).filter(|_| sent.api.key == api::METADATA);
        let converted = lowered.and_then(|version| in_version(&frame, version));
        if converted.is_none() {
            self.require(role, sent.api.key, sent.version, sent.pass.as_ref())?;
        }
        let frame = converted.unwrap_or(frame);
        let response = self.session.ask(era, frame, sent.api.only_reads()).await.map_err(upstream)?;
        let response = raised::<MetadataRequest>(sent, lowered, response)?;
        aliases::for_client(&self.shared.clusters, &self.shared.brokers, sent, role, response)
            .map_err(Closed::because)
    }

    fn lowered(&self, era: &Era, key: i16, version: i16) -> Option<i16> {
        let versions = &self.shared.clusters.side(era).versions;
        let highest = || versions.highest(key).filter(|highest| *highest < version);
        versions.lack(key, version).then(highest)?
    }
}
