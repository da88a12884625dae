//! Runs each fuzz target with its seeds, and with each input that has ever made it fail.

use std::fs;
use std::path::Path;

use verbatim_fuzz::TARGETS;

#[test]
fn each_target_accepts_some_of_its_seeds() {
    for target in TARGETS {
        let accepted = (target.seeds)().iter().filter(|seed| (target.run)(seed)).count();
        println!("{}: {accepted} seeds are accepted", target.name);
        assert!(accepted > 0, "{}", target.name);
    }
}

#[test]
fn no_finding_of_the_fuzzer_returns() -> std::io::Result<()> {
    let mut count = 0;
    for folder in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("regressions"))? {
        let folder = folder?;
        let target = TARGETS.iter().find(|target| folder.file_name() == target.name);
        let target =
            target.ok_or_else(|| std::io::Error::other(format!("{folder:?} belongs to no target")))?;
        for file in fs::read_dir(folder.path())? {
            let path = file?.path();
            println!("{}", path.display());
            (target.run)(&fs::read(path)?);
            count += 1;
        }
    }
    assert!(count > 0);
    Ok(())
}
