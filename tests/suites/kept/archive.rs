//! The archives with data folders of Kafka brokers and hosts. `tests/kept/README.md` describes their contents.

use super::folder;
use anyhow::anyhow;
use std::path::PathBuf;
use std::process::Command;
use std::{fs, thread};
use tempfile::TempDir;
use verbatim_tests::kafka::{Data, Kafka};
use verbatim_tests::run;

/// Starts the source and the target of the kept direct migrations. Returns `None` if Kafka is missing.
pub(crate) fn start_migrations(release: &str) -> anyhow::Result<Option<(Kafka, Kafka)>> {
    start_pair(&Archive::unpack(release, "migrations")?)
}

/// Starts the brokers of the folders `source` and `target`.
pub(super) fn start_pair(archive: &Archive) -> anyhow::Result<Option<(Kafka, Kafka)>> {
    let (source, target) = thread::scope(|scope| {
        let source = scope.spawn(|| archive.start("source"));
        let target = archive.start("target");
        (source.join().map_err(|_| anyhow!("a panic")), target)
    });
    Ok(source??.zip(target?))
}

/// An unpacked archive.
pub(super) struct Archive {
    kept: PathBuf,
    unpacked: TempDir,
}

impl Archive {
    pub(super) fn unpack(release: &str, name: &str) -> anyhow::Result<Self> {
        let kept = folder(release);
        let unpacked = TempDir::new()?;
        let file = kept.join(format!("{name}.tar.gz"));
        run::run(Command::new("tar").arg("-xzf").arg(file).current_dir(&unpacked), b"")?.success()?;
        Ok(Self { kept, unpacked })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.unpacked.path().join(name)
    }

    /// Starts a broker with a copy of one of the folders. Returns `None` if Kafka is missing.
    pub(super) fn start(&self, name: &str) -> anyhow::Result<Option<Kafka>> {
        let settings = fs::read_to_string(self.kept.join("broker.properties"))?;
        Kafka::start_from_with(&Data::read(&self.path(name))?, &Vec::from_iter(settings.lines()))
    }
}
