//! Runs each fuzz target with its seeds, and with the inputs in `regressions` that have made it fail.

use std::fs;
use std::path::Path;

use verbatim_fuzz::TARGETS;

#[test]
fn each_target_runs_its_seeds_and_its_findings() -> std::io::Result<()> {
    for target in TARGETS {
        let accepted = (target.seeds)().iter().filter(|seed| (target.run)(seed)).count();
        assert!(accepted > 0, "no seed of {} reaches the end of its parser", target.name);
        let findings = Path::new(env!("CARGO_MANIFEST_DIR")).join("regressions").join(target.name);
        for file in fs::read_dir(findings).into_iter().flatten() {
            let path = file?.path();
            println!("{}", path.display());
            (target.run)(&fs::read(path)?);
        }
    }
    Ok(())
}
