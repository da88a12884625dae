//! A module that recurses without end fails its call, however small the stack of the calling thread is.

use hostile_module::Behaviour;
use verbatim_contract::Replica;
use verbatim_engine::{
    CONTRACT_VERSION, Denied, Failure, Judge, LoadError, Memory, Misconfigured, Module, Native, NotJoined,
    Slot,
};
use verbatim_policy::ExactMirroring;

use crate::support::{batch, engine, exact, patient_engine, run, tagged, unhurried_hostile};

/// Runs a test in threads whose stacks are smaller than a module's share. The last is that of an ordinary thread.
fn on_small_threads(test: impl Fn() + Sync) {
    for kib in [64, 128, 512, 2048] {
        std::thread::scope(|scope| {
            std::thread::Builder::new().stack_size(kib << 10).spawn_scoped(scope, &test).unwrap();
        });
    }
}

#[track_caller]
fn assert_exhausted(failure: &Failure) {
    assert!(failure.to_string().contains("call stack exhausted"), "{failure}");
}

/// Returns a rule that recurses on each record, and if it gets any key. `start` may add a start function.
fn recursing_rule(start: &str) -> Vec<u8> {
    let text = format!(
        r#"(component
        (core module $m
            (memory (export "memory") 1)
            (data (i32.const 0) "\20\00\00\00\04\00\00\00\20\00\00\00\04\00\00\00")
            (data (i32.const 32) "deep")
            (func $deep (call $deep) (call $deep))
            {start}
            (func (export "realloc") (param i32 i32 i32 i32) (result i32) (i32.const 1024))
            (func (export "describe") (result i32) (i32.const 0))
            (func (export "configure") (param i32 i32) (result i32)
                (if (local.get 1) (then (call $deep))) (i32.const 64))
            (func (export "judge") (param i32 i32 i32 i32 i32 i32 i32 i32 i64) (result i32)
                (call $deep) (i32.const 64)))
        (core instance $i (instantiate $m))
        (alias core export $i "memory" (core memory $memory))
        (alias core export $i "realloc" (core func $realloc))
        (type $description (record (field "name" string) (field "version" string)))
        (type $header (record (field "key" string) (field "value" (option (list u8)))))
        (type $record (record
            (field "key" (option (list u8))) (field "value" (option (list u8))) (field "headers" (list $header))))
        (type $verdict (variant (case "accept") (case "refuse" string) (case "change" $record) (case "drop")))
        (func $describe (result $description) (canon lift (core func $i "describe") (memory $memory)))
        (func $configure (param "keys" (list (tuple string string))) (result (result (error string)))
            (canon lift (core func $i "configure") (memory $memory) (realloc $realloc)))
        (func $judge (param "record" $record) (param "timestamp" s64) (result $verdict)
            (canon lift (core func $i "judge") (memory $memory) (realloc $realloc)))
        (instance $path
            (export "description" (type $description)) (export "header" (type $header))
            (export "record" (type $record)) (export "verdict" (type $verdict))
            (export "describe" (func $describe)) (export "configure" (func $configure)) (export "judge" (func $judge)))
        (export "verbatim:produce/record-path@{CONTRACT_VERSION}" (instance $path)))"#
    );
    wat::parse_str(text).unwrap()
}

/// Expects that the module recurses on this key, both in a judge and by itself.
fn assert_key_exhausts(module: &Module, key: &str) {
    let keys = [(key.to_owned(), "1".to_owned())];
    let judge = module.instance::<Memory>().unwrap();
    for checked in [module.check_configuration(&keys), judge.check_configuration(&keys)] {
        let Err(Misconfigured::Failed(failure)) = checked else { panic!("{checked:?}") };
        assert_exhausted(&failure);
    }
}

#[test]
fn an_admission_module_that_recurses_fails_one_request() {
    let module = unhurried_hostile();
    on_small_threads(|| {
        let slot = Slot::new("admission", module.clone());
        let judges: [Box<dyn Judge<Memory>>; 2] =
            [Box::new(module.instance().unwrap()), Box::new(slot.follower())];
        for mut judge in judges {
            let mut write = |behaviour: Behaviour| {
                let mut memory = exact();
                memory.policy.partition = behaviour.partition();
                let request = tagged(&memory, (1, 0));
                memory.produce(judge.as_mut(), request, vec![], &run(&[batch(0, 0, 1)])).1
            };
            let Err(Denied::Failed(failure)) = write(Behaviour::Recurses) else { panic!("no failure") };
            assert_exhausted(&failure);
            write(Behaviour::AppendsAll).unwrap();
        }
    });
}

#[test]
fn an_admission_module_may_recurse_on_replicas_and_keys() {
    let module = unhurried_hostile();
    on_small_threads(|| {
        let replica = Replica { id: 6, in_sync: false, online: true };
        let joined = module.instance::<Memory>().unwrap().may_join(&replica, 0, &exact().position());
        let Err(NotJoined::Failed(failure)) = joined else { panic!("{joined:?}") };
        assert_exhausted(&failure);
        assert_key_exhausts(module, "hostile.recurse");
    });
}

#[test]
fn a_rule_that_recurses_fails_one_request() {
    let file = recursing_rule("");
    on_small_threads(|| {
        let rule = Module::load(&patient_engine(), &file).unwrap();
        let memory = exact();
        let call = memory.call(tagged(&memory, (1, 0)), vec![], &run(&[batch(0, 0, 1)]));
        let admitted = Native::new(ExactMirroring).judge(call, memory);
        let verdict = rule.instance().unwrap().review(admitted).verdict;
        let Err(Denied::Failed(failure)) = verdict else { panic!("{verdict:?}") };
        assert_exhausted(&failure);
        assert_key_exhausts(&rule, "deep.key");
    });
}

#[test]
fn a_module_that_recurses_at_its_start_is_not_loaded() {
    let file = recursing_rule("(start $deep)");
    on_small_threads(|| {
        let loaded = Module::load(&patient_engine(), &file);
        let Err(LoadError::Failed(failure)) = loaded else { panic!("{loaded:?}") };
        assert_exhausted(&failure);
    });
}

#[test]
fn a_real_module_is_compiled_on_a_small_thread() {
    let load = || Module::load(&engine(), verbatim_artifact::exact_mirroring().unwrap());
    std::thread::Builder::new().stack_size(64 << 10).spawn(load).unwrap().join().unwrap().unwrap();
}
