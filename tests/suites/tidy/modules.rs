//! Checks that the files and folders beside each other depend on each other in one direction, in all crates.
//!
//! A name counts for the file that defines it, even if it is imported through another one. A parent and its children are one part.

use anyhow::ensure;
use regex::Regex;
use std::collections::{BTreeMap, BTreeSet};

/// The cycles that remain, because their files are the parts of one state machine or one set of rules.
const PARTS_OF_ONE: &[&str] = &[
    "guest/kit/src: component rule",
    "guest/policy/src: rewind stored tag",
    "host/broker/src/groups: generation group member rebalance",
    "host/broker/src/partition: health reader",
    "host/engine/src/swap: shadow slot slot_judge",
    "host/net/src/server: connection reading writing",
];

/// The path of a module, which begins with the source folder of its crate.
type Module = Vec<String>;
/// The paths that each module mentions.
type Mentions = BTreeMap<Module, Vec<Vec<String>>>;
/// The modules of one folder, each with those that it uses.
type Uses = BTreeMap<String, BTreeSet<String>>;

#[test]
fn modules_do_not_depend_on_each_other_in_cycles() -> anyhow::Result<()> {
    let mentions = mentions()?;
    let mut folders = BTreeMap::<String, Uses>::new();
    ensure!(mentions.len() > 500, "only {} modules were found", mentions.len());
    for (module, paths) in &mentions {
        for used in paths.iter().filter_map(|path| defining(&mentions, module, path)) {
            let shared = module.iter().zip(&used).take_while(|(one, other)| one == other).count();
            if let Some((user, used)) = module.get(shared).zip(used.get(shared)) {
                let folder = folders.entry(module.split_at(shared).0.join("/")).or_default();
                folder.entry(user.clone()).or_default().insert(used.clone());
            }
        }
    }
    let found =
        folders.iter().filter_map(|(folder, uses)| Some(format!("{folder}: {}", cycle(uses)?.join(" "))));
    assert_eq!(found.collect::<Vec<_>>(), PARTS_OF_ONE);
    Ok(())
}

/// Reads the source files of all crates, without their tests.
fn mentions() -> anyhow::Result<Mentions> {
    let paths = Regex::new(r"(?m)^\s*(?:pub\S* )?use ([^;]+);|[^\w$]((?:crate|super)(?:::\w+)+)")?;
    let comments = Regex::new(r"(?m)^\s*//.*")?;
    let tests = Regex::new(r"(?m)^(pub\S* )?mod tests \{")?;
    let mut all = Mentions::new();
    super::for_each_file(&["rs"], |path, text| {
        let path = path.strip_prefix(verbatim_tests::workspace())?.with_extension("").display().to_string();
        let is_product = !path.contains("tests") && !path.contains("templates") && !path.ends_with("/main");
        let Some((package, file)) = path.split_once("/src/").filter(|_| is_product) else { return Ok(()) };
        let below = file.split('/').filter(|name| *name != "lib").map(str::to_owned);
        let code = comments.replace_all(tests.split(text).next().unwrap_or_default(), "");
        let trees = paths.captures_iter(&code).filter_map(|found| found.get(1).or(found.get(2)));
        let module = std::iter::once(format!("{package}/src")).chain(below).collect();
        all.insert(module, trees.flat_map(|tree| expand(tree.as_str())).collect());
        Ok(())
    })?;
    Ok(all)
}

/// Returns the paths of an import such as `a::{b, c::{d as e}}`.
fn expand(tree: &str) -> Vec<Vec<String>> {
    let mut paths = Vec::new();
    let mut path = Vec::new();
    let mut depths = vec![0];
    for part in tree.split_inclusive(['{', ',', '}']) {
        let names = part.trim_end_matches(['{', ',', '}']).split(" as ").next().unwrap_or_default();
        path.extend(
            names.split("::").map(str::trim).filter(|name| !["", "self"].contains(name)).map(str::to_owned),
        );
        if part.ends_with('{') {
            depths.push(path.len());
            continue;
        }
        paths.extend((!names.trim().is_empty()).then(|| path.clone()));
        depths.truncate(depths.len() - usize::from(part.ends_with('}')));
        path.truncate(depths.last().copied().unwrap_or(0));
    }
    paths
}

/// Returns the module that defines what a path in a module names, or `None` for another crate.
fn defining(all: &Mentions, from: &Module, path: &[String]) -> Option<Module> {
    let mut module = from.clone();
    for (place, name) in path.iter().enumerate() {
        let child = [&module[..], std::slice::from_ref(name)].concat();
        match name.as_str() {
            "crate" => module.truncate(1),
            "super" => drop(module.pop()),
            _ if all.contains_key(&child) => module = child,
            _ if place == 0 => return None,
            _ => {
                let is_import = |other: &&Vec<String>| other.last() == Some(name) && module != *from;
                let import = all.get(&module)?.iter().find(is_import);
                return import.map_or(Some(module.clone()), |import| defining(all, &module, import));
            }
        }
    }
    Some(module)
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
