use verbatim_harness::{Shipped, Subject, assert_passes};

let module = Subject::component(&std::fs::read("one-record.wasm")?)?;
assert_passes(&module, &[Shipped::Contract]);
