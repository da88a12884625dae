//! A module's machine code with a checksum, as stored in the cache folder and passed between processes.
//!
//! This file contains all unsafe code of the crate. wasmtime executes machine code without checking it, so a
//! single flipped bit could have any effect. The checksum protects against damage, but not against an
//! attacker with write access to the folder.

#![expect(
    unsafe_code,
    reason = "wasmtime cannot verify machine code; its checksum is verified here before it is loaded"
)]

use sha2::{Digest as _, Sha256};
use wasmtime::component::Component;

use crate::Digest;

const CHECKSUM_LEN: usize = 32;

/// The checksum, followed by the compiled module.
pub(super) struct MachineCode(Vec<u8>);

impl MachineCode {
    /// Compiles a module. The compilation cannot be interrupted, and its time and memory depend on the
    /// module.
    pub(super) fn compile(engine: &wasmtime::Engine, module: &[u8]) -> wasmtime::Result<Self> {
        let code = engine.precompile_component(module)?;
        Ok(Self([&checksum(Digest::of(module), &code)[..], &code].concat()))
    }

    /// Reads the result of [`Self::as_bytes`] for the module with this digest. Returns `None` if it is
    /// damaged or belongs to another module.
    pub(super) fn read(bytes: Vec<u8>, module: Digest) -> Option<Self> {
        let (expected, code) = bytes.split_at_checked(CHECKSUM_LEN)?;
        let is_whole = *expected == checksum(module, code);
        is_whole.then_some(Self(bytes))
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Loads the machine code into an engine.
    ///
    /// # Errors
    /// Fails if the code was compiled by another version of wasmtime or with other settings.
    pub(super) fn load(&self, engine: &wasmtime::Engine) -> wasmtime::Result<Component> {
        let (_, code) = self.0.split_at_checked(CHECKSUM_LEN).unwrap_or_default();
        // SAFETY: the bytes must come from `precompile_component`. A value of this type is created in two
        // ways only: by `compile`, which has just produced the bytes, and by `read`, which has verified their
        // checksum. `read` receives only files that this software wrote to a folder to which no other user
        // can write, and answers of its own compiler process.
        unsafe { Component::deserialize(engine, code) }
    }
}

/// Returns the SHA-256 of the module's digest and the code. Including the digest prevents mixing up the code
/// of two modules.
fn checksum(module: Digest, code: &[u8]) -> [u8; CHECKSUM_LEN] {
    Sha256::new().chain_update(module.as_bytes()).chain_update(code).finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_damage_is_noticed() {
        let module = Digest::of(b"module");
        let other = Digest::of(b"other");
        let code = [7; 100];
        let whole = [&checksum(module, &code)[..], &code].concat();
        assert!(MachineCode::read(whole.clone(), module).is_some());
        assert!(MachineCode::read(whole.clone(), other).is_none(), "another module's");
        for bit in 0..whole.len() * 8 {
            let mut damaged = whole.clone();
            if let Some(byte) = damaged.get_mut(bit / 8) {
                *byte ^= 1 << (bit % 8);
            }
            assert!(MachineCode::read(damaged, module).is_none(), "bit {bit}");
        }
        for len in 0..whole.len() {
            let cut = whole.iter().copied().take(len).collect();
            assert!(MachineCode::read(cut, module).is_none(), "truncated to {len} bytes");
        }
    }
}
