//! The users of a standalone host with passwords for SCRAM.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use verbatim_net::server::{ScramKeys, ScramMechanism};

/// The keys that verify the passwords of users.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Users(BTreeMap<String, BTreeMap<ScramMechanism, ScramKeys>>);

impl Users {
    /// Returns the keys of a user's password.
    pub(crate) fn keys(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramKeys> {
        self.0.get(user)?.get(&mechanism)
    }

    /// Returns the mechanisms for which a user has a password.
    pub(crate) fn of(&self, user: &str) -> Option<impl Iterator<Item = (ScramMechanism, &ScramKeys)>> {
        Some(self.0.get(user)?.iter().map(|(mechanism, keys)| (*mechanism, keys)))
    }

    /// Returns the names of all users.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns the number of users.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Sets the password of a user.
    pub(crate) fn set(&mut self, user: &str, mechanism: ScramMechanism, keys: ScramKeys) {
        self.0.entry(user.to_owned()).or_default().insert(mechanism, keys);
    }

    /// Removes the password of a user.
    pub(crate) fn remove(&mut self, user: &str, mechanism: ScramMechanism) {
        if let Some(keys) = self.0.get_mut(user) {
            keys.remove(&mechanism);
            if keys.is_empty() {
                self.0.remove(user);
            }
        }
    }

    /// Converts the users to the stored format.
    pub(crate) fn to_stored(&self) -> Vec<StoredUser> {
        let all = self.0.iter().flat_map(|(name, all)| all.iter().map(move |keys| (name, keys)));
        let stored = |(name, (mechanism, keys)): (&String, (&ScramMechanism, &ScramKeys))| StoredUser {
            name: name.clone(),
            mechanism: mechanism.name().to_owned(),
            iterations: keys.iterations,
            salt: BASE64_STANDARD.encode(&keys.salt),
            stored_key: BASE64_STANDARD.encode(&keys.stored_key),
            server_key: BASE64_STANDARD.encode(&keys.server_key),
        };
        all.map(stored).collect()
    }

    /// Creates the users from the stored format. Returns the name of a user whose entry is invalid.
    pub(crate) fn from_stored(stored: Vec<StoredUser>) -> Result<Self, String> {
        let mut users = Self::default();
        for user in stored {
            let read = || {
                let mechanism = ScramMechanism::ALL.into_iter().find(|one| one.name() == user.mechanism)?;
                let bytes = |text: &str| BASE64_STANDARD.decode(text).ok();
                let salt = bytes(&user.salt)?;
                let iterations = user.iterations;
                let stored_key = bytes(&user.stored_key)?;
                let server_key = bytes(&user.server_key)?;
                Some((mechanism, ScramKeys { iterations, salt, stored_key, server_key }))
            };
            let (mechanism, keys) = read().ok_or_else(|| user.name.clone())?;
            users.set(&user.name, mechanism, keys);
        }
        Ok(users)
    }
}

/// A password in the catalogue's file.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StoredUser {
    name: String,
    mechanism: String,
    iterations: u32,
    salt: String,
    stored_key: String,
    server_key: String,
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn users_are_stored_with_all_passwords() {
        let mut users = Users::default();
        for mechanism in ScramMechanism::ALL {
            users.set("alice", mechanism, ScramKeys::new(mechanism, 4_096, b"salt", b"hash"));
        }
        assert_eq!(Users::from_stored(users.to_stored()).unwrap(), users);
        let mut damaged = users.to_stored();
        damaged.first_mut().unwrap().salt.push('!');
        assert_eq!(Users::from_stored(damaged).unwrap_err(), "alice");
        users.remove("alice", ScramMechanism::Sha256);
        assert!(users.keys("alice", ScramMechanism::Sha512).is_some());
        users.remove("alice", ScramMechanism::Sha512);
        assert_eq!(users, Users::default());
    }
}
