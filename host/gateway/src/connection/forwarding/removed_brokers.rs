//! Answers at the address of a broker id that a switch has removed. Another broker stands in there, and also has an address of its own.

use bytes::Bytes;
use verbatim_net::server::relay::Closed;
use verbatim_protocol::shape::fields::Fields;

use super::{Forwarder, upstream};
use crate::messages::api;
use crate::messages::api::Destination;
use crate::messages::field;
use crate::messages::items::{Items, Named};
use crate::upstream::forwarded::Forwarded;

impl<'a> Forwarder<'a> {
    /// Returns the response to a request about the broker itself, if the client has chosen such an id.
    pub(super) async fn answer_as_former(
        &mut self,
        sent: &Forwarded<'a>,
        frame: &Bytes,
    ) -> Result<Option<Bytes>, Closed> {
        let era = self.session.chosen_era(&sent.eras);
        let role = self.shared.clusters.side(era).role;
        let former = self.shared.brokers.former_id(role, sent.eras.location(era), self.entrance);
        let Some((former, shapes)) = former.zip(sent.api.shapes()) else { return Ok(None) };
        let decoded = |frame| shapes.response(sent.version, frame).map_err(Closed::because);
        if let Destination::Listing(items) = sent.api.destination {
            // A tool that asks each broker gets these entries at the broker's own address.
            let response = decoded(self.ask_chosen(sent, frame.clone()).await?)?;
            return Ok(Some(items.filtered(&response, |_| false).into_frame()));
        }
        let mut request = shapes.request(sent.version, frame.clone()).map_err(Closed::because)?;
        if sent.eras.is_away(era) || !Items::Configs.of(&request).contains(&Named::Broker(former)) {
            return Ok(None);
        }
        let (_, standing_in) = self.session.broker(era).await.map_err(upstream)?;
        rename_broker(&mut request, former, standing_in);
        let mut response = decoded(self.ask_chosen(sent, request.into_frame()).await?)?;
        rename_broker(&mut response, standing_in, former);
        Ok(Some(response.into_frame()))
    }
}

/// Returns true if a removed id would give a wrong answer to this request.
pub(super) fn is_concerned(sent: &Forwarded<'_>) -> bool {
    let is_about_broker =
        matches!(sent.api.destination, Destination::Listing(_)) || sent.api.key == api::DESCRIBE_CONFIGS;
    is_about_broker && sent.eras.latest() > 0
}

fn rename_broker(message: &mut Fields, from: i32, to: i32) {
    let meant = Vec::from_iter(Items::Configs.of(message).into_iter().map(|one| one == Named::Broker(from)));
    let mut meant = meant.into_iter();
    message.change_texts(field::RESOURCE_NAME, |name| {
        Some(if meant.next() == Some(true) { to.to_string() } else { name.to_owned() })
    });
}
