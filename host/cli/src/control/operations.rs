//! The operations that a host or a direct mirror offers to operators.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use regex::Regex;
use serde::Serialize;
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
        Operation::Deploy { name, topics, config, shadow, dry_run, force, .. } => {
            deployed(matching(&topics, &choosing).and_then(|topics| {
                let mut deployment = Deployment::new(&module);
                (deployment.name, deployment.topics, deployment.keys) = (name, topics, config);
                (deployment.shadow, deployment.dry_run, deployment.force) =
                    (shadow.map(bound), dry_run, force);
                modules.deploy(&deployment, &choosing, requester)
            }))
        }
        Operation::Remove { name, topics } => deployed(
            matching(&topics, &choosing)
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

/// Returns the topics whose whole name matches a pattern. Each pattern must match one.
fn matching(texts: &[String], topics: &dyn Topics) -> Result<Vec<String>, DeployError> {
    // A direct mirror refuses any topic, and explains why.
    let Some(host) = topics.host() else { return Ok(texts.to_vec()) };
    let patterns =
        values::patterns("module", "topics", texts).map_err(|error| DeployError::Invalid(error.0))?;
    let unmatched = |text: &str| {
        let kind = if host.is_in_cluster() { "; in a cluster, modules judge only copies" } else { "" };
        DeployError::Invalid(format!("no topic matches the regular expression{kind}, topics=`{text}`"))
    };
    if patterns.is_empty() && !texts.is_empty() {
        return Err(unmatched(""));
    }
    let (all, mut found) = (host.properties(), BTreeSet::new());
    for pattern in patterns {
        let whole = Regex::new(&format!("^(?:{pattern})$")).map_err(|_| unmatched(pattern.as_str()))?;
        let mut names = all.keys().filter(|name| whole.is_match(name)).peekable();
        names.peek().ok_or_else(|| unmatched(pattern.as_str()))?;
        found.extend(names.cloned());
    }
    Ok(found.into_iter().collect())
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
