//! Validates the messages of a broker in a SCRAM exchange (RFC 5802). The library panics on some messages,
//! and does not limit the number of iterations.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

/// The permitted number of iterations of the password's hash. Java's clients refuse fewer; more would take
/// seconds.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4_096..=1_000_000;

/// Validates the first message: a nonce, a salt and the number of iterations.
pub(super) fn check_first(message: &[u8]) -> Result<(), String> {
    let text = std::str::from_utf8(message).map_err(|_| "its first message is not UTF-8".to_owned())?;
    let mut parts = text.split(',');
    let mut part = |name: &str| {
        let value = parts.next().and_then(|part| part.strip_prefix(name)).filter(|value| !value.is_empty());
        value.ok_or_else(|| format!("its first message lacks {name}"))
    };
    part("r=")?;
    let salt = part("s=")?;
    let iterations = part("i=")?;
    if BASE64_STANDARD.decode(salt).is_err() || parts.next().is_some() {
        return Err("its first message is malformed".to_owned());
    }
    let count = iterations.parse().ok().filter(|count| ITERATIONS.contains(count));
    let bounds = || {
        format!("it asks for a number of iterations outside {} to {}", ITERATIONS.start(), ITERATIONS.end())
    };
    count.map(|_| ()).ok_or_else(bounds)
}

/// Validates the last message: the broker's proof.
pub(super) fn check_last(message: &[u8]) -> Result<(), String> {
    let proof = message.strip_prefix(b"v=").and_then(|proof| BASE64_STANDARD.decode(proof).ok());
    let is_hash = proof.is_some_and(|proof| matches!(proof.len(), 32 | 64));
    if is_hash { Ok(()) } else { Err("it does not prove that it knows the password".to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_messages_of_the_standard_reach_the_library() {
        assert_eq!(check_first(b"r=abc,s=QUJD,i=4096"), Ok(()));
        for bad in [
            "",
            "r=abc",
            "r=abc,s",
            "r=abc,s=QUJD",
            "r=,s=QUJD,i=4096",
            "r=a,s=!,i=4096",
            "r=a,s=QUJD,i=",
            "m=x,r=a,s=QUJD,i=4096",
        ] {
            assert!(check_first(bad.as_bytes()).is_err(), "{bad}");
        }
        for count in ["0", "1", "4095", "1000001", "4294967295", "-4096"] {
            let reported = check_first(format!("r=a,s=QUJD,i={count}").as_bytes());
            assert!(reported.is_err_and(|reported| reported.contains("4096 to 1000000")), "{count}");
        }
        assert_eq!(check_last(format!("v={}", BASE64_STANDARD.encode([7; 32])).as_bytes()), Ok(()));
        for bad in ["", "v=", "v=QUJD", "e=other-error", "v"] {
            assert!(check_last(bad.as_bytes()).is_err(), "{bad}");
        }
    }
}
