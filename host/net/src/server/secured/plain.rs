//! The users of the mechanism PLAIN, whose passwords are in the properties of the listener.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use ring::hmac;

use crate::properties::{JAAS, Properties, PropertyError, Secret};
use crate::server::ended::Denial;

/// The password of each user, in both [readings](Properties::former).
type Passwords = BTreeMap<String, [Secret; 2]>;

pub(super) struct PlainUsers {
    listener: String,
    /// The properties of all listeners.
    file: Mutex<Properties>,
    passwords: Mutex<Passwords>,
}

impl PlainUsers {
    pub(super) fn new(file: &Properties, listener: &str) -> Result<Self, PropertyError> {
        let passwords = Mutex::new(plain_passwords(&file.of_listener(listener)?)?);
        Ok(Self { listener: listener.to_owned(), file: Mutex::new(file.clone()), passwords })
    }

    /// Reads the passwords again. After an error, the previous ones stay.
    pub(super) fn refresh(&self) -> Result<(), PropertyError> {
        let mut file = self.file.lock();
        if let Some(changed) = file.changed()? {
            *file = changed;
        }
        let read = plain_passwords(&file.of_listener(&self.listener)?)?;
        *self.passwords.lock() = read;
        Ok(())
    }

    /// Verifies a message: the user to act as, which is empty or the same, the user and the password.
    pub(super) fn verify(&self, message: &[u8]) -> Result<String, Denial> {
        let message = std::str::from_utf8(message).map_err(|_| "its message is not UTF-8")?;
        let mut parts = message.split('\0');
        let (Some(as_user), Some(user), Some(password), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err("its message must have three parts".into());
        };
        if !as_user.is_empty() && as_user != user {
            return Err("it asks to act as another user".into());
        }
        let expected = self.passwords.lock().get(user).cloned();
        // An unknown name may be a password, so it stays out of the log.
        let expected = expected.ok_or(Denial::WRONG)?;
        // Comparing signatures takes the same time for all wrong passwords.
        let key = hmac::Key::new(hmac::HMAC_SHA256, user.as_bytes());
        let mut signed = expected.iter().map(|expected| hmac::sign(&key, expected.0.as_bytes()));
        let is_right = signed.any(|signed| hmac::verify(&key, password.as_bytes(), signed.as_ref()).is_ok());
        is_right.then(|| user.to_owned()).ok_or_else(|| Denial::of(user, Denial::WRONG))
    }
}

fn plain_passwords(properties: &Properties) -> Result<Passwords, PropertyError> {
    let mut former = plain_users(&properties.former()).unwrap_or_default();
    let both = |(user, password): (String, Secret)| {
        let former = former.remove(&user).unwrap_or_else(|| password.clone());
        (user, [password, former])
    };
    Ok(plain_users(properties)?.into_iter().map(both).collect())
}

fn plain_users(properties: &Properties) -> Result<BTreeMap<String, Secret>, PropertyError> {
    const USERS: &str = "plain.sasl.jaas.config";
    let options = properties.login_secrets(&[USERS, JAAS])?;
    let user =
        |(option, password): (String, Secret)| Some((option.strip_prefix("user_")?.to_owned(), password));
    let users: BTreeMap<String, Secret> = options.into_iter().filter_map(user).collect();
    if users.is_empty() {
        let why = "PLAIN needs users, as in `org.apache.kafka.common.security.plain.PlainLoginModule required user_NAME=\"PASSWORD\";`";
        return Err(PropertyError::missing(USERS, why));
    }
    Ok(users)
}
