//! A gateway before the secured cluster, and the checks of its clients.

use super::cluster::{Cluster, PATIENCE, STORE, plain_users};
use anyhow::{Context as _, bail, ensure};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;
use verbatim_net::client::{ClientError, Security};
use verbatim_protocol::messages::MetadataRequest;
use verbatim_tests::client::{Client, Response};
use verbatim_tests::exact::batch;
use verbatim_tests::gateway::Gateway;
use verbatim_tests::{BesideLog as _, programs, run, wait_for};

pub(super) const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

/// The options of a gateway.
pub(super) struct Setup<'a> {
    pub(super) cluster: &'a Cluster,
    /// The broker's listener.
    pub(super) upstream: &'a str,
    /// The gateway's own client properties.
    pub(super) own: String,
    pub(super) listen: &'a str,
    /// Further properties of a secured listener.
    pub(super) listener: String,
    /// The names and texts of the files in `--logins`. Without any, the option is left out.
    pub(super) logins: Vec<(&'a str, String)>,
}

pub(super) struct Running<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) gateway: Gateway,
    logins: TempDir,
}

impl<'a> Setup<'a> {
    /// Returns the options for SASL_SSL on both sides. The broker does not know the users `till` and `stranger`.
    pub(super) fn new(cluster: &'a Cluster, logins: Vec<(&'a str, String)>) -> Self {
        let own = cluster.plain("gateway");
        let listener = plain_users(&["shop", "audit", "till", "stranger"]);
        Self { cluster, upstream: "SASL_SSL", own, listen: "SASL_SSL://127.0.0.1:0", listener, logins }
    }

    fn command(&self) -> anyhow::Result<(Command, TempDir)> {
        let cluster = self.cluster;
        let logins = tempfile::tempdir()?;
        let mut command = Command::new(programs::verbatim()?);
        command.args([
            "gateway",
            "--bootstrap-server",
            &cluster.kafka.listener(1, self.upstream)?.to_string(),
        ]);
        let file = |option: &str, text: &str| {
            fs::write(logins.path().join(option), text).map(|()| logins.path().join(option))
        };
        command
            .args(["--listen", self.listen, "--source-command-config"])
            .arg(file("command-config", &self.own)?);
        if self.listen.contains("SSL://") {
            command
                .arg("--listener-config")
                .arg(file("listener-config", &(cluster.server() + &self.listener))?);
        }
        for (name, text) in &self.logins {
            fs::write(logins.path().join(format!("{name}.properties")), text)?;
        }
        if !self.logins.is_empty() {
            command.arg("--logins").arg(logins.path());
        }
        Ok((command, logins))
    }

    /// Runs the gateway during these checks. Neither its most detailed log nor its pages may have a secret.
    pub(super) fn run(&self, checks: impl FnOnce(&Running<'_>) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let (mut command, logins) = self.command()?;
        command.args(["--metrics-listen", "127.0.0.1:0"]).env("VERBATIM_LOG", "info,verbatim=trace");
        let mut running =
            Running { cluster: self.cluster, gateway: Gateway::start_command(command)?, logins };
        let checked = checks(&running).beside("the gateway", || running.gateway.log());
        for page in ["/", "/status.json", "/metrics", "/readyz"] {
            running.page(page)?;
        }
        running.gateway.stop()?;
        checked?;
        ensure!(running.gateway.log().contains("DEBUG"), "the log has no details");
        self.cluster.has_no_secret(&running.gateway.log())
    }

    /// Checks that the gateway does not start, and that it says all of this.
    pub(super) fn fails(&self, code: i32, said: &[&str]) -> anyhow::Result<()> {
        let (mut command, _logins) = self.command()?;
        let output = run::run_within(&mut command, b"", PATIENCE)?;
        let error = output.stderr.lines().last().unwrap_or_default();
        println!("{error}");
        ensure!(output.status.code() == Some(code) && output.stdout.is_empty(), "{output}");
        ensure!(said.iter().all(|part| error.contains(part)), "expected {said:?}: {output}");
        self.cluster.has_no_secret(&output.stderr)
    }
}

