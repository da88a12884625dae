//! The server's side of a SCRAM exchange (RFC 5802).
//!
//! The library of the client is not used here: its server panics on short messages, and refuses the extensions that Kafka's
//! clients send.

use std::fmt;
use std::sync::LazyLock;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ring::rand::{SecureRandom as _, SystemRandom};

pub use crate::scram::ScramMechanism;
use crate::server::ended::Denial;

/// Number of random bytes in the server's part of a nonce.
const NONCE_BYTES: usize = 18;

/// The keys with which a server verifies a password, without knowing it.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramKeys {
    /// The number of iterations of the password's hash.
    pub iterations: u32,
    /// The salt of the password's hash.
    pub salt: Vec<u8>,
    /// Verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// Signs the server's proof.
    pub server_key: Vec<u8>,
}

impl ScramKeys {
    /// Derives the keys from a password, with Kafka's default of iterations. All passwords of a user get the same salt.
    pub(crate) fn of_password(mechanism: ScramMechanism, user: &str, password: &str) -> Option<Self> {
        static SEED: LazyLock<Option<[u8; NONCE_BYTES]>> = LazyLock::new(random);
        let mut salt = mechanism.sign(SEED.as_ref()?, user.as_bytes());
        salt.truncate(NONCE_BYTES);
        let iterations = std::num::NonZeroU32::new(4_096)?;
        Some(Self::new(mechanism, iterations.get(), &salt, &mechanism.salted(password, &salt, iterations)))
    }

    /// Derives the keys from the salted hash of a password.
    #[must_use]
    pub fn new(mechanism: ScramMechanism, iterations: u32, salt: &[u8], salted_password: &[u8]) -> Self {
        let client_key = mechanism.sign(salted_password, b"Client Key");
        Self {
            iterations,
            salt: salt.to_vec(),
            stored_key: mechanism.hash(&client_key),
            server_key: mechanism.sign(salted_password, b"Server Key"),
        }
    }
}

impl fmt::Debug for ScramKeys {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ScramKeys").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

/// The keys for each valid password of a user, all with the same salt, or the reason why it has none.
pub type UserKeys = Result<Vec<ScramKeys>, String>;

fn random() -> Option<[u8; NONCE_BYTES]> {
    let mut bytes = [0; NONCE_BYTES];
    SystemRandom::new().fill(&mut bytes).ok().map(|()| bytes)
}

/// The maximum size of a client's first message, which the exchange keeps up to three times.
const FIRST_BYTES_MAX: usize = 4_096;

/// An exchange after the client's first message.
pub(super) struct Exchange {
    mechanism: ScramMechanism,
    pub(super) user: String,
    keys: Vec<ScramKeys>,
    nonce: String,
    /// The client's header in Base64.
    header: String,
    /// Both first messages, which the proofs sign.
    messages: String,
}

impl Exchange {
    /// Reads the client's first message, and returns the server's first message. `keys` returns the keys of a user.
    pub(super) fn begin(
        mechanism: ScramMechanism,
        message: &[u8],
        keys: impl FnOnce(&str) -> UserKeys,
    ) -> Result<(Self, String), Denial> {
        if message.len() > FIRST_BYTES_MAX {
            return Err("its first message is longer than 4096 bytes".into());
        }
        let message = std::str::from_utf8(message).map_err(|_| "its first message is not UTF-8")?;
        // Channel binding, which `p=` requests, is not supported, as in Kafka.
        let bare = message.strip_prefix("n,").or_else(|| message.strip_prefix("y,"));
        let (as_user, bare) =
            bare.and_then(|bare| bare.split_once(',')).ok_or("its first message has no valid header")?;
        let header = message.get(..message.len().saturating_sub(bare.len())).unwrap_or_default();
        let mut parts = bare.split(',');
        let user =
            parts.next().and_then(|part| part.strip_prefix("n=")).ok_or("its first message has no user")?;
        let user = user.replace("=2C", ",").replace("=3D", "=");
        let nonce = parts.next().and_then(|part| part.strip_prefix("r=")).filter(|nonce| !nonce.is_empty());
        let nonce = nonce.ok_or("its first message has no nonce")?;
        if parts.any(|part| part == "tokenauth=true") {
            return Err("it uses a delegation token, which is not supported".into());
        }
        if !as_user.is_empty() && as_user.strip_prefix("a=") != Some(user.as_str()) {
            return Err("it asks to act as another user".into());
        }
        let keys = keys(&user).map_err(|reason| Denial::of(&user, reason))?;
        let ScramKeys { salt, iterations, .. } = keys.first().ok_or(Denial::WRONG)?;
        let nonce =
            format!("{nonce}{}", BASE64_STANDARD.encode(random().ok_or("the server has no random numbers")?));
        let first = format!("r={nonce},s={},i={iterations}", BASE64_STANDARD.encode(salt));
        let messages = format!("{bare},{first}");
        Ok((Self { mechanism, user, keys, nonce, header: BASE64_STANDARD.encode(header), messages }, first))
    }

