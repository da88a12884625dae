//! Serves a connection whose versions are those of another cluster than the one that gets its request.
//!
//! Most requests end the connection, so that the client learns the versions again. Produce and Metadata are converted:
//! not every producer repeats a write, and between waves both clusters answer the Metadata of every client.

use bytes::Bytes;
use verbatim_net::server::relay::Closed;
use verbatim_protocol::frame::LENGTH_BYTES;
use verbatim_protocol::messages::MetadataRequest;
use verbatim_protocol::request::{self, Decoded};
use verbatim_protocol::shape::Limits;
use verbatim_switch::{Era, Pass, api_name};

use super::writes::BEGINNING_FROM;
use super::{Forwarder, upstream};
use crate::clusters::{Role, Side};
use crate::connection::editing::raised;
use crate::messages::api;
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
        eras.filter_map(|era| self.lowered(era, sent)).min()
    }

    pub(super) fn must_convert(&self, sent: &Forwarded<'a>) -> bool {
        sent.api.key == api::METADATA
            && sent.eras.latest() > 0
            && self.lowered(self.session.chosen_era(&sent.eras), sent).is_some()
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
        let lowered = self.lowered(era, sent).filter(|_| sent.api.key == api::METADATA);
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

    fn lowered(&self, era: &Era, sent: &Forwarded<'a>) -> Option<i16> {
        let versions = &self.shared.clusters.side(era).versions;
        let highest = || versions.highest(sent.api.key).filter(|highest| *highest < sent.version);
        versions.lack(sent.api.key, sent.version).then(highest)?
    }
}

/// Encodes a request again, unless that version lacks one of its fields.
fn in_version(frame: &Bytes, version: i16) -> Option<Bytes> {
    let Decoded { head, request } = request::decode(frame, Limits::RESPONSE).ok()?;
    let whole = request::encode(version, head.correlation_id, head.client_id.as_deref(), &request).ok()?;
    Some(whole.slice(LENGTH_BYTES..))
}
