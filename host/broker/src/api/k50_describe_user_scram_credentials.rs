//! DescribeUserScramCredentials, v0.
//!
//! - Returns for which mechanisms users have passwords, and the iterations of their hashes. Without names, all users are
//!   returned.
//! - Needs Describe for the cluster. Otherwise, the error is 31.
//! - A user without a password is 91, and one that is named more than once is 92.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};
use kafka_protocol::protocol::StrBytes;
use verbatim_protocol::error::ErrorCode;

use super::size::{Size, TooLarge};
use crate::access::Access;
use crate::acls::Operation;
use crate::errors::ApiError;
use crate::host::Host;
use crate::users::Users;

pub(super) fn handle(
    host: &Host,
    access: &Access,
    request: &DescribeUserScramCredentialsRequest,
) -> Result<DescribeUserScramCredentialsResponse, TooLarge> {
    let response = DescribeUserScramCredentialsResponse::default();
    if let Err(error) = access.cluster(Operation::Describe) {
        let (code, text) = error.fields();
        // Like Kafka, without the names.
        let one = DescribeUserScramCredentialsResult::default().with_error_code(code);
        let results = vec![one.with_error_message(text.clone()); request.users.as_ref().map_or(0, Vec::len)];
        return Ok(response.with_error_code(code).with_error_message(text).with_results(results));
    }
    let snapshot = host.catalogue.snapshot();
    // The number of times that each user is named.
    let mut names: BTreeMap<&str, usize> = BTreeMap::new();
    for user in request.users.iter().flatten() {
        let times = names.entry(user.name.as_str()).or_default();
        *times = times.saturating_add(1);
    }
    if names.is_empty() {
        names = snapshot.users.names().map(|name| (name, 1)).collect();
    }
    let mut size = Size::new(host);
    let mut results = Vec::new();
    for (name, times) in names {
        size.add(1, name.len())?;
        results.push(result(&snapshot.users, name, times > 1));
    }
    Ok(response.with_results(results))
}

fn result(users: &Users, name: &str, is_repeated: bool) -> DescribeUserScramCredentialsResult {
    let result =
        DescribeUserScramCredentialsResult::default().with_user(StrBytes::from_string(name.to_owned()));
    let error = match users.of(name) {
        _ if is_repeated => ApiError::new(ErrorCode::DuplicateResource, "a user must be named only once"),
        None => ApiError::new(ErrorCode::ResourceNotFound, format!("user `{name}` has no password")),
        Some(keys) => {
            let info = |(mechanism, keys): (verbatim_net::server::ScramMechanism, &_)| {
                let keys: &verbatim_net::server::ScramKeys = keys;
                CredentialInfo::default()
                    .with_mechanism(mechanism.number())
                    .with_iterations(i32::try_from(keys.iterations).unwrap_or(i32::MAX))
            };
            return result.with_credential_infos(keys.map(info).collect());
        }
    };
    let (code, text) = error.fields();
    result.with_error_code(code).with_error_message(text)
}
