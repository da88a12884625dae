//! A mirror copies ACLs and quotas from Apache Kafka, and reports its users.

use super::PATIENCE;
use super::requests::text;
use super::sides::{LOGIN, Side};
use anyhow::{Context, ensure};
use std::collections::BTreeSet;
use tokio::runtime::Runtime;
use verbatim_client::cluster::{Acl, Cluster, ClusterConfig, Quota};
use verbatim_protocol::messages::AlterUserScramCredentialsRequest;
use verbatim_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::run::Output;
use verbatim_tests::{BesideLog as _, wait_for};

const AUTHORIZER: [&str; 3] = ["--authorizer", "--super-users", "User:ANONYMOUS"];
const COPY: &str = "eu.sales";
const READ: i8 = 3;

/// Both clusters, and the options of a mirror between them.
struct Pair {
    runtime: Runtime,
    source: Cluster,
    target: Cluster,
    /// The options in the format of a configuration file.
    options: String,
    folder: tempfile::TempDir,
}

/// Mirrors from a broker that another test has started.
pub(super) fn security_settings_are_copied(kafka: &Side) -> anyhow::Result<()> {
    let home = Home::new()?;
    let folder = tempfile::tempdir()?;
    let login = folder.path().join("login.properties");
    std::fs::write(
        &login,
        format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={LOGIN};"),
    )?;
    let source = kafka.admin_config.clone().context("no address")?;
    let options = format!(
        "source = '{}'\nsource-command-config = '{}'\ntopics = ['sales']\nrename = ['sales={COPY}']\n\
         groups = ['audit']\nrefresh-ms = 100\nacls = true\nusers = true\nquotas = true\n",
        source.bootstrap.join(","),
        login.display()
    );
    let target = Cluster::new(ClusterConfig::new([home.address().to_string()]));
    let pair = Pair { runtime: Runtime::new()?, source: Cluster::new(source), target, options, folder };
    pair.fill(kafka)?;
    pair.is_refused(&[], "the target has no authorizer")?;
    pair.is_refused(&["--authorizer"], "grant the mirror's user Alter on the cluster")?;
    let home = home.arguments(&AUTHORIZER);
    let host = home.start()?;
    pair.copies_once(&host)?;
    pair.omits_the_protection_of_a_copy(&host)?;
    host.stop()?;
    let home = home.arguments(&["--config-file", &pair.file("[[serve.mirror]]\nname = 'eu'")?]);
    let host = home.start()?;
    pair.follows_changes().beside("the host", || home.log())?;
    host.stop()
}

impl Pair {
    fn fill(&self, kafka: &Side) -> anyhow::Result<()> {
        kafka.admin.create_topic("sales", 1, &[])?;
        let user = ScramCredentialUpsertion::default()
            .with_name(text("ann"))
            .with_mechanism(2)
            .with_iterations(8192)
            .with_salt(vec![1; 16].into())
            .with_salted_password(vec![2; 64].into());
        kafka.admin.call(&AlterUserScramCredentialsRequest::default().with_upsertions(vec![user]))?;
        let prefixed = Acl { is_prefix: true, ..acl(false, "bob", "sal") };
        let acls = [acl(true, "ann", "*"), prefixed, acl(true, "eve", COPY), group("audit"), group("other")];
        self.runtime.block_on(self.source.create_acls(&acls))?;
        let unsupported = Quota { key: "request_percentage".to_owned(), ..rate("ann") };
        self.runtime.block_on(self.source.alter_quotas(&[(unsupported, Some(50.0))], false))?;
        self.set_rates(&[("ann", Some(1000.0))])?;
        // The broker applies changes in their order.
        wait_for("quota", PATIENCE, || {
            Ok(self.runtime.block_on(self.source.quotas())?.get(&rate("ann")).map(|_| ()))
        })
    }

    fn is_refused(&self, arguments: &[&str], expected: &str) -> anyhow::Result<()> {
        let home = Home::new()?.arguments(arguments);
        let host = home.start()?;
        let output = self.mirror(&host, "--once")?;
        ensure!(output.status.code() == Some(1) && output.stderr.contains(expected), "{output}");
        host.stop()
    }

