//! The gateway's own password and the secrets of its listener change while it runs.

use super::cluster::{Cluster, PATIENCE, SECRET};
use super::files::soon;
use super::setup::{Running, Setup};
use crate::runbooks::page::run_shell;
use anyhow::{Context as _, ensure};
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use std::fs;
use verbatim_net::client::ClientError;
use verbatim_tests::prometheus::Prometheus;
use verbatim_tests::secured_host::Issuer;
use verbatim_tests::wait_for;

/// Changes it at a broker that ends the gateway's sessions after some seconds.
pub(super) fn own_password(cluster: &Cluster) -> anyhow::Result<()> {
    let login = |word| cluster.password("SCRAM-SHA-256", "gateway", word);
    cluster.set_password("SCRAM-SHA-256", "gateway", "first")?;
    cluster.create("after-the-password")?;
    Setup { upstream: "BRIEF", own: login("first"), ..Setup::new(cluster, Vec::new()) }.run(|running| {
        fs::write(running.file_of("command-config"), login("second").replace("password=", "pasword="))?;
        cluster.set_password("SCRAM-SHA-256", "gateway", "second")?;
        running.reports("correct the changed client properties")?;
        fs::write(running.file_of("command-config"), login("second"))?;
        has_no_problem(running)?;
        running.gateway.logs("the cluster accepts them")?;
        soon(|| running.admits(&cluster.plain("shop"), "shop"))
    })
}

pub(super) fn listener(cluster: &Cluster) -> anyhow::Result<()> {
    let certificate = cluster.file(&fs::read_to_string(cluster.path("server.pem"))?)?;
    let keys = cluster.file("")?;
    let issuer = Issuer::new(keys.as_ref())?;
    let mut setup = Setup::new(cluster, vec![("till", cluster.plain("shop"))]);
    let password = cluster.file("first")?;
    setup.listener += &format!("ssl.keystore.password=${{file:{password}}}\n");
    setup.listener +=
        &format!("ssl.keystore.location={certificate}\nsasl.oauthbearer.jwks.endpoint.url=file://{keys}\n");
    setup.run(|running| {
        plain_passwords(running)?;
        issuer_keys(running, &issuer, &keys)?;
        expiry(running, &certificate)?;
        store_before_its_password(running, &certificate, &password)
    })?;
    fs::write(&keys, "an outage")?;
    setup.run(|running| {
        let error = running.connect(&token(cluster, &issuer)?).err().context("a login without keys")?;
        ensure!(matches!(error.downcast_ref(), Some(ClientError::Closed { .. })), "a final error: {error}");
        Ok(())
    })
}

fn plain_passwords(running: &Running<'_>) -> anyhow::Result<()> {
    let cluster = running.cluster;
    let file = running.file_of("listener-config");
    let changed = fs::read_to_string(&file)?.replace(&format!("till{SECRET}"), &format!("next{SECRET}"));
    fs::write(&file, "")?;
    running.reports("the previous secrets remain valid")?;
    running.admits(&cluster.plain("till"), "shop")?;
    fs::write(&file, changed)?;
    soon(|| running.admits(&cluster.password("PLAIN", "till", "next"), "shop"))?;
    running.refuses(&cluster.plain("till"))
}

fn token(cluster: &Cluster, issuer: &Issuer) -> anyhow::Result<String> {
    Ok(cluster.token_in(&cluster.file(&issuer.token("till", 3_600, None)?)?))
}

/// Begins with an outage, before any client has shown a token.
fn issuer_keys(running: &Running<'_>, issuer: &Issuer, keys: &str) -> anyhow::Result<()> {
    let first = token(running.cluster, issuer)?;
    fs::write(keys, "an outage")?;
    running.reports("token issuer")?;
    running.admits(&first, "shop")?;
    let next = token(running.cluster, &Issuer::new(keys.as_ref())?)?;
    soon(|| running.admits(&next, "shop"))?;
    running.refuses(&first)
}

fn expiry(running: &Running<'_>, file: &str) -> anyhow::Result<()> {
    let valid = fs::read(file)?;
    let key = KeyPair::generate()?;
    let mut expired = CertificateParams::default();
    let prometheus = Prometheus::watch(&[running.gateway.metrics_address()?])?;
    expired.not_after = date_time_ymd(2001, 1, 1);
    fs::write(file, key.serialize_pem() + &expired.self_signed(&key)?.pem())?;
    running.reports("the certificate in --listener-config has expired")?;
    let end = r#"verbatim_gateway_certificate_end_timestamp_seconds{option="listener-config",user=""}"#;
    ensure!(running.gateway.metric(end)? == 978_307_200);
    crate::kept::metrics::of_certificates_are_served_by(&running.gateway)?;
    ensure!(running.connect(&running.cluster.plain("shop")).is_err());
    running.reports("no TLS connection")?;
    prometheus.fires("HandshakesFail")?;
    prometheus.fires("CertificateExpires")?;
    fs::write(file, valid)?;
    running.admits(&running.cluster.plain("shop"), "shop")?;
    has_no_problem(running)
}

fn store_before_its_password(running: &Running<'_>, store: &str, password: &str) -> anyhow::Result<()> {
    let pair = running.cluster.path("server.pem");
    run_shell(&format!("openssl pkcs12 -export -in {pair} -out {store} -passout pass:second"))?.success()?;
    running.reports("ssl.keystore.password must be")?;
    fs::write(password, "second")?;
    has_no_problem(running)?;
    running.admits(&running.cluster.plain("shop"), "shop")
}

fn has_no_problem(running: &Running<'_>) -> anyhow::Result<()> {
    wait_for("end of all problems", PATIENCE, || {
        Ok((running.gateway.metric("verbatim_problems")? == 0).then_some(()))
    })
}
