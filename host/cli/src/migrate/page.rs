//! The status page and the metrics of a migration.

use std::fmt;

use parking_lot::Mutex;
use serde_json::{Value, json};
use verbatim_admin::migration::{Phase, Status};
use verbatim_mirror::metrics::MirrorMetrics;
use verbatim_monitor::{Listed, MetricsSource, MetricsWriter, Section};

use super::progress::{Role, Summarized};

/// The label of the migration's mirror.
const MIRROR: &str = "migration";
/// The maximum number of listed topics and groups.
const NAMES_MAX: usize = 20;
const APPLICATIONS_MAX: usize = 200;

#[derive(Debug, Default)]
pub(super) struct Page {
    mirror: MirrorMetrics,
    migration: Mutex<Value>,
}

impl Page {
    pub(super) fn set(&self, status: &Status, role: Role) {
        let mut status = status.clone();
        let omitted = |names: &[String]| names.len().saturating_sub(NAMES_MAX);
        let more = [
            ("written_omitted", omitted(&status.written)),
            ("active_groups_omitted", omitted(&status.active_groups)),
        ];
        status.written.truncate(NAMES_MAX);
        status.active_groups.truncate(NAMES_MAX);
        let mut content = serde_json::to_value(Summarized::new(&status, role)).unwrap_or_default();
        content
            .as_object_mut()
            .into_iter()
            .for_each(|fields| fields.extend(more.map(|(name, count)| (name.to_owned(), count.into()))));
        if status.is_live {
            let listed = Listed::new(status.applications.iter(), APPLICATIONS_MAX);
            content.as_object_mut().map(|fields| fields.insert("applications".to_owned(), json!(listed)));
        }
        *self.migration.lock() = content;
        if status.phase > Phase::Preparing {
            self.mirror.set_state(MIRROR, (*status.snapshot).clone(), (*status.inventory).clone());
        }
    }
}

impl MetricsSource for Page {
    fn write(&self, out: &mut MetricsWriter<'_>) -> fmt::Result {
        self.mirror.write(out)
    }

    fn sections(&self) -> Vec<Section> {
        let content = self.migration.lock().clone();
        [Section { name: "migration", content, problems: Vec::new() }]
            .into_iter()
            .chain(self.mirror.section())
            .collect()
    }
}