impl Running<'_> {
    pub(super) fn login_file(&self, name: &str) -> PathBuf {
        self.logins.path().join(format!("{name}.properties"))
    }

    /// Returns the file of `--command-config` or `--listener-config`.
    pub(super) fn file_of(&self, option: &str) -> PathBuf {
        self.logins.path().join(option)
    }

    pub(super) fn security(&self, properties: &str) -> anyhow::Result<Security> {
        Ok(Security::read(Path::new(&self.cluster.file(properties)?))?)
    }

    pub(super) fn connect(&self, properties: &str) -> anyhow::Result<Client> {
        Client::connect_with(self.gateway.broker(1)?, self.security(properties)?)
    }

    /// Checks that a client has the permissions of this user of the cluster, and neither those of another one nor the gateway's.
    pub(super) fn admits(&self, properties: &str, user: &str) -> anyhow::Result<()> {
        self.connect(properties)
            .and_then(|client| acts_as(&client, user))
            .with_context(|| properties.to_owned())
    }

    /// Checks that a login is refused, and that the client learns neither the reason nor the broker's address.
    pub(super) fn refuses(&self, properties: &str) -> anyhow::Result<()> {
        let Err(error) = self.connect(properties) else { bail!("a login with {properties}") };
        let text = error.to_string();
        ensure!(matches!(error.downcast_ref(), Some(ClientError::Denied { .. })), "{text} with {properties}");
        ensure!(
            text.contains("check the user, the password or the token")
                && text.matches("127.0.0.1").count() == 1,
            "{text}"
        );
        Ok(())
    }

    /// Checks that the first request of a client without SASL closes its connection.
    pub(super) fn disconnects(&self, properties: &str) -> anyhow::Result<()> {
        is_disconnected(&self.connect(properties)?)
    }

    pub(super) fn page(&self, path: &str) -> anyhow::Result<String> {
        let (status, page) = self.gateway.get(path)?;
        ensure!(status == 200, "{path}: {status} {page}");
        self.cluster.has_no_secret(&page).map(|()| page)
    }

    /// Waits until both the log and the status page have this text.
    pub(super) fn reports(&self, text: &str) -> anyhow::Result<()> {
        wait_for(&format!("report of `{text}`"), PATIENCE / 4, || {
            Ok((self.page("/status.json")?.contains(text) && self.gateway.log().contains(text)).then_some(()))
        })
    }
}

pub(super) fn is_disconnected(client: &Client) -> anyhow::Result<()> {
    let Err(error) = client.brokers() else { bail!("the client is served") };
    ensure!(matches!(error.downcast_ref(), Some(ClientError::Closed { .. })), "{error:#}");
    Ok(())
}

pub(super) fn write(client: &Client, topic: &str, value: &str) -> anyhow::Result<Response> {
    client.produce((topic, 0), None, &batch(0, -1, &[value])?)
}

pub(super) fn acts_as(client: &Client, user: &str) -> anyhow::Result<()> {
    let own = format!("of-{user}");
    let other = if user == "shop" { "of-audit" } else { "of-shop" };
    let topics = client.call(&MetadataRequest::default().with_topics(None))?.topics;
    let names = topics.into_iter().filter_map(|topic| Some(topic.name?.to_string()));
    let seen = Vec::from_iter(names.filter(|name| name.starts_with("of-") || name == STORE));
    ensure!(seen == [own.as_str()], "{user} sees {seen:?}");
    let written = write(client, &own, user)?;
    ensure!(
        written.error_code == 0 && !client.fetch((&own, 0), written.base_offset)?.records.is_empty(),
        "{written:?}"
    );
    for topic in [other, STORE] {
        let codes = [write(client, topic, user)?.error_code, client.fetch((topic, 0), 0)?.error_code];
        ensure!(codes == [TOPIC_AUTHORIZATION_FAILED; 2], "{user} on {topic}: {codes:?}");
    }
    Ok(())
}
