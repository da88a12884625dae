//! The decisions of a module about single batches.

use crate::rewrite::Rewritten;
use verbatim_contract::Placement;

/// The way in which a batch was settled.
#[derive(Clone, Debug)]
pub(crate) enum Settlement {
    Append(Placement),
    Duplicate(i64),
    Rewrite(Placement, Box<Rewritten>),
}
