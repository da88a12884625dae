//! The rows of the manual's table of logins, and the clients that it leaves out.

use super::cluster::{Cluster, SECRET};
use super::files::soon;
use super::programs::{Programs, old_python};
use super::raw::Raw;
use super::setup::{Running, Setup, is_disconnected};
use anyhow::ensure;
use verbatim_protocol::messages::{
    MetadataRequest, ProduceRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use verbatim_tests::client::Client;
use verbatim_tests::kafka::secured::make_authority;
use verbatim_tests::secured_host::Issuer;

pub(super) fn sasl(cluster: &Cluster, programs: &Programs) -> anyhow::Result<()> {
    let logins = vec![
        ("shop", cluster.scram("shop", "shop")),
        ("till", cluster.password("SCRAM-SHA-256", "shop", "shop")),
        ("robot", cluster.token("audit")?),
    ];
    Setup::new(cluster, logins).run(|running| {
        let rows = [
            ("SCRAM-SHA-256", "shop", "shop"),
            ("SCRAM-SHA-512", "shop", "shop"),
            ("PLAIN", "till", "shop"),
            ("PLAIN", "audit", "audit"),
        ];
        for (mechanism, name, user) in rows {
            let properties = cluster.password(mechanism, name, name);
            running.admits(&properties, user)?;
            programs.java(running, &properties, user)?;
            let address = running.gateway.bootstrap();
            let topics =
                old_python([&address, &cluster.path("ca.pem"), mechanism, name, &format!("{name}{SECRET}")])?;
            ensure!(topics.contains(&format!("of-{user}")), topics);
            programs.librdkafka(running, &Programs::password(mechanism, name), user)?;
        }
        for (name, user) in [("till", "shop"), ("robot", "audit"), ("audit", "audit")] {
            running.admits(&cluster.token(name)?, user)?;
        }
        programs.java(running, &cluster.token("audit")?, "audit")
    })
}

pub(super) fn refusals(cluster: &Cluster, programs: &Programs) -> anyhow::Result<()> {
    let logins = vec![
        ("shop", cluster.scram("shop", "shop")),
        ("audit", cluster.password("PLAIN", "audit", "outdated")),
        ("robot", cluster.token("audit")?),
        ("ANONYMOUS", cluster.plain("shop")),
    ];
    Setup::new(cluster, logins).run(|running| {
        before_the_login(running)?;
        for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] {
            // The broker would accept the second one. The file of the third has no password.
            for (user, word) in [("shop", "wrong"), ("gateway", "gateway"), ("robot", "robot")] {
                running.refuses(&cluster.password(mechanism, user, word))?;
            }
        }
        let other = Issuer::new(cluster.path("other.json").as_ref())?;
        for token in [other.token("shop", 3_600, None)?, cluster.issuer.token("shop", -600, None)?] {
            running.refuses(&cluster.token_in(&cluster.file(&token)?))?;
        }
        // Only the broker refuses these.
        let foreign = cluster.file(&cluster.issuer.token("guest", 3_600, Some("another issuer"))?)?;
        for (user, properties) in [
            ("audit", cluster.scram("audit", "outdated")),
            ("audit", cluster.plain("audit")),
            ("stranger", cluster.plain("stranger")),
            ("guest", cluster.token_in(&foreign)),
        ] {
            running.refuses(&properties)?;
            running.reports(&format!("client User:{user}"))?;
        }
        soon(|| {
            let count = running.gateway.metric("verbatim_gateway_failed_logins_total")?;
            ensure!(count == 18, "{count} failed logins");
            Ok(())
        })?;
        for user in ["stranger", "shop"] {
            let login = [
                &running.gateway.bootstrap(),
                &cluster.path("ca.pem"),
                "PLAIN",
                user,
                &format!("stranger{SECRET}"),
            ];
            ensure!(old_python(login)?.trim() == "refused");
        }
        programs.are_refused(running, "PLAIN", "stranger")?;
        programs.are_refused(running, "SCRAM-SHA-512", "audit")?;
        // A connection keeps its user.
        let client = running.connect(&cluster.token("robot")?)?;
        client.call(&SaslHandshakeRequest::default().with_mechanism("PLAIN".into()))?;
        let message = format!("\0shop\0shop{SECRET}");
        let changed = client.call(&SaslAuthenticateRequest::default().with_auth_bytes(message.into()))?;
        ensure!(changed.error_code == 58, "{changed:?}");
        is_disconnected(&client)?;
        running.admits(&cluster.plain("shop"), "shop")
    })
}

