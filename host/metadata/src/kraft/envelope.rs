//! Sends requests of clients to the controller, which applies their permissions and not those of this host.

use std::net::IpAddr;

use bytes::{BufMut as _, Bytes, BytesMut};
use verbatim_wire::error::ErrorCode;
use verbatim_wire::messages::EnvelopeRequest;

use super::{Member, MemberError, PATIENCE};

/// The maximum size of a request in bytes. Controllers cannot store a larger change.
const REQUEST_BYTES_MAX: usize = 8 << 20;
/// The version of an encoded principal.
const PRINCIPAL_VERSION: i16 = 0;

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
    fn encode(&self) -> Option<Bytes> {
        let (kind, name) = self.principal.split_once(':')?;
        let mut out = BytesMut::new();
        out.put_i16(PRINCIPAL_VERSION);
        put_string(&mut out, kind);
        put_string(&mut out, name);
        // Whether the client has logged in with a delegation token, and the number of tagged fields.
        out.put_slice(&[0, 0]);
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
        let principal = client.encode().ok_or_else(|| refused(ErrorCode::InvalidRequest.number()))?;
        let address = match client.address.to_canonical() {
            IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
            IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
        };
        let envelope = EnvelopeRequest::default()
            .with_request_data(request)
            .with_request_principal(Some(principal))
            .with_client_host_address(address);
        let answer = self.pulse.controllers.forward(&envelope, PATIENCE).await?;
        match (answer.error_code, answer.response_data) {
            (0, Some(data)) => Ok(data),
            (code, _) => Err(refused(code)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_is_encoded_as_in_kafka() {
        let client = Client { principal: "User:CN=a:b", address: IpAddr::from([127, 0, 0, 1]) };
        assert_eq!(client.encode().as_deref(), Some(&b"\0\0\x05User\x07CN=a:b\0\0"[..]));
    }
}
