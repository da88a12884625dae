//! The commands that let gateways serve again after a loss. They have a gateway's options, and serve no clients.

use std::collections::BTreeSet;

use verbatim_switch::{Assurances, ClusterLink, FailOver, FailedOver};

use crate::clusters::table::Table;
use crate::clusters::{Role, own_config};
use crate::config::{Access, Config};

/// The cluster that gateways may serve.
pub struct Recovered {
    /// Its addresses.
    pub cluster: String,
    /// Its topics with rules, and then its patterns.
    pub topics: Vec<String>,
}

impl Recovered {
    fn at(link: &ClusterLink) -> Self {
        let table = Table::new(link.settings(0).unwrap_or_default());
        let future = BTreeSet::from_iter(table.modules.patterns.iter().map(|pattern| pattern.as_topic().0));
        Self { cluster: link.address(), topics: table.topics().into_keys().chain(future).collect() }
    }
}

fn open(access: &Access) -> ClusterLink {
    ClusterLink::new(&own_config(&access.own))
}

/// Lets gateways serve a cluster whose topic has lost records.
///
/// # Errors
/// A cluster or its topic of the gateways cannot be used.
pub async fn accept_loss(config: &Config) -> anyhow::Result<Recovered> {
    let bootstrap = open(&config.cluster);
    let target = config.target.as_ref().map(open);
    bootstrap.accept_loss(target.as_ref()).await.map(Recovered::at)
}

/// Lets gateways serve the second of these clusters, because the first one is lost. Also returns true if a gateway has followed.
///
/// # Errors
/// The first cluster answers, the second cannot be used, or it is unknown what is lost.
pub async fn fail_over(
    [lost, survivor]: [&Access; 2],
    role_of_survivor: Role,
    assurances: Assurances,
    is_dry_run: bool,
) -> anyhow::Result<(Recovered, FailedOver, bool)> {
    let lost = &open(lost);
    let survivor = &open(survivor);
    let is_to_target = role_of_survivor == Role::Target;
    let command = FailOver { lost, survivor, is_to_target, assurances, is_dry_run };
    let result = command.run().await?;
    Ok((Recovered::at(survivor), result, !is_dry_run && command.is_followed().await))
}
