//! Checks that the modules of a crate depend on each other in one direction.

use anyhow::{Context, ensure};
use regex::Regex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The source folders to which this rule applies, each with the path of its modules.
const LAYERED: &[(&str, &str)] = &[("host/broker/src", "crate"), ("host/mirror/src/mirror", "crate::mirror")];

/// The modules at the top level of a crate, each with those that it uses.
type Uses = BTreeMap<String, BTreeSet<String>>;

#[test]
fn modules_do_not_depend_on_each_other_in_cycles() -> anyhow::Result<()> {
    for (folder, path) in LAYERED {
        let uses = uses(&verbatim_tests::workspace().join(folder), path)?;
        ensure!(uses.len() > 10, "{folder}: only {} modules were found", uses.len());
        ensure!(cycle(&uses).is_none(), "{folder}: these modules form a cycle: {:?}", cycle(&uses));
    }
    let uses = |pairs: &[(&str, &str)]| -> Uses {
        pairs.iter().map(|(user, used)| ((*user).to_owned(), [(*used).to_owned()].into())).collect()
    };
    assert_eq!(cycle(&uses(&[("a", "b"), ("b", "c")])), None);
    assert_eq!(cycle(&uses(&[("a", "b"), ("b", "c"), ("c", "b")])), Some(vec!["b".into(), "c".into()]));
    Ok(())
}

fn uses(source: &Path, path: &str) -> anyhow::Result<Uses> {
    let (nested, top) =
        (Regex::new(&format!(r"\b{path}::(\w+)"))?, Regex::new(&format!(r"\b(?:{path}|^use super)::(\w+)"))?);
    let mut uses = Uses::new();
    super::for_each_file(&["rs"], |path, text| {
        let Ok(file) = path.strip_prefix(source) else { return Ok(()) };
        let module = file.iter().next().context("a file has a name")?.to_string_lossy();
        let module = module.trim_end_matches(".rs");
        let path_in_crate = if file.iter().count() == 1 { &top } else { &nested };
        let code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
        let used = code.flat_map(|line| path_in_crate.captures_iter(line)).filter_map(|found| found.get(1));
        let others = used.map(|used| used.as_str().to_owned()).filter(|used| used != module);
        uses.entry(module.to_owned()).or_default().extend(others);
        Ok(())
    })?;
    Ok(uses)
}

/// Returns the modules that remain after repeatedly removing those that use no other module or are not used.
fn cycle(uses: &Uses) -> Option<Vec<String>> {
    let mut left = uses.clone();
    loop {
        let used: BTreeSet<String> = left.values().flatten().cloned().collect();
        let mut next = left.clone();
        next.retain(|module, uses| used.contains(module) && uses.iter().any(|used| left.contains_key(used)));
        if next.len() == left.len() {
            return (!left.is_empty()).then(|| left.into_keys().collect());
        }
        left = next;
    }
}
