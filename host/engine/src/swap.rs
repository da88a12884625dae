//! Swapping modules without downtime. A [`Slot`] holds the module in service, and each [`SlotJudge`] judges
//! with it.

mod counters;
mod evidence;
mod generation;
mod recording;
mod shadow;
mod slot;
mod slot_judge;
mod topic_id;

pub use slot_judge::SlotJudge;

pub use crate::stamp::Stamp;
pub use counters::{Counts, TIME_BOUNDS_NS, Times};
pub use evidence::{MAX_PROBES, ROLLBACK_WINDOW, RollbackReason, Witness};
pub use generation::{Cause, Generation, RolledBack};
pub use recording::{CallRecording, MAX_TAPE_LEN, Recorded, Replay};
pub use shadow::{
    Bound, Difference, MAX_DIFFERENCES, MAX_QUEUED_BYTES, Shadow, ShadowEnd, ShadowError, ShadowReport,
    VerdictSummary,
};
pub use slot::{Before, Event, MAX_HISTORY, NoRollback, Slot, SlotSettings};
