//! Generates random topics, logs and requests, for comparing two judges and for the suite *contract*. They
//! are small, so that they often reach each other's limits.
//!
//! All choices are read from the numbers of [`Choices`]. A seed therefore reproduces all of them, and failing
//! cases can be reduced.

mod choices;
mod world;

// The name of earlier releases.
#[doc(hidden)]
pub use choices::Choices as Tape;
pub use choices::{Choices, numbers};
pub use world::{Sent, log, request};
