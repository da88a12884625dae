//! Topic ids in Kafka's text format: 16 bytes as 22 characters of URL-safe base64 without padding.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use uuid::Uuid;

/// Returns an id in Kafka's text format.
#[must_use]
pub fn format(id: Uuid) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(id)
}

/// Parses an id. Returns `None` for any text that [`format()`] would not produce.
#[must_use]
pub fn parse(text: &str) -> Option<Uuid> {
    Uuid::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(text).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_have_kafkas_format() {
        assert_eq!(format(Uuid::nil()), "AAAAAAAAAAAAAAAAAAAAAA");
        assert_eq!(format(Uuid::from_u128(1)), "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!(format(Uuid::from_u128(u128::MAX)), "_____________________w");
        let id = Uuid::from_u128(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10);
        assert_eq!(format(id), "AQIDBAUGBwgJCgsMDQ4PEA");
    }

    #[test]
    fn only_formatted_ids_are_parsed() {
        for seed in 0..200_u128 {
            let id = Uuid::from_u128(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835));
            assert_eq!(parse(&format(id)), Some(id));
        }
        for bad in [
            "",
            "AAAAAAAAAAAAAAAAAAAAA",
            "AAAAAAAAAAAAAAAAAAAAAAA",
            "AAAAAAAAAAAAAAAAAAAAAB",
            "AAAAAAAAAAAAAAAAAAAA+A",
        ] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }
}
