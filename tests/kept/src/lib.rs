//! Compiles and runs the programs of earlier releases with today's libraries.

#[cfg(doctest)]
#[path = "../programs.rs"]
mod programs;

// Only the documentation tests use it.
use verbatim_engine as _;
