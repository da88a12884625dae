//! The library for writing modules in Rust. To judge the content of records, write a [rule](mod@rule). An admission module judges
//! whole requests. One macro call exports its policy as a component:
//!
//! ```
//! use verbatim_kit::{
//!     Batch, Callbacks, Description, EpochEntry, Policy, Position, ProducePath, Reason, Refusal, Request, admit, description,
//!     refuse,
//! };
//!
//! /// Kafka's checks, followed by one of our own: a batch holds one record.
//! struct OneRecord;
//!
//! impl ProducePath for OneRecord {
//!     fn produce(
//!         &self,
//!         policy: &Policy,
//!         position: &Position,
//!         request: &Request,
//!         entries: &[EpochEntry],
//!         batches: &[Batch],
//!         log: &mut dyn Callbacks,
//!     ) -> Result<(), Refusal> {
//!         // `admit` leaves out the batches that are stored already, whose retries must succeed.
//!         for (index, batch) in admit(policy, position, request, entries, batches, log)? {
//!             let count = batch.header.record_count;
//!             if count > 1 {
//!                 let refusal = refuse(Reason::Other(87), "a batch must hold one record", "recordCount", count);
//!                 return Err(refusal.of_batch(index).expecting(1));
//!             }
//!         }
//!         Ok(())
//!     }
//!
//!     fn describe(&self) -> Description {
//!         description!()
//!     }
//! }
//!
//! verbatim_kit::module!(OneRecord);
//!
//! // Test the policy natively, without WebAssembly:
//! use verbatim_kit::testing::Call;
//! use verbatim_kit::batch::{BatchBuilder, NewRecord};
//!
//! let one = BatchBuilder::new(0).record(NewRecord::new(0, 0).value(b"a"));
//! let two = one.clone().record(NewRecord::new(1, 0).value(b"b"));
//! assert!(Call::normal().batch(&one.build()?).judge(&OneRecord).verdict.is_ok());
//! let refusal = Call::normal().batch(&two.build()?).judge(&OneRecord).verdict.unwrap_err();
//! assert_eq!(refusal.text, "a batch must hold one record, recordCount=`2`");
//! # Ok::<(), verbatim_kit::batch::BuildError>(())
//! ```
//!
//! [`ProducePath`] is the only trait that a module must implement. [`Membership`] is for modules that also
//! decide which replicas may join the in-sync set, and [`Configuration`] for modules that refuse invalid keys
//! when they are set. A policy that reads records requests them piece by piece ([`scan`], [`for_each_record`]).
//! A host provides records only once; [`BufferedRecords`] lets later rules read them too.
//!
//! [`testing`] simulates a log, and [`harness`] runs the built module in a host's engine.
//! `docs/embed/kit.md` describes how to write, test and deploy a module.
#![no_std]

extern crate alloc;

mod admit;
mod buffered;
#[cfg(target_arch = "wasm32")]
#[doc(hidden)]
pub mod component;
mod config;
mod export;
#[cfg(unix)]
pub mod harness;
mod records;
mod refuse;
pub mod registry;
pub mod rule;
#[cfg(not(target_arch = "wasm32"))]
pub mod testing;

pub use admit::admit;
pub use buffered::BufferedRecords;
pub use verbatim_batch as batch;
pub use verbatim_contract::*;
pub use verbatim_policy::ExactMirroring;
pub use verbatim_policy::records::{Fault, RisingOffsets, refusal as malformed_records};

pub use config::{items, list, setting};
pub use records::{for_each_record, plain_records, reserve_within, scan};
pub use refuse::{numbered, refuse};

// The names of earlier releases.
#[doc(hidden)]
pub use self::BufferedRecords as Again;