    fn copies_once(&self, host: &Host) -> anyhow::Result<()> {
        // An unrelated topic with the name of the copy must not receive permissions.
        host.create_topic("taken", 1, &[])?;
        let file = self.file("[mirror]")?;
        let taken = ["mirror", "--config-file", &file, "--once", "--rename", "sales=taken"];
        // The users and one quota cannot be copied.
        let incomplete = |mode| {
            let output = self.mirror(host, mode)?;
            ensure!(output.status.code() == Some(1) && output.stdout.contains("users: 2 failed"), "{output}");
            Ok(output.stdout)
        };
        let planned = incomplete("--dry-run")?;
        self.reaches(&BTreeSet::new(), &[])?;
        let done = incomplete("--once")?;
        ensure!(host.verbatim(&taken, b"")?.status.code() == Some(1));
        for line in [
            "ACL `Deny Read for User:bob from * on topic eu.sales` is copied",
            "quota `producer_byte_rate=1000 for user ann` is copied",
            "quota `request_percentage=50 for user ann` is not copied",
            "--entity-name='ann' --add-config 'SCRAM-SHA-512=[iterations=8192,password=PASSWORD]'",
        ] {
            let would = line.replace(" is not ", " would not be ").replace(" is ", " would be ");
            ensure!(done.contains(line) && planned.contains(&would), "{line}\n{planned}\n{done}");
        }
        self.reaches(&copied(&[]), &[("ann", 1000.0)])
    }

    fn omits_the_protection_of_a_copy(&self, host: &Host) -> anyhow::Result<()> {
        self.runtime.block_on(self.target.create_acls(&[protection()]))?;
        let home = Home::new()?.arguments(&AUTHORIZER);
        let next = home.start()?;
        let arguments = ["mirror", "--source", &host.bootstrap(), "--topics", COPY, "--acls", "--once"];
        let done = next.verbatim(&arguments, b"")?.success()?;
        ensure!(done.contains("Deny Read") && !done.contains("Deny Write"), "{done}");
        next.stop()
    }

    /// Checks that a running mirror changes its own entries, but not those of the previous run.
    fn follows_changes(&self) -> anyhow::Result<()> {
        self.runtime.block_on(self.source.create_acls(&[acl(true, "joe", "sales")]))?;
        for value in [2000.0, 3000.0] {
            self.set_rates(&[("ann", Some(value)), ("joe", Some(value))])?;
            self.reaches(
                &copied(&[protection(), acl(true, "joe", COPY)]),
                &[("ann", 1000.0), ("joe", value)],
            )?;
        }
        self.runtime
            .block_on(self.source.delete_acls(&[acl(true, "ann", "*"), acl(true, "joe", "sales")]))?;
        self.set_rates(&[("ann", None), ("joe", None)])?;
        self.reaches(&copied(&[protection()]), &[("ann", 1000.0)])
    }

    /// Waits until the target has exactly these ACLs and quotas.
    fn reaches(&self, acls: &BTreeSet<Acl>, rates: &[(&str, f64)]) -> anyhow::Result<()> {
        let rates = rates.iter().map(|(user, value)| (rate(user), *value)).collect();
        let expected = Some((acls.clone(), rates));
        let mut found = None;
        let reached = wait_for("ACLs and quotas", PATIENCE, || {
            found = Some((
                self.runtime.block_on(self.target.acls())?,
                self.runtime.block_on(self.target.quotas())?,
            ));
            Ok((found == expected).then_some(()))
        });
        reached.with_context(|| format!("expected {expected:?}, found {found:?}"))
    }

    fn set_rates(&self, rates: &[(&str, Option<f64>)]) -> anyhow::Result<()> {
        let changes: Vec<_> = rates.iter().map(|(user, value)| (rate(user), *value)).collect();
        let outcomes = self.runtime.block_on(self.source.alter_quotas(&changes, false))?;
        ensure!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
        Ok(())
    }

    fn mirror(&self, host: &Host, mode: &str) -> anyhow::Result<Output> {
        host.verbatim(&["mirror", "--config-file", &self.file("[mirror]")?, mode], b"")
    }

    fn file(&self, heading: &str) -> anyhow::Result<String> {
        let path = self.folder.path().join("verbatim.toml");
        std::fs::write(&path, format!("{heading}\n{}", self.options))?;
        Ok(path.display().to_string())
    }
}

/// Returns the ACLs that the first run copies, and these.
fn copied(more: &[Acl]) -> BTreeSet<Acl> {
    [acl(true, "ann", COPY), acl(false, "bob", COPY), group("audit")].iter().chain(more).cloned().collect()
}

fn acl(allows: bool, user: &str, topic: &str) -> Acl {
    let name = topic.to_owned();
    let principal = format!("User:{user}");
    let host = "*".to_owned();
    Acl { resource: Acl::TOPIC, name, is_prefix: false, principal, host, operation: READ, allows }
}

fn group(name: &str) -> Acl {
    Acl { resource: Acl::GROUP, ..acl(true, "ann", name) }
}

fn protection() -> Acl {
    Acl { operation: Acl::WRITE, ..acl(false, "*", COPY) }
}

fn rate(user: &str) -> Quota {
    Quota {
        key: "producer_byte_rate".to_owned(),
        entity: [("user".to_owned(), Some(user.to_owned()))].into(),
    }
}
