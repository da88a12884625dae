//! The observable state of a running mirror. Tasks write it, and nothing here sends a request.

mod events;
mod handle;
mod problems;
mod registry;
mod sizes;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub(super) use handle::{Amount, Silence, StatusHandle};
pub(super) use problems::Problems;
pub(super) use registry::StatusRegistry;
pub(super) use sizes::Sizes;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
