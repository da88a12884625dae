//! The status page of a migration.

use anyhow::{Context, ensure};
use verbatim_tests::browser::{Browser, Look};
use verbatim_tests::migration::{Applications, Clusters, Ledger, Mode};
use verbatim_tests::programs;

/// The widths of a phone and of a desktop.
const WIDTHS: [u32; 2] = [360, 1100];

/// Leaves pictures of the phases in the folder of the build.
pub(super) fn every_phase_fits_a_phone(clusters: &Clusters, mode: Mode, topic: &str) -> anyhow::Result<()> {
    let Some(mut browser) = Browser::start()? else { return Ok(()) };
    let Clusters { old, new, .. } = clusters;
    let folder = programs::profile_folder()?;
    old.run(&format!("create {topic} 3 1\n write {topic} 0 3000 1000"))?;
    let applications = Applications::start(old, topic, "first", "idempotent classic")?;
    let options = "--metrics-listen 127.0.0.1:0 --bytes-per-second 200kB --quiet-ms 10000";
    let mut migration = clusters.migrate(mode, topic, options)?;
    let page = migration.until("status page", |value| value["kind"] == "status-page")?;
    let url = format!("http://{}/", page.get("address").and_then(|one| one.as_str()).context("no address")?);
    let mut look = |phase: &str, line: &str| {
        for width in WIDTHS {
            let picture = Some(folder.join(format!("{topic}-{phase}-{width}.png")));
            let seen = browser.look(&Look {
                url: Some(url.clone()),
                until: Some(line),
                width,
                picture,
                ..Look::default()
            })?;
            let has_both = [old, new]
                .iter()
                .all(|one| one.bootstrap().split(',').take(1).all(|first| seen.text.contains(first)));
            ensure!(has_both && seen.content_width <= width && seen.errors.is_empty(), "{phase}: {seen:?}");
        }
        anyhow::Ok(())
    };
    look("copying", "still being copied")?;
    migration.reaches("waiting")?;
    look("waiting", "The cut-over can begin")?;
    migration.confirm()?;
    look("cutting-over", "producers still write")?;
    applications.stop(&mut Ledger::default())?;
    migration.reaches("finishing")?;
    look("finishing", "The cut-over is complete")?;
    migration.end(0).map(drop)
}
