//! Lets a host leave its cluster when `verbatim cluster leave` requests it.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::timeout;
use verbatim_broker::{Broker, Departure};
use verbatim_modules::Requester;

use super::super::control::Response;

/// The interval at which a request checks whether its client is still connected.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Sends the response to a request: progress messages, then a final one.
type Responses = UnboundedSender<Response>;

struct Request {
    dry_run: bool,
    responses: Responses,
}

/// Passes requests on to the task that runs the host.
pub(super) struct Requests(UnboundedSender<Request>);

/// Receives the requests.
pub(super) struct Requested(UnboundedReceiver<Request>);

pub(super) fn requests() -> (Requests, Requested) {
    let (sender, receiver) = unbounded_channel();
    (Requests(sender), Requested(receiver))
}

impl Requests {
    /// Requests to leave the cluster, and waits for the result. If the client disconnects while partitions are being moved, the
    /// host stays.
    pub(super) fn request(&self, dry_run: bool, requester: &dyn Requester) -> Response {
        let (responses, mut answered) = unbounded_channel();
        if self.0.send(Request { dry_run, responses }).is_err() {
            return Response::Failed("the host is shutting down".to_owned());
        }
        while !requester.is_disconnected() {
            match Handle::current().block_on(async { timeout(CHECK_INTERVAL, answered.recv()).await }) {
                Ok(Some(Response::Progress(text))) => requester.report(text),
                Ok(Some(response)) => return response,
                Ok(None) => return Response::Failed("the host stopped before it had left".to_owned()),
                Err(_) => {}
            }
        }
        Response::Failed("the client has disconnected".to_owned())
    }
}

/// A host whose partitions are on other brokers.
pub(super) struct Leaving {
    departure: Departure,
    responses: Responses,
}

impl Requested {
    /// Waits for requests until one succeeds in moving all partitions to other brokers.
    pub(super) async fn moved_away(&mut self, broker: &Broker) -> Leaving {
        loop {
            let Some(Request { dry_run, responses }) = self.0.recv().await else {
                std::future::pending().await
            };
            if dry_run {
                let _ = responses.send(match broker.check_departure().await {
                    Ok(count) => Response::Done(serde_json::json!({ "partitions": count, "left": false })),
                    Err(error) => Response::Failed(error.to_string()),
                });
                continue;
            }
            let report = |left: usize, awaited: &BTreeSet<i32>| {
                let awaited: Vec<String> = awaited.iter().map(ToString::to_string).collect();
                let text = match awaited.as_slice() {
                    [] => format!("moving partitions to other brokers: {left} left"),
                    awaited => format!(
                        "moving partitions to other brokers: {left} left; waiting until these brokers are in sync: {}",
                        awaited.join(", ")
                    ),
                };
                let _ = responses.send(Response::Progress(text));
            };
            let moved = tokio::select! {
                moved = broker.move_away(&report) => moved,
                () = responses.closed() => continue,
            };
            match moved {
                Ok(departure) => {
                    tracing::info!("all partitions are on other brokers: leaving the cluster");
                    let _ = responses.send(Response::Progress("stopping the host".to_owned()));
                    return Leaving { departure, responses };
                }
                Err(error) => {
                    let _ = responses.send(Response::Failed(error.to_string()));
                }
            }
        }
    }
}

impl Leaving {
    /// Removes the host from the cluster after its shutdown, and answers the request.
    pub(super) async fn finish(self) {
        let node = self.departure.node();
        let response = match self.departure.unregister().await {
            Ok(()) => {
                tracing::info!(node, "left the cluster");
                Response::Done(serde_json::json!({ "node": node, "left": true }))
            }
            Err(error) => {
                tracing::error!(%error, "the host is still registered");
                Response::Failed(error.to_string())
            }
        };
        // A client that did not wait finds the result in the cluster.
        let _ = self.responses.send(response);
    }
}
