//! Paths such as `$.items[*].owner`, and a scanner that follows them through JSON. The modules that mask fields share both.

mod json;
mod path;

pub use crate::json::{NotJson, Place, scan};
pub use crate::path::{DEPTH_MAX, Path, Step};
