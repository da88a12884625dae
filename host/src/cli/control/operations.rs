//! The operations that a host or a direct mirror offers to operators.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use verbatim::modules::{Bound, Modules, Requester, Swap, SwapError, Topics};

use super::server::Handler;
use super::{Operation, Response};

/// Returns a function that processes requests with these modules and the topics that select them. Requests to leave the cluster
/// are passed on.
pub(in super::super) fn handler(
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
            let shadow = shadow.map(|bound| match bound {
                super::Bound::Ms(ms) => Bound::Time(Duration::from_millis(ms)),
                super::Bound::Requests(requests) => Bound::Requests(requests),
            });
            let swap = Swap { name: &name, module: &module, kafka, shadow, dry_run, force };
            ended(modules.swap(&swap, &choosing, requester))
        }
    })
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
