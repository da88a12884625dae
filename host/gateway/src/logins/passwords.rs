//! Decides which SCRAM passwords a user has: that of the cluster in use, and after a switch also the former one, until
//! the password at the cluster in use changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use verbatim_client::cluster::{Cluster, ClusterConfig};
use verbatim_net::server::ScramMechanism;
use verbatim_net::server::relay::{Password, UserKeys};
use verbatim_switch::{Client, Era};

use super::{Authentication, Logins};
use crate::clusters::{Clusters, Side};
use crate::reports::{Counters, Problems};

const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn scram_keys(
    clusters: &Clusters,
    authentication: &Authentication,
    counters: &Counters,
    mechanism: ScramMechanism,
    user: &str,
) -> UserKeys {
    let era = era_of(clusters, user);
    let logins = authentication.at(clusters.side(&era).role);
    let former = clusters.opposite_side(&era).filter(|_| era.accepts_former_password(user));
    match (
        logins.scram_keys(mechanism, user),
        former.and_then(|side| authentication.at(side.role).scram_keys(mechanism, user).ok()),
    ) {
        (Err(reason), None) => {
            counters.missing_logins.add((!logins.has(user)).into());
            Err(reason)
        }
        (current, former) => Ok(current.into_iter().chain(former).collect()),
    }
}

/// Adds to the reason of a refusal that the user may have shown a retired password.
pub(crate) fn explained(clusters: &Clusters, user: Option<&str>, reason: &str) -> String {
    let is_retired = |user| {
        let era = era_of(clusters, user);
        era.number > 0 && !era.accepts_former_password(user)
    };
    let hint = "; since its password has changed, that of the former cluster is no longer valid";
    format!("{reason}{}", if user.is_some_and(is_retired) { hint } else { "" })
}

fn era_of(clusters: &Clusters, user: &str) -> Arc<Era> {
    let eras = clusters.switch.gate.eras();
    let client = Client { principal: user.to_owned(), ..Client::default() };
    Arc::clone(eras.of_application(&client.application()))
}

/// Tells all gateways, also later ones, when a password has changed since the last switch.
pub(crate) async fn keep_retiring(clusters: &Clusters, authentication: &Authentication, problems: &Problems) {
    let Some(target) = &clusters.target else { return };
    let mut known = BTreeMap::<_, (Password, bool)>::new();
    loop {
        let mut failure = None;
        for side in [&clusters.bootstrap, target] {
            let logins = authentication.at(side.role);
            for user in logins.names() {
                let era = era_of(clusters, &user);
                let key = (side.role, user.clone());
                let Some(password) = logins.password(&user) else { continue };
                let decides = clusters.side(&era).role == side.role && era.accepts_former_password(&user);
                // After a fail-over, a login may never have worked. Correcting such a password must not retire the
                // former one.
                let is_replaced =
                    |(last, has_worked): &(_, bool)| *last != password && (*has_worked || !era.is_forced);
                if decides && known.get(&key).is_some_and(is_replaced) {
                    // A mistake in the file retires nothing.
                    if !is_accepted(side, logins, &user, &password).await {
                        continue;
                    }
                    if let Err(error) = era.retire_former_password(&user).await {
                        failure = Some(format!("the former password of {user} is still valid: {error:#}"));
                        continue;
                    }
                    tracing::info!(
                        user,
                        "a password has changed, so that of the former cluster is no longer valid"
                    );
                }
                known.insert(key, (password, logins.has_worked(&user)));
            }
        }
        problems.set(
            "passwords",
            failure,
            "Delete the user's file for the former cluster. The gateway keeps trying.",
        );
        sleep(INTERVAL).await;
    }
}

async fn is_accepted(side: &Side, logins: &Logins, user: &str, password: &Password) -> bool {
    let Ok(security) = logins.of(user, None) else { return false };
    let mut config = ClusterConfig { attempts_max: 1, ..side.cluster.config().clone() };
    config.client.security = security;
    let has_logged_in = Cluster::new(config).brokers().await.is_ok();
    // A refused login reads its file again, so another password may have succeeded. `reloading` reports invalid files.
    let _ = logins.refresh();
    has_logged_in && logins.password(user).as_ref() == Some(password)
}
