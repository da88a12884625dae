//! Tests that need the private items of several modules.

mod lockstep;
