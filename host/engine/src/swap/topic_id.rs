//! Topic ids in the notation of Kafka's tools.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;

/// Returns the text of an id with these high and low 64 bits.
pub(super) fn text((high, low): (u64, u64)) -> String {
    BASE64_URL_SAFE_NO_PAD.encode([high.to_be_bytes(), low.to_be_bytes()].concat())
}
