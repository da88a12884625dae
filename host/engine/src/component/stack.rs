//! The stack on which modules are compiled and run (I7).
//!
//! wasmtime lets a module use a fixed amount of the stack from which it is called, whether or not the thread has that much
//! left. So every entry into wasmtime switches to a stack of the engine, which costs no system call after a thread's first.

use std::cell::RefCell;

use corosensei::stack::DefaultStack;

use crate::Failure;

/// A module's share of the stack, in bytes. Go's parser for JSON recurses through 10,000 levels before it refuses a value.
pub(super) const MODULE_STACK_LEN: usize = 4 << 20;
/// The rest is for the compiler and for callbacks, which get about as much as a main thread. Only touched pages take memory.
const STACK_LEN: usize = MODULE_STACK_LEN + (8 << 20);

thread_local! {
    /// The stacks that this thread is not using. It has several only if a callback has called another module.
    static SPARE: RefCell<Vec<DefaultStack>> = const { RefCell::new(Vec::new()) };
}

/// A stack that the current thread can switch to.
pub(super) struct Stack(DefaultStack);

impl Stack {
    /// Takes a spare stack of this thread, or creates one.
    pub(super) fn take() -> Result<Self, Failure> {
        let spare = SPARE.try_with(|spare| spare.borrow_mut().pop()).ok().flatten();
        let stack = spare.map_or_else(|| DefaultStack::new(STACK_LEN), Ok);
        stack.map(Self).map_err(|error| Failure::Start { text: format!("no memory for its stack: {error}") })
    }

    /// Does the work on this stack, in the current thread.
    pub(super) fn run<T>(mut self, work: impl FnOnce() -> T) -> T {
        let result = corosensei::on_stack(&mut self.0, work);
        // A thread that is ending keeps no stack.
        let _ = SPARE.try_with(|spare| spare.borrow_mut().push(self.0));
        result
    }
}
