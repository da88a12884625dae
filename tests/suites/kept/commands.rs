//! The command lines of a release. They must end with the same exit codes, and print JSON with at least the same fields.

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::{run, wait_for};

/// The fields whose values programs compare. Of all others, a shape contains only the type.
const COMPARED: [&str; 9] =
    ["action", "event", "kind", "outcome", "result", "state", "step", "topic", "verdict"];

/// The result of a command line.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Ran {
    line: String,
    exit: Option<i32>,
    /// The different shapes of its lines of output.
    shapes: Vec<Value>,
}

/// Runs the lines of a release's `commands.txt` with a program. `source` has the kept data.
pub(super) fn run(
    release: &Path,
    program: &Path,
    (home, source): (&Home, &Host),
) -> anyhow::Result<Vec<Ran>> {
    let empty = Home::new()?.program(program).arguments(&["--output", "json"]);
    let target = empty.start()?;
    let started = wait_for("line of the started host", Duration::from_secs(60), || {
        Ok(target.log().lines().find_map(|line| serde_json::from_str::<Value>(line).ok()))
    })?;
    let mut all = vec![Ran { line: "serve".to_owned(), exit: Some(0), shapes: vec![shape(&started)] }];
    let places = [
        ("SOURCE", source.bootstrap()),
        ("TARGET", target.bootstrap()),
        ("DATA", home.data().display().to_string()),
    ];
    let filled = |word: &str| places.iter().fold(word.to_owned(), |word, (name, is)| word.replace(name, is));
    for line in fs::read_to_string(release.join("commands.txt"))?.lines() {
        let mut command = Command::new(program);
        command.args(line.split(' ').map(filled)).args(["--output", "json"]);
        let output = run::run(&mut command, b"one\ntwo\n")?;
        let lines: Result<Vec<Value>, _> = output.stdout.lines().map(serde_json::from_str).collect();
        let mut lines = lines.with_context(|| output.to_string())?;
        // Timing decides which phases a migration prints, and what it knows by then.
        lines.retain(|line| line.get("phase").is_none());
        let shapes = shapes(&lines);
        all.push(Ran { line: line.to_owned(), exit: output.status.code(), shapes });
    }
    target.stop()?;
    Ok(all)
}

/// Checks that a program that expects the kept results also accepts today's, and that each object tells its kind.
pub(super) fn compare(kept: &[Ran], today: &[Ran]) -> anyhow::Result<()> {
    ensure!(
        kept.len() == today.len() && kept.len() > 10,
        "{} results instead of {}",
        today.len(),
        kept.len()
    );
    for (kept, today) in kept.iter().zip(today) {
        let line = &kept.line;
        let printed = json!(today.shapes);
        ensure!((line, kept.exit) == (&today.line, today.exit), "{kept:?} is now {today:?}");
        for shape in &kept.shapes {
            ensure!(today.shapes.iter().any(|one| covers(one, shape)), "{line}: no {shape} in {printed}");
        }
        let items = today
            .shapes
            .iter()
            .flat_map(|one| one.as_array().map_or(std::slice::from_ref(one), Vec::as_slice));
        let has_kinds = items.filter_map(Value::as_object).all(|object| object.contains_key("kind"));
        ensure!(has_kinds, "{line}: an object has no kind: {printed}");
    }
    Ok(())
}

fn shapes(values: &[Value]) -> Vec<Value> {
    let mut shapes: Vec<Value> = values.iter().map(shape).collect();
    shapes.sort_by_cached_key(Value::to_string);
    shapes.dedup();
    shapes
}

fn shape(value: &Value) -> Value {
    match value {
        Value::Null | Value::Bool(_) => value.clone(),
        Value::Number(_) => json!("number"),
        Value::String(_) => json!("string"),
        Value::Array(items) => shapes(items).into(),
        Value::Object(fields) => {
            let field = |(name, value): (&String, &Value)| {
                let is_compared = value.is_string() && COMPARED.contains(&name.as_str());
                (name.clone(), if is_compared { value.clone() } else { shape(value) })
            };
            fields.iter().map(field).collect()
        }
    }
}

/// Returns true if a shape has everything that the kept one has.
fn covers(shape: &Value, kept: &Value) -> bool {
    match (shape, kept) {
        (Value::Object(fields), Value::Object(kept)) => {
            kept.iter().all(|(name, kept)| fields.get(name).is_some_and(|field| covers(field, kept)))
        }
        (Value::Array(items), Value::Array(kept)) => {
            kept.iter().all(|kept| items.iter().any(|item| covers(item, kept)))
        }
        _ => shape == kept,
    }
}

#[test]
fn a_shape_may_gain_fields_but_neither_lose_nor_change_them() {
    let kept = shape(&json!({ "state": "diverged", "ends": [{ "end": 1 }] }));
    let covered = |today| covers(&shape(&today), &kept);
    assert!(covered(json!({ "state": "diverged", "ends": [{ "end": 7, "start": 0 }], "kind": "state" })));
    assert!(!covered(json!({ "state": "failed", "ends": [{ "end": 1 }] })));
    assert!(!covered(json!({ "state": "diverged", "ends": [{ "end": "1" }] })));
    assert!(!covered(json!({ "state": "diverged", "ends": [] })));
    assert!(!covered(json!({ "ends": [{ "end": 1 }] })));
}
