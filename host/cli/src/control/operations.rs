//! The operations that a host, a gateway or a direct mirror offers to operators.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use verbatim_broker::patterns::{Pattern, Patterns};
use verbatim_modules::site::Site;
use verbatim_modules::{
    Bound, DeployError, Deployed, Deployment, ModeChange, Modules, Requester, Status, Swap, SwapError, Topics,
};
use verbatim_monitor::Health;

use super::selection::{Future, select};
use super::server::Handler;
use super::{Operation, Response};

/// The configs of each topic, and the patterns for future ones.
type Configs = (BTreeMap<String, verbatim_modules::site::Properties>, Patterns);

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
    configs: impl Fn() -> Configs + Send + Sync + 'static,
    readiness: impl Fn() -> Health + Send + Sync + 'static,
) -> Arc<Handler> {
    Arc::new(move |ask, module, requester| match ask {
        Operation::Readiness => {
            let Health { is_good, text, .. } = readiness();
            done((is_good, text))
        }
        Operation::Status => status(&modules, &configs()),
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
        Operation::Status => {
            status(modules, &(choosing.configs(), choosing.site().map(Site::patterns).unwrap_or_default()))
        }
        Operation::History { name } => ended(modules.history(&name)),
        Operation::Rollback { name, force, dry_run } => {
            ended(modules.roll_back_or_check(&name, force, dry_run, choosing, requester))
        }
        Operation::Swap { name, kafka, shadow, dry_run, force, .. } => {
            let swap = Swap { name: &name, module, kafka, shadow: shadow.map(bound), dry_run, force };
            ended(modules.swap(&swap, choosing, requester))
        }
        Operation::Deploy {
            name,
            topics,
            exclude,
            future_topics,
            config,
            masks,
            watch,
            strict,
            shadow,
            dry_run,
            force,
            ..
        } => {
            let future = if future_topics { Future::Covered } else { Future::Ignored };
            let site = choosing.site().filter(|_| !topics.is_empty());
            deployed(select((&topics, &exclude), future, choosing, requester).and_then(|(topics, scope)| {
                let note = site.and_then(|site| note_on_future(future_topics, site));
                note.into_iter().for_each(|note| requester.report(note.to_owned()));
                let mut deployment = Deployment::new(module);
                deployment.name = name;
                deployment.keys = config;
                deployment.masks = masks;
                deployment.watch = watch;
                deployment.topics = topics;
                deployment.future = scope;
                deployment.shadow = shadow.map(bound);
                deployment.dry_run = dry_run;
                deployment.force = force;
                deployment.strict = strict;
                modules.deploy(&deployment, choosing, requester)
            }))
        }
        Operation::Mode { name, topics, watch, dry_run, force } => {
            let only = (!topics.is_empty())
                .then(|| select((&topics, &[]), Future::Kept(&name), choosing, requester));
            let change = |only| ModeChange { name: &name, only, watch, dry_run, force };
            deployed(
                only.transpose().and_then(|only| modules.change_mode(&change(only), choosing, requester)),
            )
        }
        Operation::Remove { name, topics, dry_run, .. } if topics.is_empty() => {
            deployed(modules.remove_or_check(&name, &[], dry_run, choosing, requester))
        }
        Operation::Remove { name, topics, exclude, dry_run } => {
            deployed(select((&topics, &exclude), Future::Kept(&name), choosing, requester).and_then(
                |(topics, scope)| modules.take_off(&name, (&topics, &scope), dry_run, choosing, requester),
            ))
        }
    }
}

fn bound(bound: super::Bound) -> Bound {
    match bound {
        super::Bound::Ms(ms) => Bound::Time(Duration::from_millis(ms)),
        super::Bound::Requests(requests) => Bound::Requests(requests),
    }
}

/// Returns a note if the topics of a deployment may be mistaken for all that will ever match.
fn note_on_future(future_topics: bool, site: &dyn Site) -> Option<&'static str> {
    match (future_topics, site.forwards()) {
        (true, false) if site.is_in_cluster() => Some("note: in a cluster, modules judge only copies"),
        (false, forwards) if forwards || !site.patterns().is_empty() => Some(
            "note: this deployment does not concern topics that are created later; add --future-topics for these",
        ),
        _ => None,
    }
}

/// Returns the status of each module with its topics and patterns.
fn status(modules: &Modules, (configs, patterns): &Configs) -> Response {
    #[derive(Serialize)]
    struct Shown {
        #[serde(flatten)]
        status: Status,
        patterns: Vec<serde_json::Value>,
        topics: Vec<serde_json::Value>,
        watched: Vec<serde_json::Value>,
    }
    let shown = |status: Status| {
        let (topics, watched) = modules.usage(&status.name, configs, patterns);
        Shown { patterns: patterns.of(&status.name).map(Pattern::shown).collect(), topics, watched, status }
    };
    done(Vec::from_iter(modules.status().into_iter().map(shown)))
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
