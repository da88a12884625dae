//! Clusters with encryption and authentication: mirror and verifier support all methods of Kafka's own clients,
//! errors contain their cause, and no secrets are printed.

use crate::cluster::refused::is_refused;
use anyhow::{Context, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use verbatim_tests::client::Client;
use verbatim_tests::host::Home;
use verbatim_tests::kafka::maker::Maker;
use verbatim_tests::kafka::secured::{AWS_REGION, AWS_SECRET, PASSWORD, STORE_PASSWORD, Secured, USER};
use verbatim_tests::run::{self, Output};
use verbatim_tests::{programs, tools};

/// The time limit for a command.
const PATIENCE: Duration = Duration::from_secs(120);
/// A part of the token that does not occur in any other text.
const TOKEN_MARK: &str = "only-in-the-token";

#[test]
fn a_secured_cluster_is_copied_and_compared_with_every_method() -> anyhow::Result<()> {
    let Some(source) = Secured::shared()? else { return Ok(()) };
    let Some(mut maker) = Maker::start(&source.kafka.bootstrap(), 1)? else { return Ok(()) };
    let Some(groups) = tools::find("kafka-consumer-groups")? else { return Ok(()) };
    maker.run_all(
        "create orders 2 1 retention.ms=-1\nwrite orders 0 1 5 20\ntransact orders 1 1 9 commit one",
    )?;
    let of =
        ["--group", "readers", "--topic", "orders:0", "--reset-offsets", "--to-offset", "7", "--execute"];
    groups.succeed(&[&["--bootstrap-server", &source.kafka.bootstrap()][..], &of].concat())?;
    let home = Home::new()?;
    is_refused(&source.kafka, &home, &["--node-id=101"], "the cluster has an authorizer")?;
    let host = home.start()?;
    let mut printed = String::new();
    for (number, (protocol, properties)) in ways(source)?.iter().enumerate() {
        let file = properties_file(source, &format!("way-{number}"), protocol, properties)?;
        let address = source.address(protocol);
        let method = format!("{protocol} {properties}");
        let call = |command: &str, more: &[&str]| -> anyhow::Result<Output> {
            let fixed =
                ["--source", &address, "--source-command-config", &file, "--target", &host.bootstrap()];
            let topics = ["--topics", "orders", "--groups", "readers"];
            verbatim(source, &[&[command], &fixed[..], &topics, more].concat())
        };
        let copied = call("mirror", &["--once"])?;
        let compared = call("verify", &[])?;
        for output in [&copied, &compared] {
            ensure!(output.status.success(), "{method}\n{output}\n{}", source.kafka.log());
            printed.push_str(&output.to_string());
        }
        ensure!(compared.stdout.contains("readers"), "the group was not compared: {compared}");
    }
    contains_no_secret(&printed)?;
    // Amazon's own client can connect with the same properties, which proves that the broker checks them like
    // Amazon's brokers.
    let file = source.file("way-6.properties").display().to_string();
    let mut command = Command::new(groups.program());
    command.args(["--bootstrap-server", &source.address("SASL_SSL"), "--command-config", &file, "--list"]);
    let listed = run_with_aws(source, &mut command)?.success()?;
    ensure!(listed.trim() == "readers", "{listed}");
    host.stop()
}

/// Returns the `security.protocol` and the other properties for each method, with the names of Java clients and of
/// librdkafka, and with PKCS12, JKS and PEM stores.
fn ways(source: &Secured) -> anyhow::Result<Vec<(&'static str, String)>> {
    let file = |name: &str| source.file(name).display().to_string();
    let ca = file("ca.pem");
    let trust = file("trust.p12");
    let client = file("client.p12");
    let pem = file("client.pem");
    fs::write(source.file("password"), format!("{PASSWORD}\n"))?;
    fs::write(source.file("token"), token()?)?;
    let quoted = PASSWORD.replace('"', "\\\\\"");
    let jaas = format!(
        "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{USER}\" password=\"{quoted}\";"
    );
    let trust = format!("ssl.truststore.location={trust}\nssl.truststore.password={STORE_PASSWORD}");
    let librdkafka =
        format!("ssl.ca.location={ca}\nsasl.username={USER}\nsasl.password=${{file:{}}}", file("password"));
    Ok(vec![
        ("SASL_SSL", format!("sasl.mechanism=SCRAM-SHA-512\n{jaas}\n{trust}")),
        ("SASL_SSL", format!("sasl.mechanisms=PLAIN\n{librdkafka}")),
        (
            "SASL_SSL",
            format!(
                "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file://{}\n{trust}",
                file("token")
            ),
        ),
        ("SSL", format!("{trust}\nssl.keystore.location={client}\nssl.keystore.password={STORE_PASSWORD}")),
        ("SSL", format!("ssl.ca.location={ca}\nssl.certificate.location={pem}\nssl.key.location={pem}")),
        ("SASL_PLAINTEXT", format!("sasl.mechanism=SCRAM-SHA-256\n{jaas}")),
        ("SASL_SSL", format!("{}\n{trust}", aws("mirror"))),
        (
            "SSL",
            format!(
                "{trust}\nssl.keystore.location={}\nssl.keystore.password={STORE_PASSWORD}",
                file("client.jks")
            ),
        ),
    ])
}

/// Returns the properties for an AWS profile.
fn aws(profile: &str) -> String {
    let package = "software.amazon.msk.auth.iam";
    format!(
        "sasl.mechanism=AWS_MSK_IAM\n\
         sasl.jaas.config={package}.IAMLoginModule required awsProfileName=\"{profile}\";\n\
         sasl.client.callback.handler.class={package}.IAMClientCallbackHandler"
    )
}

/// Creates an unsigned token, which Kafka accepts by default.
fn token() -> anyhow::Result<String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let claims = format!(r#"{{"sub":"{USER}","iat":{now},"exp":{},"jti":"{TOKEN_MARK}"}}"#, now + 3_000);
    let encode = |text: &str| BASE64_URL_SAFE_NO_PAD.encode(text);
    Ok(format!("{}.{}.", encode(r#"{"alg":"none"}"#), encode(&claims)))
}

#[test]
fn a_mirror_reauthenticates_and_continues_when_its_permission_is_restored() -> anyhow::Result<()> {
    let Some(source) = Secured::start()? else { return Ok(()) };
    let Some(mut maker) = Maker::start(&source.kafka.bootstrap(), 1)? else { return Ok(()) };
    let short = format!("sasl.mechanism=PLAIN\nsasl.username={USER}\nsasl.password={PASSWORD}");
    // The sessions last three seconds and half a second, respectively.
    for (topic, (protocol, properties), pause) in
        [("long", ways(&source)?.remove(0), 2_000), ("short", ("SASL_PLAINTEXT", short), 700)]
    {
        if topic == "short" && !verbatim_tests::soak() {
            verbatim_tests::not_run("sessions of half a second, which `make soak` covers");
            continue;
        }
        maker.run(&format!("create {topic} 20 1 retention.ms=-1"))?;
        let file = properties_file(&source, topic, protocol, &properties)?;
        let mirrored = (source.address(protocol), file, Duration::from_millis(pause));
        stays_connected(&source, &mut maker, topic, mirrored).with_context(|| format!("{topic} sessions"))?;
    }
    Ok(())
}

/// Mirrors a topic that grows with pauses, then revokes the permission to read for some time. No connection may be
/// lost, and the missing permission must be reported once.
fn stays_connected(
    source: &Secured,
    maker: &mut Maker,
    topic: &str,
    (address, file, pause): (String, String, Duration),
) -> anyhow::Result<()> {
    let home = Home::new()?;
    let host = home.start()?;
    let log = source.file("mirror.log");
    let mut mirror = Command::new(programs::verbatim()?);
    mirror.args(["mirror", "--source", &address, "--source-command-config", &file]);
    mirror.args(["--target", &host.bootstrap(), "--topics", topic]).env("VERBATIM_LOG", "debug");
    let output = fs::File::create(&log)?;
    let mut mirror = mirror.stdout(output.try_clone()?).stderr(output).spawn()?;
    let copied = (1..=5).try_for_each(|round| {
        maker.run(&format!("write {topic} 0 {round} 1 10 enable.idempotence=false"))?;
        thread::sleep(pause);
        verbatim_tests::wait_for("records of the round", PATIENCE, || {
            Ok((Client::connect(host.address())?.latest((topic, 0)).is_ok_and(|(end, _)| end == round * 10))
                .then_some(()))
        })
    });
    let lines = || -> anyhow::Result<Vec<String>> {
        let text = fs::read_to_string(&log)?;
        Ok(text.lines().filter(|line| line.starts_with("20 partitions (")).map(str::to_owned).collect())
    };
    // Expect one line for all partitions, and one when the permission is granted again.
    let denied = copied.and_then(|()| {
        [(1, false), (2, true)].into_iter().try_for_each(|(number, allowed)| {
            source.let_read(allowed)?;
            verbatim_tests::wait_for("line about the right", PATIENCE, || {
                Ok((lines()?.len() >= number).then_some(()))
            })
        })
    });
    mirror.kill()?;
    mirror.wait()?;
    let text = fs::read_to_string(&log)?;
    denied.with_context(|| text.clone())?;
    ensure!(!text.contains("closed"), "a connection was lost: {text}");
    let lines = lines()?;
    let denied = lines.first().context("no line")?;
    let solved = lines.get(1).context("no line")?;
    ensure!(lines.len() == 2 && solved.contains(" are copied again"), "{lines:#?}");
    ensure!(denied.contains("TOPIC_AUTHORIZATION_FAILED (29); remedy: grant this user Read"), "{lines:#?}");
    contains_no_secret(&text)?;
    host.stop()
}

#[test]
fn errors_name_address_cause_and_remedy() -> anyhow::Result<()> {
    let Some(source) = Secured::shared()? else { return Ok(()) };
    let http = an_http_server()?;
    let file = |name: &str| source.file(name).display().to_string();
    let ca = format!("ssl.ca.location={}", file("ca.pem"));
    let sasl = |mechanism: &str, password: &str| {
        format!("sasl.mechanism={mechanism}\nsasl.username={USER}\nsasl.password={password}")
    };
    let named = source.address("SASL_SSL").replace("127.0.0.1", "localhost");
    let controller = fs::read_to_string(source.kafka.data().join("../broker-1.properties"))?;
    let controller = controller.lines().find_map(|line| line.strip_prefix("controller.quorum.voters=1@"));
    let controller = controller.context("no controller")?;
    let address = |protocol| source.address(protocol);
    for (server, protocol, properties, expected) in [
        (address("SSL"), "PLAINTEXT", String::new(), "expects TLS: set security.protocol=SSL"),
        (address("PLAINTEXT"), "SSL", ca.clone(), "does not speak TLS: set security.protocol=PLAINTEXT"),
        (http.clone(), "PLAINTEXT", String::new(), "speaks HTTP"),
        (http, "SSL", ca.clone(), "speaks HTTP"),
        (address("SASL_PLAINTEXT"), "PLAINTEXT", String::new(), "requires SASL authentication (PLAIN"),
        (address("PLAINTEXT"), "SASL_PLAINTEXT", sasl("PLAIN", "x"), "does not authenticate clients by SASL"),
        (controller.to_owned(), "PLAINTEXT", String::new(), "is a listener for controllers"),
        (
            address("SASL_SSL"),
            "SASL_SSL",
            format!("{ca}\n{}", sasl("PLAIN", "wrong-one")),
            "check the user, its password",
        ),
        (
            address("SASL_SSL"),
            "SASL_SSL",
            format!("{ca}\n{}", sasl("SCRAM-SHA-256", "wrong-one")),
            "as `alice` by SCRAM-SHA-256",
        ),
        (
            address("SASL_SSL"),
            "SASL_SSL",
            format!("{ca}\n{}", aws("wrong")),
            "by AWS_MSK_IAM (Access denied)",
        ),
        (address("SASL_SSL"), "SSL", String::new(), "is not trusted"),
        (named, "SSL", ca.clone(), "is not issued for `localhost`, only for 127.0.0.1"),
        (address("SSL"), "SSL", ca, "requires a client's certificate"),
    ] {
        let config = properties_file(source, "wrong", protocol, &properties)?;
        let output =
            verbatim(source, &["topic", "list", "--bootstrap-server", &server, "--command-config", &config])?;
        let text = output.to_string();
        ensure!(output.status.code() == Some(1) && text.contains(expected), "{expected}\n{text}");
        ensure!(
            output.stderr.lines().any(|line| line.starts_with("error: ") && line.contains(&server)),
            "{text}"
        );
        ensure!(!text.contains("wrong-one"), "{text}");
        contains_no_secret(&text)?;
    }
    Ok(())
}

/// Starts a server that answers each connection with an HTTP error, and ends with the test process.
fn an_http_server() -> anyhow::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            let mut bytes = [0; 1_024];
            // The client may have disconnected.
            let _ =
                stream.read(&mut bytes).and_then(|_| stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n"));
        }
    });
    Ok(address)
}

fn properties_file(source: &Secured, name: &str, protocol: &str, properties: &str) -> anyhow::Result<String> {
    let file: PathBuf = source.file(&format!("{name}.properties"));
    fs::write(&file, format!("# a comment\nsecurity.protocol={protocol}\n{properties}\n"))?;
    Ok(file.display().to_string())
}

fn verbatim(source: &Secured, arguments: &[&str]) -> anyhow::Result<Output> {
    let mut command = Command::new(programs::verbatim()?);
    run_with_aws(source, command.args(arguments).env("VERBATIM_LOG", "trace"))
}

fn run_with_aws(source: &Secured, command: &mut Command) -> anyhow::Result<Output> {
    let profiles = ("AWS_SHARED_CREDENTIALS_FILE", source.file("aws").display().to_string());
    run::run_within(command.env(profiles.0, profiles.1).env(AWS_REGION.0, AWS_REGION.1), b"", PATIENCE)
}

fn contains_no_secret(text: &str) -> anyhow::Result<()> {
    let encoded = token()?;
    let claims = encoded.split('.').nth(1).and_then(|claims| claims.get(..12)).context("no claims")?;
    for secret in [PASSWORD, "alice's secret", STORE_PASSWORD, TOKEN_MARK, claims, AWS_SECRET, "aws/session"]
    {
        let at = text.find(secret);
        ensure!(
            at.is_none(),
            "a secret is printed: {:?}",
            at.and_then(|at| text.get(at.saturating_sub(200)..at))
        );
    }
    Ok(())
}
