//! Replaces the crate getrandom, because a rule has no source of randomness. It only seeds hash tables:
//! never use it for secrets.

use std::convert::Infallible;

/// Fills the buffer with the same bytes on every call.
pub fn fill(buffer: &mut [u8]) -> Result<(), Infallible> {
    let mut state = 1_u32;
    buffer.fill_with(|| {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        state.to_be_bytes()[0]
    });
    Ok(())
}
