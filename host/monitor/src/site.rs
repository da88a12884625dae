//! The interfaces by which programs provide their metrics, status and health.

use std::fmt;
use std::sync::Arc;

use crate::family::PROBLEMS;
use crate::status::Section;
use crate::writer::{self, Format, MetricsWriter};

/// The metrics and the status of one component, such as a mirror.
pub trait MetricsSource: Send + Sync {
    /// Writes the current values, one family after the other. Must be fast, because the response waits for
    /// it.
    ///
    /// # Errors
    /// Returns the errors of `out`.
    fn write(&self, out: &mut MetricsWriter<'_>) -> fmt::Result;

    /// Returns a section of the status page, if there is one. It must be fast and limited in size.
    fn section(&self) -> Option<Section> {
        None
    }

    /// Returns all sections of the status page. By default, this is the one of [`Self::section`].
    fn sections(&self) -> Vec<Section> {
        self.section().into_iter().collect()
    }
}

/// Everything that an [`Endpoint`](crate::Endpoint) serves. Each method may run on a blocking thread, except for `alive`.
pub trait Site: Send + Sync {
    /// Writes all metrics.
    ///
    /// # Errors
    /// Returns the errors of `out`.
    fn write(&self, out: &mut MetricsWriter<'_>) -> fmt::Result;

    /// Returns all sections of the status page.
    ///
    /// # Errors
    /// Fails if a section cannot be converted to JSON.
    fn sections(&self) -> serde_json::Result<Vec<Section>>;

    /// Checks whether the program must be restarted.
    fn alive(&self) -> Health {
        Health::good("ok")
    }

    /// Checks whether clients may be sent to the program.
    fn ready(&self) -> Health {
        Health::good("ok")
    }
}

/// Returns the metrics in the format OpenMetrics, for programs that publish them by other means.
#[must_use]
pub fn open_metrics(site: Arc<dyn Site>) -> String {
    // Writing to a string does not fail.
    text(site, Format::OpenMetrics).unwrap_or_default()
}

pub(crate) fn text(site: Arc<dyn Site>, format: Format) -> Result<String, fmt::Error> {
    writer::encode(Arc::new(move |out| site.write(out)), format)
}

/// A program that consists of one component.
pub(crate) struct Program(pub(crate) Arc<dyn MetricsSource>);

impl Site for Program {
    fn write(&self, out: &mut MetricsWriter<'_>) -> fmt::Result {
        let sections = self.0.sections();
        let problems =
            sections.iter().map(|section| section.problems.len() as u64).reduce(u64::saturating_add);
        out.one(&PROBLEMS, problems)?;
        self.0.write(out)
    }

    fn sections(&self) -> serde_json::Result<Vec<Section>> {
        Ok(self.0.sections())
    }
}

/// The result of a health check.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// Whether the check has passed.
    pub is_good: bool,
    /// The reasons, one per line.
    pub text: String,
}

impl Health {
    /// Reports success with a line of text.
    #[must_use]
    pub fn good(text: &str) -> Self {
        Self { is_good: true, text: format!("{text}\n") }
    }

    /// Reports a failure with its reasons, one per line.
    #[must_use]
    pub fn bad(text: String) -> Self {
        Self { is_good: false, text }
    }
}
