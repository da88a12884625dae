//! The modules of a direct mirror, with their control connection and their metrics.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use verbatim_broker::Judges as _;
use verbatim_broker::properties::{MODULE, RULES, selects};
use verbatim_log::DiskIo;
use verbatim_log::folder::DataFolder;
use verbatim_mirror::metrics::MirrorMetrics;
use verbatim_mirror::mirror::TargetConfig;
use verbatim_modules::{DirectAdmission, Modules};
use verbatim_monitor::{MetricsSource, MetricsWriter, Section};

use super::super::budgets::Budgets;
use super::super::control::server::{Control, Remote};
use super::super::control::{Response, operations};
use super::super::terminal::print_message;

/// The bundled module that `--target-config` can select without `--module`.
const REDACT: &str = "redact";

/// The validated options for modules.
#[derive(Debug, Default)]
pub(super) struct ModuleSettings {
    pub(super) files: Vec<(String, PathBuf)>,
    pub(super) data: Option<PathBuf>,
    pub(super) remote: Option<Remote>,
    pub(super) registry_config: Option<PathBuf>,
}

/// The modules in service.
pub(super) struct Loaded {
    modules: Arc<Modules>,
    admission: DirectAdmission,
    folder: Option<DataFolder>,
    remote: Option<Remote>,
}

impl ModuleSettings {
    /// Loads the modules for a direct copy, and lets them judge its batches. A dry run leaves the data folder unchanged.
    pub(super) fn load(
        self,
        target: &mut TargetConfig,
        budgets: Budgets,
        is_dry_run: bool,
    ) -> anyhow::Result<Option<Loaded>> {
        let Some(mut direct) = target.direct().cloned() else { return Ok(None) };
        let folder =
            self.data.as_ref().filter(|_| !is_dry_run).map(|data| DataFolder::open(data, Arc::new(DiskIo)));
        let folder = folder.transpose().context("cannot use the data folder; each mirror needs its own")?;
        let mut config = budgets.config_with(self.data.as_deref(), self.registry_config)?;
        config.without_cache = is_dry_run;
        let mut modules = Modules::open(&config)?;
        let selects_redact = target.iter().any(|(key, value)| (key, value.trim()) == (MODULE, REDACT));
        if selects_redact && self.files.iter().all(|(name, _)| name != REDACT) {
            modules.add_file(REDACT, format!("bundled:{REDACT}").as_ref())?;
        }
        let properties = target.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        for (name, file) in &self.files {
            modules.add_file(name, file)?;
            if !selects(&properties, name) {
                let property = if modules.is_rule(name) { RULES } else { MODULE };
                print_message(&format!(
                    "note: {name} only judges the copies that select it; for new copies, add --target-config {property}={name}"
                ));
            }
        }
        let modules = Arc::new(modules);
        let admission = DirectAdmission::new(Arc::clone(&modules));
        direct.set_admission(Arc::new(admission.clone()));
        target.set_direct(direct);
        Ok(Some(Loaded { modules, admission, folder, remote: self.remote }))
    }
}

impl Loaded {
    /// Runs a mirror, and meanwhile answers `verbatim module swap` and related commands if there is a data folder.
    pub(super) async fn control<F: Future<Output = anyhow::Result<()>>>(
        self,
        mirror: impl FnOnce(Arc<Modules>) -> F,
    ) -> anyhow::Result<()> {
        let mirror = mirror(Arc::clone(&self.modules));
        let Some(folder) = &self.folder else { return mirror.await };
        self.modules.remove_unneeded();
        let handler = operations::handler(self.modules, self.admission, |_, _| {
            Response::Wrong("this is a mirror, which has not joined a cluster".to_owned())
        });
        let control = Control::start(folder.path(), self.remote, handler).await?;
        if let Some(address) = control.remote {
            tracing::info!(%address, "serving the control connection");
        }
        let ended = mirror.await;
        control.stop().await;
        ended
    }
}

/// The metrics of a mirror and of its modules.
pub(super) struct Measured(pub(super) Arc<MirrorMetrics>, pub(super) Option<Arc<Modules>>);

impl MetricsSource for Measured {
    fn write(&self, out: &mut MetricsWriter<'_>) -> fmt::Result {
        self.0.write(out)?;
        self.1.iter().try_for_each(|modules| modules.write(out))
    }

    fn section(&self) -> Option<Section> {
        let mut section = self.0.section()?;
        let of_modules = self.1.as_ref().and_then(|modules| modules.section());
        section.problems.extend(of_modules.into_iter().flat_map(|section| section.problems));
        Some(section)
    }
}
