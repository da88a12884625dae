//! The bindings in `src/component/generated` are what `wit/` says.
//!
//! They are kept in the repository because generating them takes a dozen crates, which would be compiled with
//! every module. After a change in `wit/`, this command regenerates them:
//! `VERBATIM_UPDATE_BINDINGS=1 cargo test --profile quick --workspace --test bindings`.

#![expect(clippy::panic, clippy::unwrap_used, reason = "tests")]

use std::fs;
use std::path::Path;

use wit_bindgen_core::wit_parser::{Resolve, UnresolvedPackageGroup};
use wit_bindgen_core::{Files, WorldGenerator as _};
use wit_bindgen_rust::{Opts, WithOption};

/// Worlds with one interface each, which a module may have beside those of the worlds `module` and `rule`.
const EXPORTS: &str = "
    package verbatim:kit;

    world membership {
        export verbatim:produce/membership@1.1.0;
    }

    world configuration {
        export verbatim:produce/configuration@1.1.0;
    }

    world packed {
        export verbatim:produce/packed-path@1.1.0;
    }

    world registry {
        import verbatim:registry/schemas@1.1.0;
    }
";

/// The types that all files share are those of the world `module`.
const TYPES: (&str, &str) =
    ("verbatim:produce/types@1.1.0", "crate::component::bindings::verbatim::produce::types");

#[test]
fn are_those_of_the_contract() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/component/generated");
    let update = std::env::var_os("VERBATIM_UPDATE_BINDINGS").is_some();
    for world in ["module", "membership", "configuration", "packed", "registry", "rule"] {
        let path = folder.join(world).with_extension("rs");
        let generated = generate(world);
        if update {
            fs::write(&path, &generated).unwrap();
        }
        if fs::read_to_string(&path).unwrap_or_default() != generated {
            panic!(
                "{} is not what wit/ says now; run VERBATIM_UPDATE_BINDINGS=1 cargo test --profile quick --workspace --test bindings",
                path.display()
            );
        }
    }
}

fn generate(world: &str) -> String {
    let mut resolve = Resolve::default();
    let contract = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../wit");
    let (mut package, _) = resolve.push_path(contract).unwrap();
    let mut with = Vec::new();
    if !["module", "rule"].contains(&world) {
        let exports = UnresolvedPackageGroup::parse("exports.wit", EXPORTS).unwrap();
        package = resolve.push_group(exports).unwrap();
    }
    if ["membership", "packed"].contains(&world) {
        with.push((TYPES.0.to_owned(), WithOption::Path(TYPES.1.to_owned())));
    }
    let id = resolve.select_world(&[package], Some(world)).unwrap();
    let options = Opts {
        export_macro_name: Some(format!("export_{world}")),
        format: true,
        generate_all: true,
        pub_export_macro: true,
        with,
        ..Opts::default()
    };
    let mut files = Files::default();
    options.build().generate(&mut resolve, id, &mut files).unwrap();
    let (_, text) = files.iter().next().unwrap();
    String::from_utf8(text.to_vec()).unwrap()
}
