//! Keeps the salted password of SCRAM for the next login, as RFC 5802 permits.
//!
//! Salting takes milliseconds, and a gateway logs in for all of its connections at once after a switch or a restart.

use std::fmt;
use std::num::NonZeroU32;

use parking_lot::Mutex;

use crate::properties::Secret;
use crate::scram::ScramMechanism;

#[derive(PartialEq)]
pub(super) struct Inputs {
    pub(super) mechanism: ScramMechanism,
    pub(super) password: Secret,
    pub(super) salt: Vec<u8>,
    pub(super) iterations: NonZeroU32,
}

#[derive(Default)]
pub(super) struct Salting(Mutex<Option<(Inputs, Vec<u8>)>>);

impl Salting {
    pub(super) fn salted(&self, inputs: Inputs) -> Vec<u8> {
        self.kept_or(inputs, |new| new.mechanism.salted(&new.password.0, &new.salt, new.iterations))
    }

    fn kept_or(&self, inputs: Inputs, derive: impl FnOnce(&Inputs) -> Vec<u8>) -> Vec<u8> {
        let last = || self.0.lock();
        if let Some((_, salted)) = last().as_ref().filter(|(its, _)| *its == inputs) {
            return salted.clone();
        }
        let salted = derive(&inputs);
        *last() = Some((inputs, salted.clone()));
        salted
    }
}

/// Shows nothing, because a salted password suffices for a login.
impl fmt::Debug for Salting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Salting").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_salted_again_only_after_a_change() {
        let salting = Salting::default();
        let mut count = 0;
        let logins = [("a", 1, 1), ("a", 1, 1), ("b", 1, 1), ("b", 2, 1), ("b", 2, 2), ("b", 2, 2)];
        let results = logins.map(|(password, salt, iterations)| {
            let inputs = Inputs {
                mechanism: ScramMechanism::Sha256,
                password: Secret(password.to_owned()),
                salt: vec![salt],
                iterations: NonZeroU32::MIN.saturating_add(iterations),
            };
            salting.kept_or(inputs, |_| {
                count += 1;
                vec![count]
            })
        });
        assert_eq!(results.concat(), [1, 1, 2, 3, 4, 4]);
    }
}
