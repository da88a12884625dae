//! What an operator should know when a gateway starts, although it serves.

use std::collections::BTreeSet;

use verbatim_net::server::Protection;
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::names::all_of;
use verbatim_switch::ClusterLink;

use crate::clusters::{Clusters, own_config};
use crate::config::Config;
use crate::logins::{Authentication, Logins, certificates};

/// Returns the warnings for a gateway with these settings, without starting it.
pub async fn warnings(config: &Config) -> Vec<String> {
    let listener = &config.listener.protection;
    let metrics = config.metrics.as_ref().map(|(_, protection)| protection);
    let clusters = || [&config.cluster].into_iter().chain(&config.target);
    let certificates = certificates::all(listener, metrics, clusters().map(|access| &access.logins));
    let mut all = Vec::from_iter(certificates.iter().filter_map(|one| one.problem(now_ms())));
    for access in clusters() {
        let link = ClusterLink::new(&own_config(&access.own));
        all.extend(users_without_file(&link, &access.logins, listener).await);
        if config.target.is_some() {
            all.extend(link.shortcoming().await.ok().flatten().map(|found| found.text));
        } else if let Ok(Some(moved)) = link.moved_clients().await {
            all.push(format!("the gateway would not start, because {moved}; name it in --target"));
        }
    }
    all
}

pub(crate) async fn log(clusters: &Clusters, authentication: &Authentication) {
    let active = clusters.active();
    // Most clusters have users that never come to a gateway, such as those of the brokers.
    if let Some(text) =
        users_without_file(&active.link, authentication.at(active.role), &authentication.listener).await
    {
        tracing::info!("{}", text.escape_debug());
    }
    for side in Vec::from_iter(clusters.sides().filter(|_| clusters.target.is_some())) {
        if let Ok(Some(found)) = side.link.shortcoming().await {
            tracing::warn!("{}", found.text);
        }
    }
}

/// Describes the cluster's SCRAM users that have no login file. Needs Describe on the cluster.
async fn users_without_file(link: &ClusterLink, logins: &Logins, listener: &Protection) -> Option<String> {
    listener.mechanisms().find(|name| name.starts_with("SCRAM"))?;
    let users = BTreeSet::from_iter(link.cluster.scram_users().await.ok()?.into_keys().map(|(user, _)| user));
    let lacking = &users - &logins.names().into_iter().chain(logins.own.user()).collect();
    (!lacking.is_empty()).then(|| {
        format!(
            "these SCRAM users of {} have no file in --{}, and cannot use the gateway: {}",
            link.address(),
            logins.option("logins"),
            all_of(lacking)
        )
    })
}
