//! The operations that a host, a gateway or a direct mirror offers to operators.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use verbatim_mirror::inventory::Note;
use verbatim_mirror::selection::Selection;
use verbatim_modules::{
    Bound, DeployError, Deployed, Deployment, Modules, Requester, Swap, SwapError, Topics,
};
use verbatim_monitor::Health;

use super::super::values;
use super::server::Handler;
use super::{Operation, Response};

/// Returns a function that processes requests with these modules and the topics that select them. Requests to leave the cluster
/// are passed on, with true for a dry run.
pub(crate) fn handler(
    modules: Arc<Modules>,
    choosing: impl Topics + Send + Sync + 'static,
    leave: impl Fn(bool, &dyn Requester) -> Response + Send + Sync + 'static,
) -> Arc<Handler> {
    Arc::new(move |ask, module, requester| match ask {
        Operation::Leave => leave(false, requester),
        Operation::CheckLeave => leave(true, requester),
        ask => perform(&modules, &choosing, ask, &module, requester),
    })
}

/// Returns the same for a gateway, which reads its topics from the cluster for each change.
pub(crate) fn of_gateway(
    modules: Arc<Modules>,
    topics: impl Fn() -> anyhow::Result<Box<dyn Topics>> + Send + Sync + 'static,
    readiness: impl Fn() -> Health + Send + Sync + 'static,
) -> Arc<Handler> {
    Arc::new(move |ask, module, requester| match ask {
        Operation::Readiness => {
            let Health { is_good, text, .. } = readiness();
            done((is_good, text))
        }
        Operation::Status => done(modules.status()),
        Operation::History { name } => ended(modules.history(&name)),
        ask => match topics() {
            Ok(topics) => perform(&modules, &*topics, ask, &module, requester),
            Err(error) => Response::Failed(format!("{error:#}")),
        },
    })
}

fn perform(
    modules: &Modules,
    choosing: &dyn Topics,
    ask: Operation,
    module: &[u8],
    requester: &dyn Requester,
) -> Response {
    match ask {
        Operation::Leave | Operation::CheckLeave => {
            Response::Wrong("only a host can leave a cluster".to_owned())
        }
        Operation::Readiness => Response::Wrong("only a gateway reports its readiness here".to_owned()),
        Operation::Status => done(modules.status()),
        Operation::History { name } => ended(modules.history(&name)),
        Operation::Rollback { name, force, dry_run } => {
            ended(modules.roll_back_or_check(&name, force, dry_run, choosing, requester))
        }
        Operation::Swap { name, kafka, shadow, dry_run, force, .. } => {
            let swap = Swap { name: &name, module, kafka, shadow: shadow.map(bound), dry_run, force };
            ended(modules.swap(&swap, choosing, requester))
        }
        Operation::Deploy { name, topics, exclude, config, shadow, dry_run, force, .. } => {
            deployed(select(&topics, &exclude, choosing, requester).and_then(|topics| {
                if !topics.is_empty() && choosing.site().is_some_and(|site| site.forwards()) {
                    requester
                        .report("note: repeat this command for topics that are created later".to_owned());
                }
                let mut deployment = Deployment::new(module);
                (deployment.name, deployment.topics, deployment.keys) = (name, topics, config);
                (deployment.shadow, deployment.dry_run, deployment.force) =
                    (shadow.map(bound), dry_run, force);
                modules.deploy(&deployment, choosing, requester)
            }))
        }
        Operation::Remove { name, topics, exclude, dry_run } => deployed(
            select(&topics, &exclude, choosing, requester)
                .and_then(|topics| modules.remove_or_check(&name, &topics, dry_run, choosing, requester)),
        ),
    }
}

fn bound(bound: super::Bound) -> Bound {
    match bound {
        super::Bound::Ms(ms) => Bound::Time(Duration::from_millis(ms)),
        super::Bound::Requests(requests) => Bound::Requests(requests),
    }
}

/// Returns the selected topics, and reports those that are left out. Each pattern must match one.
fn select(
    texts: &[String],
    exclude: &[String],
    topics: &dyn Topics,
    requester: &dyn Requester,
) -> Result<Vec<String>, DeployError> {
    // A direct mirror refuses any topic, and explains why.
    let Some(site) = topics.site().filter(|_| !texts.is_empty()) else { return Ok(texts.to_vec()) };
    let patterns = |field, texts| {
        values::patterns("module", field, texts).map_err(|error| DeployError::Invalid(error.0))
    };
    let selection = Selection::new(&patterns("topics", texts)?, &patterns("exclude", exclude)?);
    let all = topics.host().map(|host| host.cluster_topics()).unwrap_or_default();
    let selected = selection.select_eligible(&site.properties().keys().map(String::as_str).collect(), &all);
    selected.warnings.into_iter().for_each(|warning| requester.report(warning));
    Note::all(&selected.excluded.items).iter().for_each(|note| requester.report(format!("note: {note}")));
    // Without topics, a removal would concern the module itself.
    if selected.unmatched.is_empty() && !selected.topics.is_empty() {
        return Ok(Vec::from_iter(selected.topics));
    }
    let (left_out, unmatched) = match selected.unmatched.is_empty() {
        true => (" without being left out", texts.join(",")),
        false => ("", selected.unmatched.join(",")),
    };
    let kind = match (site.forwards(), site.is_in_cluster()) {
        (true, _) => "; a gateway knows the topics that the user of its --command-config may describe",
        (false, true) => "; in a cluster, modules judge only copies",
        (false, false) => "",
    };
    Err(DeployError::Invalid(format!(
        "no topic matches the regular expression{left_out}{kind}, topics=`{unmatched}`"
    )))
}

fn deployed(result: Result<Deployed, DeployError>) -> Response {
    match result {
        Ok(value) => done(value),
        Err(DeployError::Swap(error)) => ended(Err::<(), _>(error)),
        Err(DeployError::Invalid(text)) => Response::Wrong(text),
        Err(error) => Response::Failed(error.to_string()),
    }
}

fn ended(result: Result<impl Serialize, SwapError>) -> Response {
    match result {
        Ok(value) => done(value),
        Err(error) if error.is_invalid_request() => Response::Wrong(error.to_string()),
        Err(error) => Response::Failed(error.to_string()),
    }
}

fn done(value: impl Serialize) -> Response {
    match serde_json::to_value(value) {
        Ok(value) => Response::Done(value),
        Err(error) => Response::Failed(format!("cannot encode the response: {error}")),
    }
}
