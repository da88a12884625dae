//! Lets libFuzzer run the target that `VERBATIM_FUZZ` names, and writes its seeds to the folder `VERBATIM_CORPUS`.

#![no_main]
#![expect(clippy::expect_used, reason = "tests")]

use std::path::PathBuf;
use std::sync::LazyLock;
use std::{env, fs};

use verbatim_fuzz::{TARGETS, Target};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = env::var("VERBATIM_FUZZ").unwrap_or_default();
    TARGETS.iter().find(|target| target.name == name).expect("the name of a target in VERBATIM_FUZZ")
});

fn write_seeds() {
    let Some(corpus) = env::var_os("VERBATIM_CORPUS").map(PathBuf::from) else { return };
    for (number, seed) in (TARGET.seeds)().iter().enumerate() {
        fs::write(corpus.join(format!("seed-{number}")), seed).expect("a folder for the corpus");
    }
}

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| {
    (TARGET.run)(input);
});
