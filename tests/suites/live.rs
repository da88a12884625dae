//! `verbatim migrate --live` moves the running clients of two gateways between secured clusters.

mod cases;
mod commits;
mod faults;
mod kept;
mod ledger;
mod producers;
mod raw;
mod refusals;
mod round_trips;
