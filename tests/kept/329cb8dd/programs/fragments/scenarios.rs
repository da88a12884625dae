use verbatim_harness::{Subject, load, run};

let module = Subject::component(&std::fs::read("my-module.wasm")?)?;
let report = run(&load("scenarios".as_ref())?, module.judge()?.as_mut());
assert!(report.is_success(), "{report}");
