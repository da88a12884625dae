//! Runs admission modules: loads a module, calls it once per partition and request, and verifies its results.
//!
//! 1. **Compile.** An [`Engine`] compiles a component into a [`Module`] and checks that it implements the
//!    contract in `wit/`, starts, and describes itself.
//! 2. **Instantiate.** Each append thread gets an [`Instance`], which implements [`Judge`]. [`Native`]
//!    implements it for a policy that is compiled into the host.
//! 3. **Judge.** A broker implements [`Partition`] for its log, creates a [`Call`] for each partition of a
//!    Produce request, and passes both to the judge. The judge returns the partition and either a [`Plan`] or
//!    the reason for having none. The plan says where to truncate, which leader epochs to record and which
//!    bytes to append. A [`Denied`] request has an error code, given by [`denied_code`]. A plan exists only
//!    if the host has verified the result ([`Invariant`]), independently of the module.
//! 4. **Apply.** The broker applies the plan itself, because only the broker knows the consequences of a
//!    failed write. [`Plan`] documents the order. [`Memory::apply`] is a complete implementation without a
//!    disk, and [`contract::EpochHistory`] handles the epochs for any broker.
//! 5. **Answer.** The response contains [`Plan::base_offset`], or the error code and the text of [`Denied`].
//!    The broker fills the response's exact-produce tag (`docs/specification/tag.md`) from the state of the log, and from
//!    [`contract::Refusal::expected`] if the reason is `Diverged`.
//!
//! A broker depends on this crate and on `verbatim-batch`. It can also depend on `verbatim-artifact` to
//! include `exact-mirroring` in its build, or load a module from a file, such as the output of `verbatim
//! module export exact-mirroring -o FILE`. Judges are called synchronously and are not shared: each appending
//! thread has its own.
//!
//! [`Log`] does steps 3 and 4 for a broker that implements [`Storage`]; `docs/embed/engine.md` is the guide. [`Memory`] is a
//! complete in-memory broker for tests:
//!
//! ```
//! use bytes::Bytes;
//! use verbatim_batch::{BatchBuilder, NewRecord};
//! use verbatim_engine::contract::Request;
//! use verbatim_engine::{Memory, Native, exact_policy, plain_request};
//! use verbatim_policy::ExactMirroring;
//!
//! let policy = exact_policy((0, 1), 0);
//! let request = Request { has_tag: true, source_end: 101, source_epoch: 5, ..plain_request(0) };
//! let batch = BatchBuilder::new(100).leader_epoch(5).record(NewRecord::new(0, 1_700_000_000_000).value(b"hello"));
//! let records = Bytes::from(batch.build()?);
//!
//! let mut judge = Native::new(ExactMirroring);
//! let (partition, verdict) = Memory::new(policy).produce(&mut judge, request, vec![], &records);
//! assert_eq!(verdict?.base_offset(), Some(100));
//! assert_eq!((partition.end, partition.shown_epoch), (101, 5));
//! assert_eq!(partition.stored.bytes(), records);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Rules
//!
//! A rule is a module that only judges single records ([`Module::is_rule`]). Pass the result of the admission module to
//! [`Judge::review`] of each rule of the topic, and apply the plan that remains. [`Judge::refused_records`] names the
//! records for the producer. Rules are compiled, swapped and limited like other modules.
//!
//! # Swapping
//!
//! A [`Slot`] is a named place for a module. [`Slot::follower`] creates a judge for each append thread. This
//! [`SlotJudge`] judges every call with the module in service at the start of the call. [`Slot::switch`] puts
//! another module into service. No call is lost or judged twice, and every call that starts after `switch`
//! has returned is judged by the new module.
//!
//! ```
//! use verbatim_engine::{Bound, Cause, Engine, Limits, Memory, Module, Slot};
//! # use verbatim_batch::{BatchBuilder, NewRecord};
//! # use verbatim_engine::{contract::Request, exact_policy, plain_request};
//! # let policy = exact_policy((0, 1), 0);
//! # let request = Request { has_tag: true, source_end: 101, source_epoch: 5, ..plain_request(0) };
//! # let batch = BatchBuilder::new(100).leader_epoch(5).record(NewRecord::new(0, 1_700_000_000_000).value(b"hello"));
//! # let records = bytes::Bytes::from(batch.build()?);
//! # let first_file = verbatim_artifact::exact_mirroring()?;
//! # let second_file = verbatim_artifact::hostile()?;
//!
//! let engine = Engine::new(Limits::default())?;
//! let slot = Slot::new("policy", Module::load(&engine, first_file)?);
//! let mut judge = slot.follower();
//! let (partition, verdict) = Memory::new(policy.clone()).produce(&mut judge, request, vec![], &records);
//! verdict?;
//!
//! // Compile and check the candidate without blocking judging threads.
//! let candidate = Module::load(&engine, second_file)?;
//! // Optionally let it judge live calls without effect.
//! let shadow = slot.begin_shadow(candidate.clone(), Bound::Requests(1), 16)?;
//! let (partition, verdict) = Memory::new(policy.clone()).produce(&mut judge, request, vec![], &records);
//! let report = shadow.wait();
//! assert_eq!((report.judged, report.different), (1, 0), "{:?}", report.differences);
//!
//! let generation = slot.switch(candidate, Cause::Swap);
//! let (partition, verdict) = Memory::new(policy).produce(&mut judge, request, vec![], &records);
//! verdict?;
//! assert_eq!((generation.number(), generation.counts().calls), (2, 1));
//! slot.roll_back("second thoughts")?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! - **Checks.** [`Module::load`] checks the contract only. Before a swap, a host checks the candidate's
//!   rules with the scenarios of `verbatim-harness` or its own. A slot does not know about topics either: the
//!   host must check in [`Inspection::description`] that the candidate supports the modes of its topics,
//!   exact or normal. Calls for other modes are denied.
//! - **Shadow runs** compare plans and refusals, but not refusal texts. If a candidate makes a callback that
//!   the live module did not make, there is no recorded answer, and its verdict counts as inconclusive. Calls
//!   that exceed the queue are dropped and counted. Queued calls keep the memory of their requests alive,
//!   because batches are slices of it.
//! - **Automatic rollback.** Within [`ROLLBACK_WINDOW`] after a swap, a slot returns to the previous
//!   generation if the new one fails on three requests that the previous one judges without failing
//!   ([`Witness`]). The requests must come from two partitions and share no batch. The previous generation
//!   judges each of them immediately, in place, and its result is discarded. A slot rolls back automatically
//!   only once. [`SlotSettings::observer`] notifies the host.
//! - **Counters.** [`Generation::counts`] returns the counters of a generation at any time.
//!
//! # Isolation
//!
//! A module can neither stop the host nor exhaust its memory. **Time:** a call may use 2 ms of its thread's
//! processor time, plus 4 ms for each 32 KiB passed to the module and 200 ns for each record in them. This
//! includes the start of an instance ([`Failure::Deadline`]), but not the time in which the host decompresses and
//! compresses records, nor a few stalls of the machine. Rules and unoptimized builds get more ([`Budgets`]). Compile untrusted modules in a process with limits: [`Compiler`]. **Memory:**
//! [`Limits`] restrict memory, tables and the data returned by one call. **Stack:** modules are compiled and run on a stack
//! of the engine, of which they may use 4 MiB, so the size of the calling thread's stack does not matter. **Logging:** a module may write
//! [`MAX_TRACE_LINES`] lines of [`MAX_TRACE_LEN`] bytes at once, and ten lines a second. If a module fails,
//! only its own store is discarded. The partition is returned unchanged, and the next call gets a new
//! instance. [`Poison`] counts the requests on which a module fails, so that invalid data cannot block a
//! client for ever.

