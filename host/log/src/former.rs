//! The names of earlier releases.

pub use verbatim_contract::SourcePosition;

/// The flush policy of a log's owner. The log does not read it: the owner calls [`crate::Log::flush`] and
/// [`crate::Log::set_high_watermark`] accordingly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Flush {
    /// Batches become visible after they are flushed.
    #[default]
    Always,
    /// Batches are visible at once, and are flushed periodically.
    Interval,
    /// Batches are visible at once, and the owner does not flush them.
    Never,
}
