//! Sends requests of clients to the controller, which applies their permissions and not those of this host.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use bytes::{BufMut as _, Bytes, BytesMut};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::EnvelopeRequest;

use super::fields::{Fields, Malformed, Read};
use super::{Member, MemberError, PATIENCE};

/// The maximum size of a request in bytes. Controllers cannot store a larger change.
const REQUEST_BYTES_MAX: usize = 8 << 20;
/// The version of an encoded principal.
const PRINCIPAL_VERSION: i16 = 0;
/// The principal of clients that have not authenticated.
const ANONYMOUS: &str = "User:ANONYMOUS";
/// The APIs that create, renew and expire delegation tokens.
const TOKEN_APIS: RangeInclusive<i16> = 38..=40;

/// The client that sent a request.
#[derive(Clone, Copy, Debug)]
pub struct Client<'a> {
    /// Its principal, such as `User:alice`.
    pub principal: &'a str,
    /// Its address.
    pub address: IpAddr,
}

impl Client<'_> {
    /// Encodes the principal in the format of Kafka's default principal builder.
    fn encode(&self, has_token: bool) -> Option<Bytes> {
        let (kind, name) = self.principal.split_once(':')?;
        let mut out = BytesMut::new();
        out.put_i16(PRINCIPAL_VERSION);
        put_string(&mut out, kind);
        put_string(&mut out, name);
        // No tagged fields follow.
        out.put_slice(&[has_token.into(), 0]);
        Some(out.freeze())
    }
}

/// Writes a string after its length plus one, as an unsigned varint.
fn put_string(out: &mut BytesMut, text: &str) {
    let mut rest = text.len().saturating_add(1);
    while rest >= 0x80 {
        out.put_u8(rest.to_le_bytes()[0] | 0x80);
        rest >>= 7;
    }
    out.put_u8(rest.to_le_bytes()[0]);
    out.put_slice(text.as_bytes());
}

impl Member {
    /// Sends the request of a client to the active controller. `request` is a frame without its length, and so is the result.
    ///
    /// # Errors
    /// The controller cannot be reached, or does not accept requests of clients from this host.
    pub async fn forward(&self, client: Client<'_>, request: Bytes) -> Result<Bytes, MemberError> {
        let refused = |code| MemberError::Refused { what: "to accept the request of a client", code };
        if request.len() > REQUEST_BYTES_MAX {
            return Err(refused(ErrorCode::MessageTooLarge.number()));
        }
        // Brokers refuse tokens to anonymous clients. The controller leaves this to them, but gives the same response to a client that has
        // logged in with a token.
        let is_for_tokens = Fields::new(&request).i16().is_ok_and(|api| TOKEN_APIS.contains(&api));
        let principal = client.encode(is_for_tokens && client.principal == ANONYMOUS);
        let principal = principal.ok_or_else(|| refused(ErrorCode::InvalidRequest.number()))?;
        let address = match client.address.to_canonical() {
            IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
            IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
        };
        let envelope = EnvelopeRequest::default()
            .with_request_data(request)
            .with_request_principal(Some(principal))
            .with_client_host_address(address);
        let response = self.heartbeats.controllers.forward(&envelope, PATIENCE).await?;
        match (response.error_code, response.response_data) {
            (0, Some(data)) => Ok(data),
            (code, _) => Err(refused(code)),
        }
    }

    /// Does the same as [`Self::forward`] for an AlterPartitionReassignments of a client that may alter the cluster. The hosts that it
    /// names as replicas accept partitions meanwhile, and no others.
    ///
    /// # Errors
    /// As [`Self::forward`].
    pub async fn forward_reassignment(
        &self,
        client: Client<'_>,
        request: Bytes,
    ) -> Result<Bytes, MemberError> {
        // The controller judges a request that cannot be read.
        let replicas = replicas_in(&request).unwrap_or_default();
        self.accept_partitions_at(&replicas, self.forward(client, request)).await
    }
}

/// Returns all replicas in the frame of an AlterPartitionReassignments. A cancellation has none.
fn replicas_in(request: &[u8]) -> Read<Vec<i32>> {
    let mut fields = Fields::new(request);
    let _api = fields.i16()?;
    let version = fields.i16()?;
    let _correlation_id = fields.i32()?;
    if version > 1 || request.len() > REQUEST_BYTES_MAX {
        return Err(Malformed);
    }
    let client_id_length = usize::try_from(fields.i16()?).unwrap_or(0);
    let _client_id = fields.take(client_id_length)?;
    let _tags = fields.tags()?;
    let _timeout = fields.i32()?;
    if version == 1 {
        let _allows_other_factor = fields.bool()?;
    }
    let partition = |fields: &mut Fields<'_>| {
        let _index = fields.i32()?;
        let replicas = fields.array(Fields::i32)?;
        let _tags = fields.tags()?;
        Ok(replicas)
    };
    let topics = fields.array(|fields| {
        let _name = fields.string()?;
        let partitions = fields.array(partition)?;
        let _tags = fields.tags()?;
        Ok(partitions.concat())
    })?;
    Ok(topics.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_replicas_of_a_reassignment_are_found() {
        let partitions =
            [&[3][..], &[0; 4], &[3, 0, 0, 0, 100, 0, 0, 0, 2, 0], &[0, 0, 0, 1], &[0, 0]].concat();
        for (version, client_id, flag) in [(0, &b"\xff\xff"[..], &[][..]), (1, b"\0\x02id", &[1])] {
            let head = [&[0, 45, 0, version, 0, 0, 0, 7], client_id, &[0]].concat();
            let request = [&head[..], &[0; 4], flag, b"\x02\x02t", &partitions, &[0, 0]].concat();
            assert_eq!(replicas_in(&request), Ok(vec![100, 2]));
            assert_eq!(replicas_in(&head), Err(Malformed));
        }
    }

    #[test]
    fn a_principal_is_encoded_as_in_kafka() {
        let client = Client { principal: "User:CN=a:b", address: IpAddr::from([127, 0, 0, 1]) };
        assert_eq!(client.encode(false).as_deref(), Some(&b"\0\0\x05User\x07CN=a:b\0\0"[..]));
    }
}
