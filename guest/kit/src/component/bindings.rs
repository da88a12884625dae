//! Bindings generated from `wit/`. They contain the only unsafe code of a module.
//!
//! `tests/bindings.rs` generates the files and checks that they are current. All worlds share one set of types. The world
//! `module` is generated as a whole. The additional exports of the other worlds, `membership`, `configuration` and `packed-path`, are
//! generated separately and merged when the component is built.
#![expect(missing_docs, reason = "these items are documented in `wit/`")]
#![allow(unsafe_code, unused_qualifications, unreachable_pub, reason = "the generator's style")]

include!("generated/module.rs");

/// Bindings for the export `membership` alone.
pub mod with_membership {
    include!("generated/membership.rs");
}

/// Bindings for the export `configuration` alone.
pub mod with_configuration {
    include!("generated/configuration.rs");
}

/// Bindings for the export `packed-path` alone.
pub mod with_packed {
    include!("generated/packed.rs");
}

/// Bindings for the world `rule`.
pub mod as_rule {
    include!("generated/rule.rs");
}

/// Bindings for the import `schemas` alone.
pub mod with_registry {
    include!("generated/registry.rs");
}
