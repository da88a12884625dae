//! What a gateway does beside serving its clients, and the parts that each task gets.

use std::sync::Arc;

use verbatim_client::BoxFuture;

use crate::brokers::following;
use crate::failures::alarms;
use crate::logins::{passwords, reloading};
use crate::reports::standstills;
use crate::rules::follower::Follower;
use crate::shared::Shared;
use crate::start_warnings;
use crate::switching::preconnecting::Preconnecting;
use crate::switching::presence::Describing;

pub(crate) type Task = fn(&Shared) -> BoxFuture<'_, ()>;

/// The tasks that find the route and the rules, before any client is served.
pub(crate) const STARTING: [Task; 2] = [describe, follow_route];

pub(crate) const SERVING: [Task; 5] = [
    |all| Box::pin(following::keep_storing_ports(&all.clusters, &all.brokers)),
    |all| Box::pin(alarms::keep_raising(&all.clusters, &all.clients, &all.failures, &all.problems)),
    |all| Box::pin(all.looking().keep_looking(&all.problems)),
    |all| Box::pin(all.probes.keep_running(&all.clusters)),
    |all| Box::pin(following::keep_following(&all.clusters, &all.brokers, &all.problems)),
];

/// The tasks that a simulation lacks, because they need files or real time.
pub(crate) const UNSIMULATED: [Task; 4] = [
    |all| Box::pin(reloading::keep_reading(&all.authentication, &all.problems)),
    |all| Box::pin(passwords::keep_retiring(&all.clusters, &all.authentication, &all.problems)),
    |all| Box::pin(start_warnings::log(&all.clusters, &all.authentication)),
    |_| Box::pin(standstills::keep_watching()),
];

/// Returns a task that can be spawned.
pub(crate) fn owning(task: Task, shared: &Arc<Shared>) -> impl Future<Output = ()> + use<> {
    let shared = Arc::clone(shared);
    async move { task(&shared).await }
}

pub(crate) fn preconnect(all: &Shared) -> BoxFuture<'_, ()> {
    let Shared { clusters, brokers, authentication, arrivals, spares, .. } = all;
    Box::pin(Preconnecting { clusters, brokers, authentication, arrivals }.run(spares))
}

fn describe(all: &Shared) -> BoxFuture<'_, ()> {
    let Shared { clusters, brokers, authentication, clients, counters, spares, .. } = all;
    let describing = Describing { clusters, brokers, authentication, clients, counters, spares };
    Box::pin(describing.keep_describing(&all.problems, &all.continued, &all.is_serving))
}

fn follow_route(all: &Shared) -> BoxFuture<'_, ()> {
    let mut follower = Follower::new(&all.clusters, &all.modules, &all.rules, &all.problems);
    Box::pin(async move { match all.clusters.switch.run(&mut || follower.apply()).await {} })
}
