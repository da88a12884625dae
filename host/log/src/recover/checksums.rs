//! Checks all stored batches. A start only reads those that a crash can have damaged.

use std::sync::Arc;

use crate::format::segment::Segment;
use crate::format::walk::LARGE_WINDOW;
use crate::{Log, LogError};

impl Log {
    /// Reads all batches, and checks their checksums and their order. Returns their size in bytes.
    ///
    /// # Errors
    /// Returns the first damage, or the failure to read.
    pub fn check_batches(&self) -> Result<u64, LogError> {
        let check = |bytes: u64, segment: &Arc<Segment>| {
            let mut walk = segment.walk(0, segment.length(), LARGE_WINDOW);
            while let Some(stored) = walk.next_batch()? {
                if !walk.crc_ok(&stored)? {
                    return Err(LogError::corrupt(
                        &segment.names.log,
                        stored.position,
                        "a batch has a wrong checksum",
                    ));
                }
            }
            Ok(bytes.saturating_add(segment.length()))
        };
        self.segments.iter().try_fold(0, check).map_err(|error| error.repairable(&self.folder))
    }
}
