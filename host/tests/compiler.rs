//! Modules are compiled by a separate process, which is stopped when it exceeds the limits for one module.
#![expect(clippy::unwrap_used, reason = "tests")]

use std::fmt::Write as _;

use verbatim::engine::{Compiler, Digest, Engine, EngineSettings, Limits, LoadError, Module};

fn load(module: &[u8], change: impl FnOnce(&mut Compiler)) -> Result<Module, LoadError> {
    let program = env!("CARGO_BIN_EXE_verbatim").into();
    let mut compiler = Compiler { program, ..Compiler::this_program(&["module", "compile"]) };
    change(&mut compiler);
    let engine = Engine::with(EngineSettings { compiler: Some(compiler), ..EngineSettings::default() })?;
    Module::load(&engine, module)
}

/// Creates a component that takes some seconds to compile.
fn costly() -> Vec<u8> {
    let mut functions = String::new();
    for number in 0..400 {
        let step =
            format!("local.get 0 i64.const {number} i64.xor i64.popcnt local.get 0 i64.mul local.set 0 ");
        write!(functions, "(func (param i64) (result i64) {} local.get 0)", step.repeat(1_000)).unwrap();
    }
    wat::parse_str(format!("(component (core module {functions}))")).unwrap()
}

#[test]
fn a_module_that_takes_too_much_to_compile_is_refused() {
    let good = verbatim_artifact::exact_mirroring().unwrap();
    assert_eq!(load(good, |_| ()).unwrap().digest(), Digest::of(good));
    let slow = load(&costly(), |compiler| compiler.seconds = 1).unwrap_err();
    assert!(matches!(slow, LoadError::TooCostly { seconds: 1, .. }), "{slow}");
    let large = load(good, |compiler| compiler.memory_bytes = 1 << 20).unwrap_err();
    assert!(matches!(large, LoadError::TooCostly { .. }), "{large}");
    assert!(large.to_string().contains("within 30 s of processor time and 1 MiB of memory"), "{large}");
}

#[test]
fn errors_are_the_same_as_without_the_separate_process() {
    let good = verbatim_artifact::exact_mirroring().unwrap();
    let (cut, _) = good.split_at(good.len() / 2);
    let here = Module::load(&Engine::new(Limits::default()).unwrap(), cut).unwrap_err();
    assert!(matches!(here, LoadError::Invalid { .. }), "{here}");
    assert_eq!(load(cut, |_| ()).unwrap_err(), here);
    for (program, expected) in [("/bin/echo", "not whole"), ("/nowhere", "cannot be run")] {
        let error = load(good, |compiler| compiler.program = program.into()).unwrap_err().to_string();
        assert!(error.contains(expected) && error.contains(program), "{error}");
    }
}

#[test]
fn a_module_is_not_compiled_again_while_it_is_in_use() {
    let folder = tempfile::tempdir().unwrap();
    let program = folder.path().join("compiler");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_verbatim"), &program).unwrap();
    let compiler = Some(Compiler { program, ..Compiler::this_program(&["module", "compile"]) });
    let engine = Engine::with(EngineSettings { compiler, ..EngineSettings::default() }).unwrap();
    let bytes = verbatim_artifact::exact_mirroring().unwrap();
    let first = Module::load(&engine, bytes).unwrap();
    // From here on, each compilation fails.
    folder.close().unwrap();
    let is_compiled = |bytes| matches!(Module::load(&engine, bytes), Err(LoadError::Engine { .. }));
    assert_eq!(Module::load(&engine, bytes).unwrap().inspect(), first.inspect());
    assert!(is_compiled(verbatim_artifact::redact().unwrap()), "another module");
    drop(first);
    assert!(is_compiled(bytes), "the code is freed with its last module");
}
