//! Lets a thread with other duties call modules, by interrupting a call that takes long.

use std::cell::Cell;
use std::time::Duration;

/// The processor time after which a call is interrupted.
const BRIEF: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fuse {
    Absent,
    Intact,
    Blown,
}

thread_local! {
    static FUSE: Cell<Fuse> = const { Cell::new(Fuse::Absent) };
}

/// Returns `None` if a module was interrupted. That is no failure of the module: repeat the work on another thread.
pub fn briefly<T>(work: impl FnOnce() -> T) -> Option<T> {
    FUSE.set(Fuse::Intact);
    let result = work();
    (FUSE.replace(Fuse::Absent) == Fuse::Intact).then_some(result)
}

pub fn is_blown() -> bool {
    FUSE.get() == Fuse::Blown
}

/// Returns true if a call that has used this time may go on.
pub(crate) fn holds(used: Duration) -> bool {
    if FUSE.get() == Fuse::Intact && used > BRIEF {
        FUSE.set(Fuse::Blown);
    }
    !is_blown()
}
