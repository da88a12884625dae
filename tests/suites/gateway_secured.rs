//! Gateways before a broker with TLS, SASL and an authorizer. Their user has only the permissions that the manual lists.

mod cluster;
mod files;
mod logins;
pub(crate) mod programs;
mod raw;
mod rules;
mod secrets;
mod sessions;
mod setup;
mod start;

use self::cluster::Cluster;
use self::programs::Programs;
use verbatim_tests::parts::{Part, in_lanes, together};

const SUITE: &str = "gateway_secured";

#[test]
fn each_client_has_only_its_own_permissions() -> anyhow::Result<()> {
    let Some(programs) = &Programs::find()? else { return Ok(()) };
    let Some(cluster) = &Cluster::start()? else { return Ok(()) };
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        verbatim_tests::not_run("the commands of another user, which only root can start");
    }
    let first = together(SUITE, vec![("permissions", Box::new(|| start::permissions(cluster)))]);
    let parts: Vec<Part<'_>> = vec![
        ("sessions", Box::new(|| sessions::renewals(cluster, programs))),
        ("files", Box::new(|| files::changes(cluster))),
        ("sasl", Box::new(|| logins::sasl(cluster, programs))),
        ("refusals", Box::new(|| logins::refusals(cluster, programs))),
        ("certificates", Box::new(|| logins::certificates(cluster, programs))),
        ("certificates-at-the-cluster", Box::new(|| logins::certificates_at_the_cluster(cluster))),
        ("anonymous", Box::new(|| logins::anonymous(cluster, programs))),
        ("rotation", Box::new(|| files::rotation(cluster))),
        ("own-password", Box::new(|| secrets::own_password(cluster))),
        ("listener", Box::new(|| secrets::listener(cluster))),
        ("options", Box::new(|| start::options(cluster))),
    ];
    let others = in_lanes(SUITE, 3, parts);
    // Each gateway that starts later would compile the rule.
    let last = together(SUITE, vec![("rules", Box::new(|| rules::with_acls(cluster, programs, is_root)))]);
    first.and(others).and(last)
}