mod call;
mod component;
mod defaults;
mod digest;
mod failure;
mod former;
#[doc(hidden)]
pub mod fuse;
mod guarded;
mod hidden;
mod judge;
mod judged;
mod labels;
mod log;
mod memory;
mod native;
mod partition;
mod plan;
mod poison;
mod records;
mod refusal_code;
#[doc(hidden)]
pub mod registry;
mod review;
mod rewrite;
mod settlement;
mod shrink;
mod stage;
mod stamp;
mod swap;
mod verify;
#[doc(hidden)]
pub mod watch;

pub use verbatim_contract as contract;

pub use call::{Call, Incoming, MAX_BATCHES};
pub use component::{
    Budgets, CONTRACT_VERSION, Compiler, Engine, EngineSettings, Inspection, Instance, Limits, LoadError,
    MAX_MODULE_LEN, Module, supports_contract_version,
};
pub use defaults::{exact_policy, normal_policy, plain_request};
pub use digest::Digest;
pub use failure::{Broken, Denied, Failure, Invariant, Misconfigured};
#[doc(hidden)]
pub use former::Source;
pub use judge::{Judge, NotJoined, may_join};
pub use judged::Judged;
pub use labels::{FAILURE_LABELS, REASON_LABELS, failure_place, reason_label, reason_place};
pub use log::{Log, LogSettings, LogState, Storage, StoredBatch};
pub use memory::{Aborted, Memory, Producers, Stored};
pub use native::Native;
pub use partition::{Partition, keys_of};
pub use plan::{Duplicate, Placed, Plan};
pub use poison::{
    FIRST_THROTTLE_MS, Key as PoisonKey, MAX_FAILURES, MAX_REMEMBERED, MAX_THROTTLE_MS, Poison,
};
#[doc(hidden)]
pub use records::inflate_within;
pub use records::{Compress, Inflate, Inflated, RecordReader, compress, inflate, plain_records};
pub use refusal_code::{Code, denied_code, failure_code, poisoned_code, refusal_code};
pub use review::{MAX_REFUSED_RECORDS, RefusedRecord};
pub use rewrite::MAX_REWRITTEN_LEN;
#[doc(hidden)]
pub use shrink::{ENLARGED_REMEDY, shrunk};
pub use stage::{MAX_KEY_LEN, MAX_PIECE_LEN, MAX_TRACE_LEN, MAX_TRACE_LINES};
pub use swap::{
    Before, Bound, CallRecording, Cause, Counts, Difference, Event, Generation, MAX_DIFFERENCES, MAX_HISTORY,
    MAX_PROBES, MAX_QUEUED_BYTES, MAX_TAPE_LEN, NoRollback, ROLLBACK_WINDOW, Recorded, Replay,
    RollbackReason, RolledBack, Shadow, ShadowEnd, ShadowError, ShadowReport, Slot, SlotJudge, SlotSettings,
    Stamp, TIME_BOUNDS_NS, Times, VerdictSummary, Witness,
};

// The names of earlier releases.
#[doc(hidden)]
pub use self::{
    CallRecording as Tape, RollbackReason as TakenBack, SlotJudge as Follower, VerdictSummary as Said,
    supports_contract_version as is_spoken,
};
