//! Finds the problems of a module's file that can be detected without compiling it.

use serde::Serialize;
use verbatim_engine::{CONTRACT_VERSION, Limits, MAX_MODULE_LEN};
use wasmparser::{Parser, Payload, Validator, WasmFeatures};

mod contract;
mod limits;

/// The package of the contract.
const PACKAGE: &str = "verbatim:produce/";
/// The interface of schema registries, which is a package of its own. The engine compares its types.
const SCHEMAS: &str = "verbatim:registry/schemas@1.";
/// The first bytes of a core module and of a component.
const CORE: &[u8] = b"\0asm\x01\0\0\0";
const COMPONENT: &[u8] = b"\0asm\x0d\0\x01\0";
/// The prefix of the custom sections in which a core module contains the types of its contract.
const TYPES: &str = "component-type";

const REBUILD: &str = "copy or build the file again";

/// A problem that prevents a host from using a module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// The problem and the expectation.
    pub problem: String,
    /// The action that resolves it.
    pub remedy: String,
}

impl Problem {
    fn new(problem: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { problem: problem.into(), remedy: remedy.into() }
    }
}

impl std::fmt::Display for Problem {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{}; remedy: {}", self.problem, self.remedy)
    }
}

/// Returns all problems of a module's file that can be detected without compiling it. A module without problems may
/// still fail to start.
#[must_use]
pub fn problems(file: &[u8]) -> Vec<Problem> {
    problems_within(file, Limits::default())
}

/// Works like [`problems`] for a host with these limits.
#[must_use]
pub fn problems_within(file: &[u8], limits: Limits) -> Vec<Problem> {
    if file.len() > MAX_MODULE_LEN {
        let problem = format!("the file has {} bytes, expected at most {MAX_MODULE_LEN}", file.len());
        return vec![Problem::new(problem, "build it with optimization and without debug information")];
    }
    if file.starts_with(CORE) {
        return of_core_module(file);
    }
    if !file.starts_with(COMPONENT) {
        return vec![of_another_file(file)];
    }
    if let Err(error) = Validator::new_with_features(WasmFeatures::all()).validate_all(file) {
        let problem = format!("the component is damaged: {} at byte {}", error.message(), error.offset());
        return vec![Problem::new(problem, REBUILD)];
    }
    let mut found = contract::problems(file);
    found.extend(limits::problems(file, limits));
    found
}

fn of_another_file(file: &[u8]) -> Problem {
    let (found, remedy) = match file.trim_ascii_start() {
        [] => ("an empty file", REBUILD),
        [b'(' | b';', ..] => {
            ("WebAssembly in text format", "convert it, for example with `wasm-tools parse`")
        }
        [0, b'a', b's', b'm', ..] => ("WebAssembly of an unknown version", "build it with current tools"),
        _ => ("another kind of file", "specify the file written by `verbatim module build` or `wrap`"),
    };
    Problem::new(format!("expected a WebAssembly component, found {found}"), remedy)
}

/// Checks a core module, which can be wrapped as a component unless it lacks the contract's types or has foreign
/// imports.
fn of_core_module(file: &[u8]) -> Vec<Problem> {
    let found = "expected a WebAssembly component, found a core module";
    let mut problems = vec![Problem::new(found, "wrap it: `verbatim module wrap FILE -o MODULE`")];
    let mut has_types = false;
    let mut foreign = Vec::new();
    for payload in Parser::new(0).parse_all(file) {
        match payload {
            Ok(Payload::CustomSection(section)) => has_types |= section.name().starts_with(TYPES),
            Ok(Payload::ImportSection(imports)) => {
                let imports = imports.into_imports().filter_map(Result::ok);
                foreign.extend(imports.map(|import| import.module.to_owned()));
            }
            Ok(_) => {}
            Err(error) => {
                let problem =
                    format!("the module is damaged: {} at byte {}", error.message(), error.offset());
                problems.push(Problem::new(problem, REBUILD));
                break;
            }
        }
    }
    if foreign.iter().any(|module| module.starts_with("redpanda_")) {
        return vec![Problem::new(
            "it is a data transform for Redpanda, whose interface Verbatim does not support",
            "move its function into a rule, which can accept, refuse, change or drop each record: `verbatim module new NAME --language go`, or rust or javascript",
        )];
    }
    // Wrapping answers the imports of WASI.
    foreign.retain(|module| !module.starts_with(PACKAGE) && module != "wasi_snapshot_preview1");
    problems.extend(foreign_imports(foreign));
    if !has_types {
        let problem =
            format!("it does not contain the types of the contract verbatim:produce@{CONTRACT_VERSION}");
        let remedy = "build it with `verbatim module build`, or with bindings that wit-bindgen generated from the contract";
        problems.push(Problem::new(problem, remedy));
    }
    problems
}

