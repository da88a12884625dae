//! AlterUserScramCredentials, v0.
//!
//! - Sets and deletes the passwords of users, durably before the response. A new password applies to the next
//!   authentication. Clients send a salted hash, so the host never learns the password.
//! - Needs Alter for the cluster. Otherwise, the error of each user is 31.
//! - All changes of a user are made, or none: an unknown mechanism is 33, a password to delete that does not exist is 91,
//!   a repeated change is 92, and an empty name or an unsuitable hash is 93. A host has at most 10,000 users.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};
use kafka_protocol::protocol::StrBytes;
use verbatim_net::server::{ScramKeys, ScramMechanism};
use verbatim_protocol::error::ErrorCode;

use crate::access::Access;
use crate::acls::Operation;
use crate::errors::{self, ApiError};
use crate::host::Host;
use crate::users::Users;

const USERS_MAX: usize = 10_000;
const NAME_BYTES_MAX: usize = 1_000;
/// The number of iterations that Kafka permits.
const ITERATIONS: std::ops::RangeInclusive<i32> = 4_096..=16_384;
const SALT_BYTES_MAX: usize = 1_000;

/// A change of a password: new keys, or `None` to delete it.
type Change = (ScramMechanism, Option<ScramKeys>);

pub(super) fn handle(
    host: &Host,
    access: &Access,
    request: &AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let allowed = access.cluster(Operation::Alter);
    let mut changes: BTreeMap<&str, Result<Vec<Change>, ApiError>> = BTreeMap::new();
    let deletions = request.deletions.iter().map(|one| (one.name.as_str(), deletion(one.mechanism)));
    let upsertions = request.upsertions.iter().map(|one| (one.name.as_str(), upsertion(one)));
    for (name, change) in deletions.chain(upsertions) {
        let all = changes.entry(name).or_insert_with(|| allowed.clone().map(|()| Vec::new()));
        if let Ok(known) = all {
            match change {
                Ok(change) => known.push(change),
                Err(error) => *all = Err(error),
            }
        }
    }
    let kept = host.catalogue.update(|draft| {
        let users = Arc::make_mut(&mut draft.users);
        for (name, changes) in &mut changes {
            if let Ok(wanted) = changes
                && let Err(error) = apply(users, name, wanted)
            {
                *changes = Err(error);
            }
        }
        Ok(())
    });
    let result = |(name, changes): (&str, Result<Vec<Change>, ApiError>)| {
        let (code, text) = errors::fields(&changes.and_then(|_| kept.clone()));
        AlterUserScramCredentialsResult::default()
            .with_user(StrBytes::from_string(name.to_owned()))
            .with_error_code(code)
            .with_error_message(text)
    };
    AlterUserScramCredentialsResponse::default().with_results(changes.into_iter().map(result).collect())
}

/// Applies all changes of a user, or none.
fn apply(users: &mut Users, name: &str, changes: &[Change]) -> Result<(), ApiError> {
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
        return Err(unacceptable(format!("the name must have 1 to {NAME_BYTES_MAX} bytes")));
    }
    let mechanisms: BTreeSet<ScramMechanism> = changes.iter().map(|(mechanism, _)| *mechanism).collect();
    if mechanisms.len() < changes.len() {
        let text = format!("user `{name}` must have one change for each mechanism");
        return Err(ApiError::new(ErrorCode::DuplicateResource, text));
    }
    let is_missing = |(mechanism, keys): &&Change| keys.is_none() && users.keys(name, *mechanism).is_none();
    if let Some((mechanism, _)) = changes.iter().find(is_missing) {
        let text = format!("user `{name}` has no password for {}", mechanism.name());
        return Err(ApiError::new(ErrorCode::ResourceNotFound, text));
    }
    if users.of(name).is_none() && users.len() >= USERS_MAX {
        return Err(unacceptable(format!("a host has at most {USERS_MAX} users")));
    }
    for (mechanism, keys) in changes {
        match keys {
            Some(keys) => users.set(name, *mechanism, keys.clone()),
            None => users.remove(name, *mechanism),
        }
    }
    Ok(())
}

fn deletion(mechanism: i8) -> Result<Change, ApiError> {
    Ok((known(mechanism)?, None))
}

fn upsertion(asked: &ScramCredentialUpsertion) -> Result<Change, ApiError> {
    let mechanism = known(asked.mechanism)?;
    let iterations = asked.iterations;
    if !ITERATIONS.contains(&iterations) {
        let least = ITERATIONS.start();
        let most = ITERATIONS.end();
        return Err(unacceptable(format!("iterations must be {least} to {most}, iterations=`{iterations}`")));
    }
    if !(1..=SALT_BYTES_MAX).contains(&asked.salt.len()) || asked.salted_password.is_empty() {
        return Err(unacceptable("salt and salted_password must not be empty".to_owned()));
    }
    let iterations = u32::try_from(iterations).unwrap_or_default();
    Ok((mechanism, Some(ScramKeys::new(mechanism, iterations, &asked.salt, &asked.salted_password))))
}

fn known(mechanism: i8) -> Result<ScramMechanism, ApiError> {
    ScramMechanism::from_number(mechanism).ok_or_else(|| {
        let text =
            format!("mechanism must be 1 (SCRAM-SHA-256) or 2 (SCRAM-SHA-512), mechanism=`{mechanism}`");
        ApiError::new(ErrorCode::UnsupportedSaslMechanism, text)
    })
}

fn unacceptable(text: String) -> ApiError {
    ApiError::new(ErrorCode::UnacceptableCredential, text)
}
