//! Wraps a core module as a component.

use anyhow::{Context as _, bail};
use verbatim_modules::problems;
use wasmparser::{Parser, Payload};
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};
use wit_parser::{Resolve, SourceMap};

use super::templates::contract;

/// Answers the imports of a language's runtime inside the component, so that a host need not offer them.
const WASI: (&str, &str) = ("wasi_snapshot_preview1", include_str!("wasi.wat"));
/// The beginning of the names of a rule's exports.
const OF_RULE: &str = "verbatim:produce/record-path@";
/// The beginning of the names of the modules that a transform for Redpanda imports.
const OF_REDPANDA: &str = "redpanda_";
/// All that a rule may import. The component keeps only what the core module uses.
const WORLD: &str = "package verbatim:wrapped;
    world rule { include verbatim:produce/rule@1.1.0; include verbatim:registry/imports@1.1.0; }";

/// Returns the component. Adds the types of the contract to a rule whose compiler cannot include them.
pub(super) fn wrapped(core: &[u8]) -> anyhow::Result<Vec<u8>> {
    let mut is_rule = false;
    let mut has_types = false;
    let mut imports_wasi = false;
    for payload in Parser::new(0).parse_all(core) {
        match payload? {
            Payload::CustomSection(section) => has_types |= section.name().starts_with("component-type"),
            Payload::ExportSection(exports) => {
                is_rule |= exports.into_iter().flatten().any(|export| export.name.starts_with(OF_RULE))
            }
            Payload::ImportSection(imports) => {
                for import in imports.into_imports().flatten() {
                    imports_wasi |= import.module == WASI.0;
                    if import.module.starts_with(OF_REDPANDA)
                        && let Some(problem) = problems(core).first()
                    {
                        bail!("{problem}");
                    }
                }
            }
            _ => {}
        }
    }
    let mut core = core.to_vec();
    if is_rule && !has_types {
        add_types(&mut core).context("cannot add the types of the contract")?;
    }
    let mut encoder = ComponentEncoder::default();
    encoder.validate(true).module(&core)?;
    if imports_wasi {
        encoder.adapter(WASI.0, &wat::parse_str(WASI.1)?)?;
    }
    encoder.encode()
}

fn add_types(core: &mut Vec<u8>) -> anyhow::Result<()> {
    let mut types = Resolve::default();
    let mut packages = Vec::new();
    let (of_registry, of_produce): (Vec<_>, Vec<_>) =
        contract().partition(|(name, _)| name.contains("/deps/"));
    for files in [of_registry, of_produce, vec![("world.wit".to_owned(), WORLD)]] {
        let mut sources = SourceMap::default();
        files.into_iter().for_each(|(name, text)| sources.push_str(&name, text));
        packages = vec![types.push_group(sources.parse().map_err(|(_, error)| anyhow::anyhow!("{error}"))?)?];
    }
    let world = types.select_world(&packages, Some("rule"))?;
    let shortens_versions = false;
    embed_component_metadata(core, &types, world, StringEncoding::UTF8, shortens_versions)
}