/// Checks that nothing is forwarded before the last step of a login, although there is a file for anonymous clients.
fn before_the_login(running: &Running<'_>) -> anyhow::Result<()> {
    let connect = || Raw::connect(running, running.gateway.address());
    ensure!(running.connect("security.protocol=PLAINTEXT").is_err(), "a connection without TLS");
    connect()?.is_closed_by(&MetadataRequest::default())?;
    connect()?.is_closed_by(&ProduceRequest::default().with_acks(1))?;
    connect()?
        .begin("SCRAM-SHA-512", "n,,n=shop,r=nonce".to_owned())?
        .is_closed_by(&MetadataRequest::default())?;
    ensure!(running.gateway.metric("verbatim_gateway_requests_total")? == 0);
    Ok(())
}

/// Checks certificates at the gateway, with SASL at the cluster.
pub(super) fn certificates(cluster: &Cluster, programs: &Programs) -> anyhow::Result<()> {
    let setup = Setup::new(cluster, vec![("CN=mirror", cluster.plain("shop"))]);
    Setup { listen: "SSL://127.0.0.1:0", listener: "ssl.client.auth=requested".to_owned(), ..setup }.run(
        |running| {
            running.admits(&cluster.certificate("client.pem"), "shop")?;
            programs.java(running, &cluster.certificate("client.pem"), "shop")?;
            let file = cluster.path("client.pem");
            let properties =
                format!("security.protocol=SSL\nssl.key.location={file}\nssl.certificate.location={file}\n");
            programs.librdkafka(running, &properties, "shop")?;
            for (name, properties) in
                [("CN=server", cluster.certificate("server.pem")), ("ANONYMOUS", cluster.trust("SSL"))]
            {
                running.disconnects(&properties)?;
                running.reports(&format!("no file {name}.properties"))?;
            }
            let other = tempfile::tempdir()?;
            make_authority(other.path())?;
            let same_name = running
                .security(&cluster.certificate(&other.path().join("client.pem").display().to_string()))?;
            let served = Client::connect_with(running.gateway.address(), same_name)
                .and_then(|client| client.brokers());
            ensure!(served.is_err(), "a certificate of another authority is accepted");
            Ok(())
        },
    )
}

/// Checks a cluster that knows the gateway by its certificate, which no client may borrow.
pub(super) fn certificates_at_the_cluster(cluster: &Cluster) -> anyhow::Result<()> {
    let own = cluster.certificate("server.pem");
    let client = cluster.certificate("client.pem");
    let with_both = Setup::new(cluster, vec![("audit", cluster.plain("audit"))]);
    Setup { own: own.clone() + &with_both.own, ..with_both }.run(|running| {
        running.admits(&cluster.plain("audit"), "audit")?;
        running.refuses(&cluster.plain("shop"))
    })?;
    let logins = vec![("till", client.clone()), ("mirror", client.clone()), ("audit", cluster.trust("SSL"))];
    let setup = Setup { upstream: "SSL", own: own.clone(), ..Setup::new(cluster, logins) };
    setup.run(|running| {
        running.admits(&cluster.plain("till"), "mirror")?;
        running.refuses(&cluster.plain("shop"))?;
        running.refuses(&cluster.token("shop")?)?;
        running.reports("no file shop.properties")?;
        let served = running.connect(&cluster.plain("audit")).and_then(|client| client.brokers());
        ensure!(served.is_err(), "a file without a certificate is enough");
        Ok(())
    })?;
    let listener = "ssl.client.auth=requested\nssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/".to_owned();
    Setup { listen: "SSL://127.0.0.1:0", listener, ..setup }.run(|running| {
        running.admits(&client, "mirror")?;
        running.disconnects(&own)?;
        running.disconnects(&cluster.trust("SSL"))
    })
}

pub(super) fn anonymous(cluster: &Cluster, programs: &Programs) -> anyhow::Result<()> {
    let setup = Setup::new(cluster, vec![("ANONYMOUS", cluster.plain("audit"))]);
    Setup { listen: "127.0.0.1:0", ..setup }.run(|running| {
        let properties = "security.protocol=PLAINTEXT\n";
        running.admits(properties, "audit")?;
        programs.java(running, properties, "audit")?;
        programs.librdkafka(running, properties, "audit")
    })
}
