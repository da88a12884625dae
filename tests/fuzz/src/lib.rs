//! Fuzz targets for the project's own parsers. A target panics if a parser does, or if two ways of reading disagree.
//!
//! Targets correct the checksums of their input, so that the fuzzer reaches the code behind them.

#![expect(clippy::indexing_slicing, clippy::unwrap_used, reason = "tests")]

mod batches;
mod log;
mod metadata;
mod properties;
mod protocol;

/// A parser with inputs to start from.
#[derive(Debug)]
pub struct Target {
    /// The name for `make fuzz FUZZ=NAME`, and of the folder in `regressions`.
    pub name: &'static str,
    /// Runs the parser, and returns true if it accepts the input.
    pub run: fn(&[u8]) -> bool,
    /// Returns the first inputs.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All targets.
pub const TARGETS: [Target; 8] = [
    Target { name: "requests", run: protocol::request, seeds: protocol::requests },
    Target { name: "responses", run: protocol::response, seeds: protocol::responses },
    Target { name: "tag", run: protocol::tag, seeds: protocol::tags },
    Target { name: "batches", run: batches::run, seeds: batches::seeds },
    Target { name: "properties", run: properties::file, seeds: properties::files },
    Target { name: "jaas", run: properties::jaas, seeds: properties::logins },
    Target { name: "metadata", run: metadata::run, seeds: metadata::seeds },
    Target { name: "log", run: log::run, seeds: log::seeds },
];

/// Returns the batches of a partition that was captured from Apache Kafka.
fn captured(partition: &str) -> Vec<u8> {
    std::fs::read(format!("{}/../captures/{partition}/log", env!("CARGO_MANIFEST_DIR"))).unwrap()
}
