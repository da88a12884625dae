//! Compares the log with a model on a disk that fails, tears writes and loses data. Also contains one test
//! for each guarantee in the README.
#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::cast_possible_truncation,
    clippy::cast_possible_wrap,
    clippy::cast_sign_loss,
    reason = "tests"
)]

mod batches;
mod cases;
mod compaction;
mod damage;
mod disk;
mod files;
mod layout;
mod leader;
mod limits;
mod model;
mod random;
mod readers;
mod received;
mod sweep;
