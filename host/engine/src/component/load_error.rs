//! Errors that occur when a module is loaded.

use super::limits::{CONTRACT_VERSION, MAX_MODULE_LEN};
use crate::Failure;

/// The reason why a module was not loaded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// This machine cannot run modules.
    #[error("modules cannot run here: {text}")]
    Engine {
        /// The cause.
        text: String,
    },
    /// The file is too large.
    #[error("a module may have at most {MAX_MODULE_LEN} bytes, length=`{len}`")]
    TooLarge {
        /// Its length in bytes.
        len: usize,
    },
    /// The file is not a WebAssembly component.
    #[error("expected a WebAssembly component, found {found}")]
    NotAComponent {
        /// The apparent type of the file.
        found: &'static str,
    },
    /// The component is damaged or uses features that this host does not support.
    #[error("the component is not valid: {text}")]
    Invalid {
        /// Location and cause.
        text: String,
    },
    /// Compiling the module exceeds the limits.
    #[error(
        "the module cannot be compiled within {seconds} s of processor time and {} MiB of memory: raise \
         --module-compile-time or --module-compile-memory, compiler=`{status}`",
        .memory_bytes >> 20
    )]
    TooCostly {
        /// The processor time limit, in seconds.
        seconds: u64,
        /// The memory limit, in bytes.
        memory_bytes: u64,
        /// The exit status of the compiler's process.
        status: String,
    },
    /// The module was built for another version of the contract.
    #[error("the module was built for {found}, but this host supports verbatim:produce@{CONTRACT_VERSION}")]
    ContractVersion {
        /// The name in the module that contains the version.
        found: String,
    },
    /// The module imports something that this host does not offer.
    #[error(
        "the module has an import that verbatim:produce@{CONTRACT_VERSION}, the contract of this host, does \
         not offer: {symbol}"
    )]
    UnknownImport {
        /// The import.
        symbol: String,
    },
    /// The module lacks an export that the contract requires, or has it with another type.
    #[error("the module lacks an export that verbatim:produce@{CONTRACT_VERSION} requires: {symbol}")]
    MissingExport {
        /// The export.
        symbol: String,
    },
    /// The module's description of itself is invalid.
    #[error("the module's description is invalid: {text}")]
    Description {
        /// Field, value and expectation.
        text: String,
    },
    /// The module fails when it is started or asked for its description.
    #[error(transparent)]
    Failed(#[from] Failure),
}
