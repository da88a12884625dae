//! Resource limits for modules (I7).

use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use wasmtime::{Config, ResourceLimiter};

use super::stack::MODULE_STACK_LEN;

/// Limits for each instance of a module. Only the host sets them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The total linear memory of an instance, in bytes.
    pub memory_bytes: usize,
    /// The maximum number of elements in each table.
    pub table_elements: usize,
    /// The maximum size of strings and lists that one callback or answer may pass to the host, in bytes. A
    /// module that exceeds it traps. Where records may be rewritten,
    /// [`MAX_REWRITTEN_LEN`](crate::MAX_REWRITTEN_LEN) is added to it.
    pub handover_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { memory_bytes: 64 << 20, table_elements: 100_000, handover_bytes: 1 << 20 }
    }
}

/// The limits that depend on the kind of a module, because a rule may run in an interpreter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Budgets {
    /// The processor time for each record. A call also gets the time for 200 records, and that for 100 with each 32 KiB. It
    /// may last as long as the time for 10,000. None of these is less than for an admission module by default.
    ///
    /// The default is 200 ns for admission modules and 1 ms for rules. In a build with debug assertions, whose calls are much
    /// slower, it is 5 ms for both.
    pub record_time: Option<Duration>,
    /// Replaces [`Limits::memory_bytes`] for rules.
    pub rule_memory_bytes: usize,
}

impl Default for Budgets {
    fn default() -> Self {
        Self { record_time: None, rule_memory_bytes: 256 << 20 }
    }
}

/// The maximum number of tables and of memories in an instance.
const MAX_PARTS: usize = 32;
/// The maximum number of core instances in an instance. An interpreter has one for each of its libraries.
const MAX_INSTANCES: usize = 256;

/// Tracks the resources of an instance and records denied requests.
#[derive(Debug)]
pub(super) struct Limiter {
    limits: Limits,
    memory_bytes: usize,
    denied: Option<usize>,
}

impl Limiter {
    pub(super) fn new(limits: Limits) -> Self {
        Self { limits, memory_bytes: 0, denied: None }
    }

    /// Clears earlier denials.
    pub(super) fn begin(&mut self) {
        self.denied = None;
    }

    /// Returns the size of the memory that the module was denied during the current call, in bytes.
    pub(super) fn denied(&self) -> Option<usize> {
        self.denied
    }

    /// Returns the current size of all memories in bytes. They never shrink.
    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub(super) fn limit(&self) -> usize {
        self.limits.memory_bytes
    }
}

impl ResourceLimiter for Limiter {
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        _maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let wanted = self.memory_bytes.saturating_add(desired.saturating_sub(current));
        let allowed = wanted <= self.limits.memory_bytes;
        if allowed {
            self.memory_bytes = wanted;
        } else {
            self.denied = Some(wanted);
        }
        Ok(allowed)
    }

    fn table_growing(
        &mut self,
        _current: usize,
        desired: usize,
        _maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        Ok(desired <= self.limits.table_elements)
    }

    fn instances(&self) -> usize {
        MAX_INSTANCES
    }

    fn tables(&self) -> usize {
        MAX_PARTS
    }

    fn memories(&self) -> usize {
        MAX_PARTS
    }
}

/// If the process's address space is limited to less than this, a memory reserves no more than it may use.
/// Otherwise each one reserves 4 GiB, which makes bounds checks free but would soon exhaust a limited address
/// space.
const AMPLE_ADDRESS_SPACE: u64 = 1 << 40;

/// Returns the configuration of wasmtime. A process that compiles for an engine needs the same settings.
pub(super) fn config(limits: Limits) -> Config {
    let mut config = Config::new();
    config.epoch_interruption(true);
    config.max_wasm_stack(MODULE_STACK_LEN);
    // No such stack is ever made, but wasmtime refuses a smaller one.
    config.async_stack_size(MODULE_STACK_LEN);
    // Enabled by default, and makes a call two to three times as expensive.
    config.concurrency_support(false);
    let address_space = getrlimit(Resource::As).current.unwrap_or(u64::MAX);
    if address_space < AMPLE_ADDRESS_SPACE {
        config.memory_reservation(u64::try_from(limits.memory_bytes).unwrap_or(u64::MAX));
        config.memory_reservation_for_growth(0);
        config.memory_guard_size(64 << 10);
    }
    config
}

/// The version of the contract (the package `verbatim:produce` in `wit/`) that this host implements.
pub const CONTRACT_VERSION: &str = "1.1.0";

/// The maximum length of a module file, in bytes.
pub const MAX_MODULE_LEN: usize = 64 << 20;