/// Returns one problem for all imports from outside the contract, because they have the same cause.
fn foreign_imports(mut names: Vec<String>) -> Option<Problem> {
    names.retain(|name| !name.starts_with(SCHEMAS));
    names.sort();
    names.dedup();
    let remedy = "build it from a template of `verbatim module new`, which answers the imports of WASI itself: modules have no access to files, network or clock";
    let problem = || format!("it has imports that this host does not provide: {}", names.join(", "));
    (!names.is_empty()).then(|| Problem::new(problem(), remedy))
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    /// Returns the problems of a component in text format.
    fn found(text: &str) -> Vec<String> {
        problems(&wat::parse_str(text).unwrap()).iter().map(ToString::to_string).collect()
    }

    fn assert_parts(found: &[String], parts: &[&str]) {
        assert_eq!(found.len(), parts.len(), "{found:#?}");
        for (found, part) in found.iter().zip(parts) {
            assert!(found.contains(part) && found.contains("; remedy: "), "no {part:?} in {found}");
        }
    }

    #[test]
    fn files_that_are_not_components_are_identified() {
        for (file, part) in [
            (&b""[..], "an empty file"),
            (b"no module", "another kind of file"),
            (b" (component)", "WebAssembly in text format"),
            (b"\0asm\x07\0\0\0", "an unknown version"),
            (b"\0asm\x0d\0\x01\0\x07", "is damaged"),
        ] {
            assert_parts(&problems(file).iter().map(ToString::to_string).collect::<Vec<_>>(), &[part]);
        }
        let core = r#"(module (import "env" "write" (func)))"#;
        let parts = ["found a core module", "does not provide: env", "does not contain the types"];
        assert_parts(&found(core), &parts);
    }

    #[test]
    fn all_problems_are_listed_at_once() {
        let parts = [
            "imports function grow of verbatim:produce/log@1.0.0",
            "function compare of verbatim:produce/log@1.0.0 differs from the contract",
            "does not provide: wasi:io/poll@0.2.0",
            "does not export function produce of verbatim:produce/produce-path@1.1.0",
            "function describe of verbatim:produce/produce-path@1.1.0 differs from the contract",
            "initial memory is 128 MiB, expected at most 64 MiB",
            "initial size of a table is 200000 elements, expected at most 100000",
        ];
        let all = r#"(component
            (import "verbatim:produce/log@1.0.0" (instance (export "grow" (func)) (export "compare" (func))))
            (import "wasi:io/poll@0.2.0" (instance))
            (core module $m (memory 2048) (table 200000 funcref) (func (export "f")))
            (core instance $i (instantiate $m))
            (func $f (canon lift (core func $i "f")))
            (instance $p (export "describe" (func $f)))
            (export "verbatim:produce/produce-path@1.0.0" (instance $p)))"#;
        assert_parts(&found(all), &parts);
        let other = r#"(component
            (import "verbatim:produce/log@2.0.0" (instance))
            (import "verbatim:produce/clock@1.3.0" (instance)))"#;
        let parts = [
            "is built for verbatim:produce@2.0.0, expected 1.1.0",
            "imports verbatim:produce/clock@1.3.0, which",
            "does not export verbatim:produce/produce-path@1.1.0",
        ];
        assert_parts(&found(other), &parts);
    }

    #[test]
    fn valid_modules_have_no_problems() {
        for file in [verbatim_artifact::exact_mirroring(), verbatim_artifact::redact()].into_iter().flatten()
        {
            assert_eq!(problems(file), []);
        }
        assert_eq!(problems(include_bytes!("../../../../tests/modules/c/checksum.wasm")), []);
    }
}
