//! Secured listeners of a host: every method of authentication, its refusal, renewed certificates and sessions, and clients that
//! never authenticate.

mod handshakes;

use crate::gateway_secured::programs::old_python;
use anyhow::{Context, ensure};
use std::fs;
use std::time::{Duration, Instant};
use verbatim_protocol::messages::MetadataRequest;
use verbatim_tests::client::{Client, with_brief_sessions};
use verbatim_tests::secured_host::{ADMIN, PASSWORD, SESSION_MS, SecuredHost};
use verbatim_tests::{BesideLog as _, tools};

#[test]
fn an_old_client_logs_in_without_headers() -> anyhow::Result<()> {
    let Some(secured) = SecuredHost::start()? else { return Ok(()) };
    let address = secured.address("SASL_SSL");
    let authority = secured.file("ca.pem").display().to_string();
    for password in [PASSWORD, "wrong"] {
        let printed = old_python([&address, &authority, "SCRAM-SHA-512", ADMIN, password])?;
        ensure!((printed.trim() == "refused") == (password == "wrong"), secured.host.log());
    }
    Ok(())
}

#[test]
fn clients_are_identified_by_every_method() -> anyhow::Result<()> {
    let Some(secured) = SecuredHost::start()? else { return Ok(()) };
    let Some(acls) = tools::find("kafka-acls")? else { return Ok(()) };
    let admin = secured.properties("SASL_SSL", "SCRAM-SHA-512", ADMIN, PASSWORD);
    let config = secured.client_config("scram", &admin)?;
    let server = ["--bootstrap-server", &secured.address("SASL_SSL"), "--command-config", &config];
    secured.connect("SASL_SSL", admin)?.create_topic("orders", 1, &[])?;
    let client = secured.file("client.pem").display().to_string();
    let token = |name: &str, token: String| -> anyhow::Result<Vec<(String, String)>> {
        let file = secured.file(name);
        fs::write(&file, token)?;
        let url = format!("file://{}", file.display());
        Ok(secured.with_authority(&[
            ("security.protocol", "SASL_SSL"),
            ("sasl.mechanism", "OAUTHBEARER"),
            ("sasl.oauthbearer.token.endpoint.url", &url),
        ]))
    };
    let certificate = secured.with_authority(&[
        ("security.protocol", "SSL"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &client),
    ]);
    let by_token = token("token", secured.token("by-token", 60, None)?)?;
    for (protocol, user, properties) in
        [("SSL", "by-certificate-mirror", certificate), ("SASL_SSL", "by-token", by_token)]
    {
        let client = secured.connect(protocol, properties)?;
        ensure!(!sees(&client)?, "{user} has no permission yet");
        let principal = format!("User:{user}");
        let allowed =
            ["--add", "--allow-principal", &principal, "--operation", "Describe", "--topic", "orders"];
        acls.succeed(&[&server[..], &allowed].concat())?;
        ensure!(sees(&client)?, "{user}: {}", secured.host.log());
    }
    for (protocol, mechanism) in
        [("SASL_PLAINTEXT", "PLAIN"), ("SASL_PLAINTEXT", "SCRAM-SHA-256"), ("SASL_SSL", "SCRAM-SHA-512")]
    {
        let properties = |password| secured.properties(protocol, mechanism, ADMIN, password);
        ensure!(sees(&secured.connect(protocol, properties(PASSWORD))?)?, "{mechanism}");
        let refused = secured.connect(protocol, properties("wrong"));
        let refused = refused.err().with_context(|| format!("{mechanism} accepts a wrong password"))?;
        ensure!(format!("{refused:#}").contains("check the user"), "{refused:#}");
    }
    for (name, wrong) in [
        ("expired", secured.token("by-token", -600, None)?),
        ("foreign", secured.token("by-token", 60, Some("https://other.example"))?),
        ("anonymous", secured.token("by-token", 60, Some(""))?),
        ("none", "e30.e30.".to_owned()),
    ] {
        ensure!(secured.connect("SASL_SSL", token(name, wrong)?).is_err(), "a token is accepted: {name}");
    }
    let anonymous = secured.with_authority(&[("security.protocol", "SSL")]);
    ensure!(secured.connect("SSL", anonymous).is_err(), "a certificate is required");
    ensure!(!secured.host.log().contains(PASSWORD), "the log contains a password");
    secured.host.stop()
}

/// Returns true if the client may see the topic.
fn sees(client: &Client) -> anyhow::Result<bool> {
    let response = client.call(&MetadataRequest::default().with_topics(None))?;
    Ok(response.topics.iter().any(|topic| topic.name.as_ref().is_some_and(|name| name.as_str() == "orders")))
}

#[test]
fn sessions_and_certificates_are_renewed() -> anyhow::Result<()> {
    let Some(secured) = SecuredHost::start()? else { return Ok(()) };
    let properties = |protocol| secured.properties(protocol, "SCRAM-SHA-256", ADMIN, PASSWORD);
    with_brief_sessions(|| {
        let client = secured.connect("SASL_PLAINTEXT", properties("SASL_PLAINTEXT"))?;
        let started = Instant::now();
        while started.elapsed() < Duration::from_millis(SESSION_MS * 2) {
            client.call(&MetadataRequest::default()).beside("the host", || secured.host.log())?;
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    })?;
    let client = secured.connect("SASL_SSL", properties("SASL_SSL"))?;
    // The new certificate has another authority, which only new clients must trust.
    verbatim_tests::kafka::secured::make_authority(&secured.file(""))?;
    client.call(&MetadataRequest::default())?;
    secured.connect("SASL_SSL", properties("SASL_SSL"))?.call(&MetadataRequest::default())?;
    secured.host.stop()
}

/// The suite `clients` connects all other clients in this way.
#[test]
fn kcat_connects_with_tls_and_scram() -> anyhow::Result<()> {
    let (Some(kcat), Some(secured)) = (tools::find("kcat")?, SecuredHost::start()?) else { return Ok(()) };
    let admin = secured.connect("SASL_SSL", secured.properties("SASL_SSL", "PLAIN", ADMIN, PASSWORD))?;
    let [address, authority, user, password] = secured.login();
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        admin.create_topic(mechanism, 1, &[])?;
        let properties = [
            ("security.protocol", "SASL_SSL"),
            ("ssl.ca.location", &authority),
            ("sasl.mechanism", mechanism),
            ("sasl.username", &user),
            ("sasl.password", &password),
        ];
        let config =
            secured.client_config("kcat", &properties.map(|(name, value)| (name.into(), value.into())))?;
        let run = |mode: &[&str], input: &[u8]| {
            let arguments = [mode, &["-F", &config, "-b", &address, "-t", mechanism]].concat();
            kcat.succeed_with(&arguments, input).beside("the host", || secured.host.log())
        };
        run(&["-P"], b"one\ntwo\n")?;
        let read = run(&["-C", "-e", "-q"], b"")?;
        ensure!(read == "one\ntwo\n", "{mechanism}: {read}");
    }
    secured.host.stop()
}
