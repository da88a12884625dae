//! The operations that a host or a direct mirror offers to operators.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use verbatim_mirror::inventory::Note;
use verbatim_mirror::selection::Selection;
use verbatim_modules::{
    Bound, DeployError, Deployed, Deployment, Modules, Requester, Swap, SwapError, Topics,
};

use super::super::values;
use super::server::Handler;
use super::{Operation, Response};

/// Returns a function that processes requests with these modules and the topics that select them. Requests to leave the cluster
/// are passed on.
pub(crate) fn handler(
    modules: Arc<Modules>,
    choosing: impl Topics + Send + Sync + 'static,
    leave: impl Fn(&dyn Requester) -> Response + Send + Sync + 'static,
) -> Arc<Handler> {
    Arc::new(move |ask, module, requester| match ask {
        Operation::Leave => leave(requester),
        Operation::Status => done(modules.status()),
        Operation::History { name } => ended(modules.history(&name)),
        Operation::Rollback { name, force } => ended(modules.roll_back(&name, force, &choosing, requester)),
        Operation::Swap { name, kafka, shadow, dry_run, force, .. } => {
            let swap =
                Swap { name: &name, module: &module, kafka, shadow: shadow.map(bound), dry_run, force };
            ended(modules.swap(&swap, &choosing, requester))
        }
        Operation::Deploy { name, topics, exclude, config, shadow, dry_run, force, .. } => {
            deployed(select(&topics, &exclude, &choosing, requester).and_then(|topics| {
                let mut deployment = Deployment::new(&module);
                (deployment.name, deployment.topics, deployment.keys) = (name, topics, config);
                (deployment.shadow, deployment.dry_run, deployment.force) =
                    (shadow.map(bound), dry_run, force);
                modules.deploy(&deployment, &choosing, requester)
            }))
        }
        Operation::Remove { name, topics, exclude } => deployed(
            select(&topics, &exclude, &choosing, requester)
                .and_then(|topics| modules.remove(&name, &topics, &choosing, requester)),
        ),
    })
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
    let Some(host) = topics.host().filter(|_| !texts.is_empty()) else { return Ok(texts.to_vec()) };
    let patterns = |field, texts| {
        values::patterns("module", field, texts).map_err(|error| DeployError::Invalid(error.0))
    };
    let selection = Selection::new(&patterns("topics", texts)?, &patterns("exclude", exclude)?);
    let selected = selection
        .select_eligible(&host.properties().keys().map(String::as_str).collect(), &host.cluster_topics());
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
    let kind = if host.is_in_cluster() { "; in a cluster, modules judge only copies" } else { "" };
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
