//! The observable state of a running mirror. Tasks write it, and nothing here sends a request.

mod board;
mod cell;
mod events;
mod problems;
mod sizes;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub(super) use board::Board;
pub(super) use cell::{Amount, Cell, Silence};
pub(super) use problems::Problems;
pub(super) use sizes::Sizes;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
