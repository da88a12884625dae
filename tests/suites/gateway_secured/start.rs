//! The errors of gateways that cannot serve a secured cluster.

use super::cluster::{Cluster, NEEDED, STORE};
use super::setup::Setup;
use anyhow::{Context as _, ensure};

const FAILURE: i32 = 1;
const USAGE: i32 = 2;

/// Checks that each permission in the manual is needed. The topic of the gateways must not exist yet.
pub(super) fn permissions(cluster: &Cluster) -> anyhow::Result<()> {
    let manual = std::fs::read_to_string(verbatim_tests::workspace().join("docs/operate/permissions.md"))?;
    let listed = NEEDED.map(|(name, _)| name);
    for row in [&format!("| topic `{STORE}` | {} |", listed.join(", ")), "| topics with rules | Read |"] {
        ensure!(manual.contains(row), "the manual has no row {row}");
    }
    let of = |user: &str| Setup { own: cluster.plain(user), ..Setup::new(cluster, Vec::new()) };
    of("audit").fails(FAILURE, &[&["grant", STORE], &listed[..]].concat())?;
    for name in listed {
        of(&format!("no_{name}")).fails(FAILURE, &["grant", STORE, name]).context(name)?;
    }
    Ok(())
}

pub(super) fn options(cluster: &Cluster) -> anyhow::Result<()> {
    let usual = || Setup::new(cluster, Vec::new());
    let shop = cluster.plain("shop");
    let no_login = ["the cluster requires a login", "--logins", "ANONYMOUS.properties"];
    Setup { listen: "127.0.0.1:0", ..usual() }.fails(USAGE, &no_login)?;
    Setup { listen: "127.0.0.1:0", logins: vec![("shop", shop.clone())], ..usual() }
        .fails(USAGE, &no_login)?;
    Setup { upstream: "SSL", own: cluster.certificate("server.pem"), ..usual() }.fails(USAGE, &no_login)?;
    Setup { listener: "sasl.enabled.mechanisms=SCRAM-SHA-512".to_owned(), ..usual() }
        .fails(USAGE, &["--logins"])?;
    // For lack of --advertise, this address would not be opened even without the check.
    Setup { listen: "0.0.0.0:0", ..usual() }.fails(USAGE, &["must have a protocol", "SASL_SSL://"])?;
    Setup { listen: "SASL_PLAINTEXT://127.0.0.1:0", ..usual() }
        .fails(USAGE, &["--listener-config is required"])?;
    Setup::new(cluster, vec![("shop", shop.replace("password=", "pasword="))])
        .fails(USAGE, &["shop.properties", "password"])?;
    Setup { own: cluster.password("PLAIN", "gateway", "wrong"), ..usual() }
        .fails(FAILURE, &["`gateway`", "password"])?;
    for own in [String::new(), cluster.trust("SSL")] {
        Setup { own, listen: "127.0.0.1:0", ..usual() }.fails(FAILURE, &["security.protocol"])?;
    }
    Ok(())
}
