//! Functions that export a policy as a component. The macro [`module!`](crate::module) expands to calls of
//! them.

pub mod bindings;
mod convert;
mod imports;
mod panics;
pub mod rule;

use alloc::string::String;
use alloc::vec::Vec;

use verbatim_contract::packed::{APPEND_WORDS, Arguments, Packed as _};
use verbatim_contract::{Configuration, Membership, ProducePath};

pub use bindings::exports::verbatim::produce::produce_path;
pub use bindings::verbatim::produce::types;
pub use bindings::with_configuration::exports::verbatim::produce::configuration;
pub use bindings::with_membership::exports::verbatim::produce::membership;
pub use bindings::with_packed::exports::verbatim::produce::packed_path;

use imports::Imports;

/// Implements the export `produce`.
///
/// # Errors
/// Returns the policy's refusal.
pub fn produce(
    judge: &impl ProducePath,
    policy: types::Policy,
    position: types::Position,
    request: types::Request,
    entries: Vec<types::EpochEntry>,
    batches: Vec<types::Batch>,
) -> Result<(), types::Refusal> {
    panics::install_hook();
    let entries: Vec<_> = entries.into_iter().map(convert::epoch_entry).collect();
    let batches: Vec<_> = batches.into_iter().map(convert::batch).collect();
    judge
        .produce(
            &convert::policy(policy),
            &convert::position(position),
            &convert::request(request),
            &entries,
            &batches,
            &mut Imports::default(),
        )
        .map_err(convert::refusal)
}

/// Implements `produce` of `packed-path`.
///
/// # Errors
/// Returns the policy's refusal.
pub fn produce_packed(judge: &impl ProducePath, call: &[i64]) -> Result<Vec<i64>, types::Refusal> {
    panics::install_hook();
    let Some((policy, (position, (request, (entries, batches))))) = Arguments::unpack(call) else {
        // The host has broken the contract.
        core::arch::wasm32::unreachable()
    };
    let mut log = Imports { appends: Vec::with_capacity(batches.len()) };
    judge.produce(&policy, &position, &request, &entries, &batches, &mut log).map_err(convert::refusal)?;
    let mut words = Vec::with_capacity(1 + APPEND_WORDS * log.appends.len());
    log.appends.pack(&mut words);
    Ok(words)
}

/// Implements the export `describe`.
pub fn describe(judge: &impl ProducePath) -> produce_path::Description {
    panics::install_hook();
    convert::description(judge.describe())
}

/// Implements the export `may-join`.
///
/// # Errors
/// Returns the policy's reason.
pub fn may_join(
    judge: &impl Membership,
    replica: types::Replica,
    replica_end: i64,
    position: types::Position,
) -> Result<(), String> {
    panics::install_hook();
    judge.may_join(&convert::replica(replica), replica_end, &convert::position(position))
}

/// Implements the export `check`.
///
/// # Errors
/// Returns the policy's reason.
pub fn check(judge: &impl Configuration, keys: &[(String, String)]) -> Result<(), String> {
    panics::install_hook();
    judge.check(keys)
}
