//! Compares the imports and exports of a component with those of the contract.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use verbatim_engine::{CONTRACT_VERSION, supports_contract_version};
use wit_component::DecodedWasm;
use wit_parser::{Function, Resolve, SourceMap, Type, TypeDefKind, World, WorldItem, WorldKey};

use super::{PACKAGE, Problem, foreign_imports};

/// The contract as defined in `wit/`.
const SOURCES: [(&str, &str); 10] = [
    ("config.wit", include_str!("../../../../../wit/config.wit")),
    ("configuration.wit", include_str!("../../../../../wit/configuration.wit")),
    ("log.wit", include_str!("../../../../../wit/log.wit")),
    ("membership.wit", include_str!("../../../../../wit/membership.wit")),
    ("packed-path.wit", include_str!("../../../../../wit/packed-path.wit")),
    ("produce-path.wit", include_str!("../../../../../wit/produce-path.wit")),
    ("record-path.wit", include_str!("../../../../../wit/record-path.wit")),
    ("trace.wit", include_str!("../../../../../wit/trace.wit")),
    ("types.wit", include_str!("../../../../../wit/types.wit")),
    ("worlds.wit", include_str!("../../../../../wit/worlds.wit")),
];
/// The world with all interfaces of the contract.
const WORLD: &str = "module-with-packed-path";
/// The export that every module must have.
const REQUIRED: &str = "produce-path";
/// The world of rules, and their export.
const RULE: (&str, &str) = ("rule", "record-path");
const BINDINGS: &str = "regenerate its bindings from the contract of this host, and rebuild it";

/// A world with its types.
struct Interfaces {
    types: Resolve,
    world: World,
}

pub(super) fn problems(component: &[u8]) -> Vec<Problem> {
    // Components that cannot be decoded are reported by the host when it loads the module.
    let Ok(DecodedWasm::Component(types, world)) = wit_component::decode(component) else {
        return Vec::new();
    };
    let Some(world) = types.worlds.get(world).cloned() else { return Vec::new() };
    let found = Interfaces { types, world };
    let Ok(mut contract) = contract() else { return Vec::new() };
    if let Some(rule) = found
        .functions(false, RULE.1)
        .and_then(|_| contract.types.worlds.iter().find(|(_, world)| world.name == RULE.0))
    {
        contract.world.exports = rule.1.exports.clone();
    }
    found.beside(&contract)
}

fn contract() -> anyhow::Result<Interfaces> {
    let mut sources = SourceMap::default();
    for (name, text) in SOURCES {
        sources.push_str(name, text);
    }
    let package = sources.parse().map_err(|(_, error)| anyhow::anyhow!("{error}"))?;
    let mut types = Resolve::default();
    let package = types.push_group(package)?;
    let world = types.select_world(&[package], Some(WORLD))?;
    let world = types.worlds.get(world).cloned();
    Ok(Interfaces { types, world: world.ok_or_else(|| anyhow::anyhow!("no world {WORLD}"))? })
}

impl Interfaces {
    /// Returns the differences from this contract.
    fn beside(&self, contract: &Self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut foreign = Vec::new();
        let mut versions = BTreeSet::new();
        for (key, item) in &self.world.imports {
            let name = self.types.name_world_key(key);
            match known(&name) {
                None if matches!(item, WorldItem::Type { .. }) => {}
                None => foreign.push(name),
                Some((_, version)) if !supports_contract_version(version) => {
                    versions.insert(version.to_owned());
                }
                Some((short, _)) => match contract.functions(true, short) {
                    Some(offered) => problems.extend(self.import(&name, item, &offered, contract)),
                    None => {
                        problems.push(newer(format!("it imports {name}, which this host does not provide")))
                    }
                },
            }
        }
        problems.extend(foreign_imports(foreign));
        let exports = || self.world.exports.keys().map(|key| self.types.name_world_key(key));
        let of_exports = exports().filter_map(|name| Some(known(&name)?.1.to_owned()));
        versions.extend(of_exports.filter(|version| !supports_contract_version(version)));
        for version in &versions {
            let problem = format!("it is built for verbatim:produce@{version}, expected {CONTRACT_VERSION}");
            problems.insert(0, Problem::new(problem, BINDINGS));
        }
        for key in contract.world.exports.keys() {
            let name = contract.types.name_world_key(key);
            let Some((short, _)) = known(&name) else { continue };
            let is_there = exports().any(|export| known(&export).is_some_and(|(export, _)| export == short));
            if is_there {
                problems.extend(self.export(short, &name, contract));
            } else if short == REQUIRED {
                let problem = format!("it does not export {name}, which hosts call");
                problems.push(Problem::new(problem, BINDINGS));
            }
        }
        problems
    }

