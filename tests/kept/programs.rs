//! The programs of earlier releases, as documentation tests. Rustdoc links all of them into one executable, and neither
//! rustfmt nor clippy reads them.

/// Includes a program with a function `main`. With `no_run`, it is only compiled.
macro_rules! program {
    ($name:ident, $folder:literal, $file:literal $(, $no_run:ident)?) => {
        #[doc = concat!("```" $(, stringify!($no_run))?)]
        #[doc = concat!("#[path = r#\"", env!("CARGO_MANIFEST_DIR"), "/", $folder, "\"#]")]
        #[doc = "mod program {"]
        #[doc = include_str!(concat!($folder, "/", $file))]
        #[doc = "pub fn call_main() { main().unwrap() } }"]
        #[doc = "program::call_main();"]
        #[doc = "```"]
        mod $name {}
    };
}

/// Compiles a fragment from the manual between two lines that complete it.
macro_rules! fragment {
    ($name:ident, $folder:literal, $before:literal, $after:literal) => {
        #[doc = "```no_run"]
        #[doc = $before]
        #[doc = include_str!(concat!($folder, "/fragments/", stringify!($name), ".rs"))]
        #[doc = $after]
        #[doc = "```"]
        mod $name {}
    };
}

/// Includes the examples and fragments from the documentation of a release.
macro_rules! documentation {
    ($folder:literal) => {
        #[doc = include_str!(concat!($folder, "/documentation.md"))]
        mod documentation {}

        fragment!(assert_passes, $folder, "", "Ok::<(), Box<dyn std::error::Error>>(())");
        fragment!(scenarios, $folder, "", "Ok::<(), Box<dyn std::error::Error>>(())");
        fragment!(configuration, $folder, "use verbatim_kit::Configuration; struct MyRules;", "");
        fragment!(
            one_record,
            $folder,
            "use verbatim_kit::*; fn produce(policy: &Policy, position: &Position, request: &Request,
                entries: &[EpochEntry], batches: &[Batch], log: &mut dyn Callbacks) -> Result<(), Refusal> {",
            "}"
        );
    };
}

mod f03f8f7 {
    documentation!("f03f8f7/programs");
    program!(demo, "f03f8f7/programs/host/examples/demo", "main.rs");
    program!(in_memory, "f03f8f7/programs/host/engine/examples", "in_memory.rs");
    program!(read, "f03f8f7/programs/host/mirror/examples", "read.rs", no_run);
}

mod b022b56 {
    documentation!("b022b56/programs");
    program!(in_memory, "b022b56/programs/host/engine/examples", "in_memory.rs");
    program!(join, "b022b56/programs/host/metadata/examples", "join.rs", no_run);
    program!(read, "b022b56/programs/host/client/examples", "read.rs", no_run);
}

mod release_329cb8dd {
    documentation!("329cb8dd/programs");
    fragment!(
        rule,
        "329cb8dd/programs",
        "use serde_json::Value; use verbatim_kit::rule::{Record, Verdict};",
        ""
    );
    program!(in_memory, "329cb8dd/programs/host/engine/examples", "in_memory.rs");
    program!(join, "329cb8dd/programs/host/metadata/examples", "join.rs", no_run);
    program!(read, "329cb8dd/programs/host/client/examples", "read.rs", no_run);
}

#[doc = include_str!("b0127c61/programs/documentation.md")]
mod b0127c61 {}

#[doc = include_str!("4e9217dd/programs/documentation.md")]
mod release_4e9217dd {}

mod release_0_6_0 {
    program!(in_memory, "0.6.0/programs/host/engine/examples", "in_memory.rs");
}

#[doc = include_str!("0.7.0/programs/documentation.md")]
mod release_0_7_0 {
    program!(in_memory, "0.7.0/programs/host/engine/examples", "in_memory.rs");
}
