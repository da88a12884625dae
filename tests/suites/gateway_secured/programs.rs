//! Java's client and librdkafka at a secured gateway.

use super::cluster::SECRET;
use super::setup::Running;
use anyhow::{Context as _, ensure};
use std::process::Command;
use verbatim_tests::run::{Output, run};
use verbatim_tests::tools::{self, Tool};

/// Logs in with kafka-python 2.0, given the address, the authority, the mechanism, the user and the password.
pub(crate) fn old_python(login: [&str; 5]) -> anyhow::Result<String> {
    let tool = tools::python("old_login.py")?.context("no Python")?;
    let library = verbatim_tests::workspace().join("target/tools/readers/old");
    run(
        Command::new(tool.program()).arg("-S").args(tool.script()).args(login).env("PYTHONPATH", library),
        b"",
    )?
    .success()
}

pub(super) struct Programs {
    pub(super) acls: Tool,
    pub(super) load: Tool,
    producer: Tool,
    kcat: Tool,
}

impl Programs {
    pub(super) fn find() -> anyhow::Result<Option<Self>> {
        let [acls, load, producer, kcat] =
            ["kafka-acls", "kafka-producer-perf-test", "kafka-console-producer", "kcat"].map(tools::find);
        let (Some(acls), Some(load), Some(producer), Some(kcat)) = (acls?, load?, producer?, kcat?) else {
            return Ok(None);
        };
        Ok(Some(Self { acls, load, producer, kcat }))
    }

    /// Returns client properties in the notation of librdkafka.
    pub(super) fn password(mechanism: &str, user: &str) -> String {
        format!(
            "security.protocol=SASL_SSL\nsasl.mechanism={mechanism}\nsasl.username={user}\nsasl.password={user}{SECRET}\n"
        )
    }

    /// Checks that Java's producer writes to the topic of this user.
    pub(super) fn java(&self, running: &Running<'_>, properties: &str, user: &str) -> anyhow::Result<()> {
        let topic = format!("of-{user}");
        let value = uuid::Uuid::new_v4().to_string();
        let output = self.produce(running, properties, &topic, &value)?;
        let stored = running.cluster.admin.fetch_all((&topic, 0), 0)?;
        ensure!(
            output.status.success() && String::from_utf8_lossy(&stored).matches(&value).count() == 1,
            "{output}"
        );
        Ok(())
    }

    /// Checks that librdkafka writes and reads the topic of this user.
    pub(super) fn librdkafka(
        &self,
        running: &Running<'_>,
        properties: &str,
        user: &str,
    ) -> anyhow::Result<()> {
        let topic = format!("of-{user}");
        let value = uuid::Uuid::new_v4().to_string();
        self.kcat(running, properties, &["-P", "-t", &topic], &value)?.success()?;
        let read = self.kcat(running, properties, &["-C", "-e", "-t", &topic], "")?.success()?;
        ensure!(read.matches(&value).count() == 1, "{value} in {read}");
        Ok(())
    }

    /// Checks that both report a refused login as such.
    pub(super) fn are_refused(
        &self,
        running: &Running<'_>,
        mechanism: &str,
        user: &str,
    ) -> anyhow::Result<()> {
        let java =
            self.produce(running, &running.cluster.password(mechanism, user, user), "of-shop", "refused")?;
        for output in
            [java, self.kcat(running, &Self::password(mechanism, user), &["-P", "-t", "of-shop"], "refused")?]
        {
            ensure!(
                !output.status.success() && output.stderr.contains("check the user, the password"),
                "{output}"
            );
        }
        Ok(())
    }

    pub(super) fn produce(
        &self,
        running: &Running<'_>,
        properties: &str,
        topic: &str,
        value: &str,
    ) -> anyhow::Result<Output> {
        let server = running.gateway.bootstrap();
        let file = running.cluster.file(properties)?;
        let arguments = [
            "--bootstrap-server",
            &server,
            "--command-config",
            &file,
            "--topic",
            topic,
            "--sync",
            "--timeout",
            "0",
            "--request-timeout-ms",
            "30000",
        ];
        let Some(url) =
            properties.lines().find_map(|line| line.strip_prefix("sasl.oauthbearer.token.endpoint.url="))
        else {
            return self.producer.output(&arguments, value.as_bytes());
        };
        // A system property needs a process of its own.
        let allowed = format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url}");
        run(
            Command::new(self.producer.program()).args(arguments).env("JDK_JAVA_OPTIONS", allowed),
            value.as_bytes(),
        )
    }

    fn kcat(
        &self,
        running: &Running<'_>,
        properties: &str,
        arguments: &[&str],
        input: &str,
    ) -> anyhow::Result<Output> {
        // The certificate has only an IP address, which old versions of librdkafka do not compare.
        let trust = format!(
            "ssl.ca.location={}\nssl.endpoint.identification.algorithm=none\n",
            running.cluster.path("ca.pem")
        );
        let server = running.gateway.bootstrap();
        let file = running.cluster.file(&(trust + properties))?;
        self.kcat.output(
            &[&["-b", &server, "-F", &file, "-m", "60"], arguments].concat(),
            format!("{input}\n").as_bytes(),
        )
    }
}
