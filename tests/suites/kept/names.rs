//! The JSON keys and state names in each `names.txt`, which today's types must still have. Unlike the kept command lines,
//! this also covers the status page, and output that only a failure causes.

use anyhow::ensure;
use std::collections::BTreeSet;
use verbatim_tests::{tools, workspace};

/// The beginnings of kept lines whose type has another name today. Programs do not see the names of types.
const RENAMED: [(&str, &str); 6] = [
    ("Beside:", "CandidateStatus"),
    ("Why:", "Explanation"),
    ("json!: note", "Note"),
    ("Cohort:", "MovedSet"),
    ("Party:", "MovingSet"),
    ("Refusal: count", "RefusedClient"),
];

#[test]
fn the_json_keys_and_state_names_of_every_release_remain() -> anyhow::Result<()> {
    let Some(lister) = tools::python("interface.py")? else { return Ok(()) };
    let today = lister.succeed(&["names", &workspace().display().to_string()])?;
    super::check_lines("names.txt", |line| check(line, &today))
}

#[test]
fn a_type_may_gain_names_but_not_lose_them() {
    let today = "State: failed, paused\nState: fenced\nStep: create, stop";
    assert!(check("State: paused", today).is_ok());
    for kept in ["State: failed, stopped", "State: failed, fenced", "State: stop", "Phase: failed"] {
        assert!(check(kept, today).is_err(), "{kept}");
    }
}

fn check(kept: &str, today: &str) -> anyhow::Result<()> {
    let (owner, names) = parse(kept);
    let owner = RENAMED.iter().find(|(former, _)| kept.starts_with(former)).map_or(owner, |(_, new)| new);
    let found: Vec<_> = today.lines().map(parse).filter(|(name, _)| *name == owner).collect();
    ensure!(
        found.iter().any(|(_, all)| all.is_superset(&names)),
        "today there is {found:?}; if another type has these names now, add it to RENAMED"
    );
    Ok(())
}

fn parse(line: &str) -> (&str, BTreeSet<&str>) {
    let (owner, names) = line.split_once(": ").unwrap_or((line, ""));
    (owner, names.split(", ").collect())
}
