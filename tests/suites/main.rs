//! The whole-system tests: a real host with real clients, crashes and misbehaving peers.
//!
//! `make test` runs them, `make soak` runs the long ones at full length. A test without its tool is skipped, which is
//! announced.

mod access;
mod bombs;
mod busy;
mod clients;
mod clients_foreign;
mod clients_tools;
mod cluster;
mod crash;
mod exact_property;
mod exact_topic;
mod exact_writers;
mod exposure;
mod fetch_sessions;
mod groups;
mod history;
mod hostile;
mod kept;
mod limits;
mod metrics;
mod mirror_basic;
mod mirror_clients;
mod mirror_command;
mod mirror_contact;
mod mirror_exact;
mod mirror_faults;
mod misbehaving;
mod module_new;
mod module_swap;
mod module_test;
mod no_compiler;
mod normal_topic;
mod packages;
mod promote;
mod reader;
mod readme;
mod redact;
mod runbooks;
mod secured;
mod secured_host;
mod serve;
mod status_page;
mod tidy;
mod verify;
