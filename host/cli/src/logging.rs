//! Structured logs on stderr, as text or with one JSON object per line.

mod backlog;

use std::sync::Arc;

use anyhow::Context as _;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::writer::BoxMakeWriter;

use self::backlog::Backlog;
use super::output::BLOCKED_MAX;
use super::terminal;
use crate::terminal::LogFormat;

/// The environment variable that selects the logs to write, such as `info` or `verbatim_broker=debug`.
const FILTER: &str = "VERBATIM_LOG";

/// The components of earlier releases, each with a later place of its code. Some have moved twice, in this order.
const MOVED: &[(&str, &str)] = &[
    ("verbatim::cli", "verbatim_cli"),
    ("verbatim::modules", "verbatim_modules"),
    ("verbatim_broker::metrics", "verbatim_monitor"),
    ("verbatim_wire", "verbatim_net"),
    ("verbatim_wire::exact_producer", "verbatim_client::exact_producer"),
    ("verbatim_modules::events", "verbatim_modules::monitor::events"),
    ("verbatim_modules::remote", "verbatim_modules::produce::other_cluster"),
    ("verbatim_modules::service", "verbatim_modules::deployments::in_service"),
    ("verbatim_modules::store", "verbatim_modules::deployments::store"),
    ("verbatim_modules::swap", "verbatim_modules::deployments::swap"),
    ("verbatim_gateway::connection::entrance", "verbatim_gateway::brokers::entrance"),
    ("verbatim_gateway::passwords", "verbatim_gateway::logins::passwords"),
    ("verbatim_gateway::problems", "verbatim_gateway::reports::problems"),
    ("verbatim_gateway::secrets", "verbatim_gateway::logins::reloading"),
    ("verbatim_gateway::standstills", "verbatim_gateway::reports::standstills"),
    ("verbatim_gateway::warnings", "verbatim_gateway::start_warnings"),
    ("verbatim_switch::records::standby", "verbatim_switch::cluster::stored::standby"),
];

/// Adds the present places of the components that a filter names.
fn with_moved(directives: &str) -> String {
    let moved = |directive: &str, (former, present): (&str, &str)| {
        let (target, level) = directive.split_at(directive.find(['=', '[']).unwrap_or(directive.len()));
        let is_above = !target.is_empty() && former.starts_with(target) && !present.starts_with(target);
        let rest = target.strip_prefix(former).or(is_above.then_some(""))?;
        Some(format!("{present}{rest}{level}"))
    };
    let mut added = Vec::new();
    for directive in directives.split(',') {
        let mut places = vec![directive.to_owned()];
        for pair in MOVED {
            let later = Vec::from_iter(places.iter().filter_map(|place| moved(place, *pair)));
            places.extend(later);
        }
        added.extend(places.into_iter().skip(1));
    }
    // The later of two directives for the same target applies.
    added.push(directives.to_owned());
    added.join(",")
}

/// Writes the remaining lines when it is dropped.
pub(super) struct Logging(Option<Arc<Backlog>>);

impl Drop for Logging {
    fn drop(&mut self) {
        if let Some(backlog) = &self.0 {
            backlog.drain(BLOCKED_MAX);
        }
    }
}

/// Starts logging with the filter `default`, unless the variable [`FILTER`] is set. The clients of a server matter more than its log.
pub(super) fn start(format: LogFormat, default: &str, is_server: bool) -> anyhow::Result<Logging> {
    let directives = std::env::var(FILTER).unwrap_or_else(|_| default.to_owned());
    let filter = EnvFilter::try_new(with_moved(&directives)).map_err(|error| {
        let expected = "a log filter such as `info` or `verbatim_broker=debug`";
        super::Usage(format!("{FILTER} must be {expected}, value=`{directives}`: {error}"))
    })?;
    let log = move || terminal::Log(format);
    let backlog = is_server.then(|| Backlog::start(log())).transpose().context("cannot start logging")?;
    let writer = backlog.clone().map_or_else(|| BoxMakeWriter::new(log), BoxMakeWriter::new);
    let logs = tracing_subscriber::fmt().with_env_filter(filter).with_writer(writer);
    // Lines that cannot be written are lost. Reporting this on stderr, which is closed, would panic.
    let logs = logs.log_internal_errors(false);
    let started = match format {
        LogFormat::Text => logs.with_ansi(false).try_init(),
        LogFormat::Json => logs.json().flatten_event(true).try_init(),
    };
    started.map_err(anyhow::Error::from_boxed).context("cannot start logging")?;
    Ok(Logging(backlog))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_of_earlier_releases_select_the_same_code() {
        assert_eq!(with_moved("warn,verbatim=debug"), "warn,verbatim=debug");
        assert_eq!(
            with_moved("verbatim::modules::swap=off"),
            "verbatim_modules::swap=off,verbatim_modules::deployments::swap=off,verbatim::modules::swap=off"
        );
        assert_eq!(with_moved("verbatim_wire"), "verbatim_net,verbatim_client::exact_producer,verbatim_wire");
    }
}
