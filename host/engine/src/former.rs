//! The names of earlier releases.

use std::ops::Deref;
use std::path::Path;

use bytes::Bytes;
pub use verbatim_contract::SourcePosition as Source;

use crate::{Engine, EngineSettings, Failure, Inflated, Limits, LoadError, Module, Partition};

impl Engine {
    /// Calls [`Self::with`] with these limits and this [cache folder](EngineSettings::folder).
    ///
    /// # Errors
    /// Fails as [`Self::with`] does.
    #[doc(hidden)]
    pub fn with_cache(limits: Limits, folder: &Path) -> Result<Self, LoadError> {
        Self::with(EngineSettings { limits, folder: Some(folder.to_owned()), ..EngineSettings::default() })
    }
}

impl Module {
    /// Does nothing, because [`Self::load`] links a module for all types of partitions.
    ///
    /// # Errors
    /// Never fails.
    #[doc(hidden)]
    pub fn prepare<P: Partition>(&self) -> Result<(), Failure> {
        Ok(())
    }
}

// With these, callers of an `Inflate` can treat its result as the bytes of the records.
impl Deref for Inflated {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.records
    }
}

impl From<Inflated> for Bytes {
    fn from(inflated: Inflated) -> Self {
        inflated.records
    }
}