    /// Verifies the client's last message, and returns the server's proof.
    pub(super) fn finish(&self, message: &[u8]) -> Result<String, &'static str> {
        let message = std::str::from_utf8(message).map_err(|_| "its last message is not UTF-8")?;
        let (signed, proof) = message.rsplit_once(",p=").ok_or("its last message has no proof")?;
        let mut parts = signed.split(',');
        // librdkafka before 2.6.1 repeats its own part before the nonce, which Kafka also accepts.
        let is_same = parts.next().and_then(|part| part.strip_prefix("c=")) == Some(&self.header)
            && parts
                .next()
                .and_then(|part| part.strip_prefix("r="))
                .is_some_and(|nonce| nonce.ends_with(&self.nonce));
        let proof = BASE64_STANDARD.decode(proof).unwrap_or_default();
        let messages = format!("{},{signed}", self.messages);
        let is_proven = |keys: &&ScramKeys| {
            let signature = self.mechanism.sign(&keys.stored_key, messages.as_bytes());
            let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(proof, own)| proof ^ own).collect();
            // The time of the comparison reveals nothing: it depends on a hash that the client cannot choose.
            proof.len() == signature.len() && self.mechanism.hash(&client_key) == keys.stored_key
        };
        let keys = self.keys.iter().find(is_proven).filter(|_| is_same).ok_or(Denial::WRONG)?;
        let own = self.mechanism.sign(&keys.server_key, messages.as_bytes());
        Ok(format!("v={}", BASE64_STANDARD.encode(own)))
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn keys(_: &str) -> UserKeys {
        Ok(vec![ScramKeys::new(ScramMechanism::Sha256, 4_096, b"salt", &[7; 32])])
    }

    #[test]
    fn malformed_messages_are_refused() {
        for wrong in [
            "",
            "n",
            "n,",
            "n,,",
            "n,,n",
            "n,,n=a",
            "n,,n=a,r=",
            "p=x,,n=a,r=b",
            "n,a=b,n=a,r=c",
            "n,,r=b,n=a",
        ] {
            assert!(Exchange::begin(ScramMechanism::Sha256, wrong.as_bytes(), keys).is_err(), "{wrong}");
        }
        assert!(Exchange::begin(ScramMechanism::Sha256, b"n,,n=\xff,r=b", keys).is_err());
        let (exchange, first) = Exchange::begin(ScramMechanism::Sha256, b"n,a=a,n=a,r=b", keys).unwrap();
        assert!(first.starts_with("r=b") && first.ends_with(",s=c2FsdA==,i=4096"), "{first}");
        for wrong in ["", ",p=", "c=,r=,p=", "c=biws,r=b,p=AAAA"] {
            assert!(exchange.finish(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }

    /// The example of RFC 7677.
    #[test]
    fn the_proof_of_the_standard_is_accepted() {
        let salt = BASE64_STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let iterations = 4_096.try_into().unwrap();
        let salted = ScramMechanism::Sha256.salted("pencil", &salt, iterations);
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let exchange = Exchange {
            mechanism: ScramMechanism::Sha256,
            user: "user".to_owned(),
            keys: vec![ScramKeys::new(ScramMechanism::Sha256, 4_096, &salt, &salted)],
            nonce: nonce.to_owned(),
            header: "biws".to_owned(),
            messages: format!("n=user,r=rOprNGfwEbeRWgbNEkqO,r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"),
        };
        let last = format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        assert_eq!(
            exchange.finish(last.as_bytes()).unwrap(),
            "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
        );
        assert!(exchange.finish(last.replace("dHzb", "dHzc").as_bytes()).is_err());
    }
}
