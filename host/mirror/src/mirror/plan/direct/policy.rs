//! Asks what the target's policy for topics refuses, without creating one.

use crate::direct::claims::Claims;
use crate::requests::{self, Denied};

/// Returns true if the target would create a topic with the configs `usual`, but not with `more` too.
pub(super) async fn refuses(
    claims: &Claims,
    name: &str,
    usual: &[(&str, &str)],
    more: &[(&str, &str)],
) -> bool {
    let validate = |configs: &[(&str, &str)]| {
        claims.create(vec![requests::topic(name, 1, None, configs.iter().copied())], true)
    };
    matches!(validate(&[usual, more].concat()).await.as_slice(), [Err(Denied::Refused { .. })])
        && matches!(validate(usual).await.as_slice(), [Ok(_)])
}