    /// Returns the functions of the import or export with this name.
    fn functions(&self, is_import: bool, short: &str) -> Option<Vec<&Function>> {
        let items = if is_import { &self.world.imports } else { &self.world.exports };
        let is_it = |key: &WorldKey| {
            let name = self.types.name_world_key(key);
            known(&name).is_some_and(|(found, version)| found == short && supports_contract_version(version))
        };
        let (_, item) = items.iter().find(|(key, _)| is_it(key))?;
        Some(self.functions_of(item))
    }

    fn functions_of(&self, item: &WorldItem) -> Vec<&Function> {
        let WorldItem::Interface { id, .. } = item else { return Vec::new() };
        self.types.interfaces.get(*id).map(|found| found.functions.values().collect()).unwrap_or_default()
    }

    /// Checks that the imported functions exist and have the same types.
    fn import(&self, name: &str, item: &WorldItem, offered: &[&Function], contract: &Self) -> Vec<Problem> {
        let problem = |wanted: &Function| match offered.iter().find(|function| function.name == wanted.name) {
            None => Some(newer(format!(
                "it imports function {} of {name}, which this host does not provide",
                wanted.name
            ))),
            Some(function) => self.differs(name, wanted, (contract, function)),
        };
        self.functions_of(item).into_iter().filter_map(problem).collect()
    }

    /// Checks that the functions required by the contract are exported and have the same types.
    fn export(&self, short: &str, name: &str, contract: &Self) -> Vec<Problem> {
        let Some(exported) = self.functions(false, short) else { return Vec::new() };
        let required = contract.functions(false, short).unwrap_or_default();
        let problem =
            |required: &Function| match exported.iter().find(|function| function.name == required.name) {
                None => {
                    let problem = format!("it does not export function {} of {name}", required.name);
                    Some(Problem::new(problem, BINDINGS))
                }
                Some(function) => self.differs(name, function, (contract, required)),
            };
        required.into_iter().filter_map(problem).collect()
    }

    fn differs(
        &self,
        name: &str,
        ours: &Function,
        (contract, theirs): (&Self, &Function),
    ) -> Option<Problem> {
        let problem =
            || format!("the type of its function {} of {name} differs from the contract", ours.name);
        (self.signature(ours) != contract.signature(theirs)).then(|| Problem::new(problem(), BINDINGS))
    }

    /// Describes parameters and result down to the built-in types, independently of the names of types.
    fn signature(&self, function: &Function) -> String {
        let mut text = String::new();
        for param in &function.params {
            let _ = write!(text, "{}:", param.name);
            self.describe(&param.ty, &mut text);
        }
        text.push_str("->");
        self.describe_any(function.result.as_ref(), &mut text);
        text
    }

    fn describe_any(&self, of: Option<&Type>, text: &mut String) {
        match of {
            Some(of) => self.describe(of, text),
            None => text.push('_'),
        }
    }

    fn describe(&self, of: &Type, text: &mut String) {
        let Type::Id(id) = of else {
            let _ = write!(text, "{of:?},");
            return;
        };
        let Some(definition) = self.types.types.get(*id) else { return };
        if let TypeDefKind::Type(same) = &definition.kind {
            return self.describe(same, text);
        }
        let _ = write!(text, "{}(", definition.kind.as_str());
        match &definition.kind {
            TypeDefKind::Record(record) => record.fields.iter().for_each(|field| {
                let _ = write!(text, "{}:", field.name);
                self.describe(&field.ty, text);
            }),
            TypeDefKind::Variant(variant) => variant.cases.iter().for_each(|case| {
                let _ = write!(text, "{}:", case.name);
                self.describe_any(case.ty.as_ref(), text);
            }),
            TypeDefKind::Enum(cases) => cases.cases.iter().for_each(|case| {
                let _ = write!(text, "{},", case.name);
            }),
            TypeDefKind::Tuple(tuple) => tuple.types.iter().for_each(|of| self.describe(of, text)),
            TypeDefKind::Result(result) => {
                self.describe_any(result.ok.as_ref(), text);
                self.describe_any(result.err.as_ref(), text);
            }
            TypeDefKind::Option(of) | TypeDefKind::List(of) => self.describe(of, text),
            // The contract uses no other kinds of types.
            _ => {}
        }
        text.push_str("),");
    }
}

/// Splits the name of a contract interface into its short name and its version.
fn known(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix(PACKAGE)?.split_once('@')
}

fn newer(problem: String) -> Problem {
    let remedy = format!("update the host, or build the module for verbatim:produce@{CONTRACT_VERSION}");
    Problem::new(problem, remedy)
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn the_whole_contract_is_known() {
        let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../wit");
        let mut files: Vec<String> = std::fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned())
            .filter(|name| name.ends_with(".wit"))
            .collect();
        files.sort();
        assert_eq!(files, SOURCES.map(|(name, _)| name));
        assert_eq!(contract().unwrap().world.exports.len(), 4);
    }
}
