//! The parts of TLS that clients and listeners share: which certificates they trust, which they present, and with which versions and
//! cipher suites. The rules are those of Java, because the certificates of a Kafka cluster were made for it.

mod algorithms;
mod certificate;
mod identity;
mod protocols;
mod refusal;
mod stand_in;
mod subject;
mod trust;
mod validity;
pub(crate) mod wildcard;

pub(crate) use self::algorithms::{
    KEYS, schemes, unsupported_key, verify_handshakes, verify_tls12, verify_tls13,
};
pub(crate) use self::certificate::{Role, parse};
pub(crate) use self::identity::Identities;
pub(crate) use self::protocols::Protocols;
pub(crate) use self::refusal::Refusal;
pub(crate) use self::subject::{distinguished_name, hexadecimal_name};
pub(crate) use self::trust::Trust;
pub use self::validity::Validity;
