//! `verbatim migrate --live` moves the running clients of two gateways between secured clusters.

mod cases;
mod commits;
mod faults;
mod flink;
mod kept;
mod ledger;
mod libraries;
mod producers;
mod raw;
mod refusals;
mod round_trips;
mod size;
