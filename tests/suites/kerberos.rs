//! A source that authenticates by GSSAPI, with MIT's KDC. The same broker shows that Kafka accepts SASL extensions.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, Host, free_address};
use verbatim_tests::kafka::Kafka;
use verbatim_tests::kafka::maker::Maker;
use verbatim_tests::run::{self, Output};
use verbatim_tests::tools::{self, Tool};
use verbatim_tests::{BesideLog as _, programs, wait_for};

const PATIENCE: Duration = Duration::from_secs(120);
const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule required";
/// The lifetime of the tickets of the principal `brief`.
const BRIEF: Duration = Duration::from_secs(6);

/// A running program that is killed with its test.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The files of a realm, with a keytab for each principal.
struct Realm {
    tool: Tool,
    folder: TempDir,
    address: SocketAddr,
}

impl Realm {
    fn create(tool: Tool) -> anyhow::Result<Self> {
        let realm = Self { tool, folder: tempfile::tempdir()?, address: free_address()? };
        let address = realm.address;
        let databases = verbatim_tests::workspace().join("target/tools/kerberos/databases");
        let config = format!(
            "[libdefaults]\ndefault_realm = TEST\ndns_lookup_kdc = false\ndns_lookup_realm = false\nrdns = false\n\
             dns_canonicalize_hostname = false\nqualify_shortname = \"\"\nudp_preference_limit = 1\nclockskew = 2\n\
             [realms]\nTEST = {{\nkdc = {address}\nkdc_listen = {address}\nkdc_tcp_listen = {address}\n\
             database_name = {}\nkey_stash_file = {}\n}}\n[dbmodules]\ndb_module_dir = {}\n",
            realm.file("database"),
            realm.file("stash"),
            databases.display()
        );
        fs::write(realm.file("krb5.conf"), config)?;
        // The broker keeps the usual tolerance for clocks, because it may be slow.
        fs::write(
            realm.file("broker.conf"),
            format!("[libdefaults]\ndefault_realm = TEST\n[realms]\nTEST = {{\nkdc = {address}\n}}\n"),
        )?;
        realm.run(&["kdb5_util", "create", "-s", "-P", "master"])?.success()?;
        let brief = format!("{}s", BRIEF.as_secs());
        for (name, file, life) in
            [("old/localhost", "broker", "1h"), ("alice", "alice", "1h"), ("brief", "brief", &brief)]
        {
            realm.run(&["kadmin.local", "addprinc", "-randkey", "-maxlife", life, name])?.success()?;
            realm.run(&["kadmin.local", "ktadd", "-k", &realm.file(file), name])?.success()?;
        }
        Ok(realm)
    }

    fn file(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(self.tool.program());
        command
            .args(arguments)
            .env("KRB5CCNAME", self.file("cache"))
            .env("KRB5_CLIENT_KTNAME", self.file("none"));
        command.envs(["KRB5_CONFIG", "KRB5_KDC_PROFILE"].map(|name| (name, self.file("krb5.conf"))));
        command
    }

    fn run(&self, arguments: &[&str]) -> anyhow::Result<Output> {
        run::run_within(&mut self.command(arguments), b"", PATIENCE)
    }

    fn start_kdc(&self) -> anyhow::Result<Running> {
        let kdc = Running(self.command(&["krb5kdc", "-n"]).stderr(Stdio::null()).spawn()?);
        wait_for("KDC", PATIENCE, || Ok(TcpStream::connect(self.address).ok()))?;
        Ok(kdc)
    }

    /// Returns Java's properties for a principal with its keytab.
    fn java(&self, principal: &str, keytab: &str) -> String {
        let keytab = self.file(keytab);
        format!(
            "sasl.kerberos.service.name=old\n\
             sasl.jaas.config={MODULE} useKeyTab=true storeKey=true keyTab=\"{keytab}\" principal=\"{principal}@TEST\";"
        )
    }
}

/// A source with Kerberos, and a host for its copies.
struct Trial {
    realm: Realm,
    source: String,
    host: Host,
}

#[test]
fn a_source_with_kerberos_is_copied() -> anyhow::Result<()> {
    let Some(tool) = tools::find("kerberos")? else { return Ok(()) };
    let realm = Realm::create(tool)?;
    let kdc = realm.start_kdc()?;
    let source = format!("localhost:{}", free_address()?.port());
    let settings = format!(
        "-Djava.security.krb5.conf={}\nlisteners=SASL_PLAINTEXT://{source}\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=GSSAPI,OAUTHBEARER\nsasl.kerberos.service.name=old\nconnections.max.reauth.ms=3000\n\
         listener.name.sasl_plaintext.gssapi.sasl.jaas.config={MODULE} useKeyTab=true storeKey=true isInitiator=false \
         keyTab=\"{}\" principal=\"old/localhost@TEST\";\n\
         listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=\
         org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=\"b\";",
        realm.file("broker.conf"),
        realm.file("broker")
    );
    let Some(kafka) = Kafka::start_with(1, &settings.lines().collect::<Vec<_>>())? else { return Ok(()) };
    let Some(mut maker) = Maker::start(&kafka.bootstrap(), 1)? else { return Ok(()) };
    maker.run_all("create orders 1 1 retention.ms=-1\nwrite orders 0 1 1 10")?;
    let home = Home::new()?;
    let trial = Trial { realm, source, host: home.start()? };
    trial.errors_name_their_cause()?;
    trial.every_kind_of_file_works().beside("Kafka", || kafka.log())?;
    trial.a_mirror_outlasts_its_tickets_and_the_kdc(kdc, &mut maker)?;
    trial.host.stop()
}

impl Trial {
    fn command(&self, properties: &str, arguments: &[&str]) -> anyhow::Result<Command> {
        let file = self.realm.file("client.properties");
        fs::write(&file, format!("security.protocol=SASL_PLAINTEXT\n{properties}\n"))?;
        let mut command = self.realm.command(&[&programs::verbatim()?.display().to_string()]);
        command.args(arguments).args(["--source", &self.source, "--source-command-config", &file]);
        command.args(["--target", &self.host.bootstrap(), "--topics", "orders"]);
        Ok(command)
    }

    fn errors_name_their_cause(&self) -> anyhow::Result<()> {
        let alice = self.realm.java("alice", "alice");
        for (properties, expected) in [
            ("sasl.mechanism=GSSAPI".to_owned(), "No Kerberos credentials available"),
            (self.realm.java("brief", "alice"), "as `brief@TEST` by GSSAPI (the keytab has no key"),
            (alice.replace("=old", "=other"), "Server other/localhost@TEST not found in Kerberos database"),
        ] {
            let output = run::run(&mut self.command(&properties, &["mirror", "--dry-run"])?, b"")?;
            ensure!(!output.status.success() && output.stderr.contains(expected), "{expected}\n{output}");
        }
        // An empty file hides the system's library.
        fs::write(self.realm.file("libgssapi_krb5.so.2"), "")?;
        let with_library = self.command(&alice, &["mirror", "--dry-run"])?;
        let mut command = Command::new(programs::verbatim()?);
        command.args(with_library.get_args().skip(1)).env("LD_LIBRARY_PATH", self.realm.folder.path());
        let output = run::run(&mut command, b"")?;
        ensure!(
            !output.status.success() && output.stderr.contains("install the package libgssapi-krb5-2"),
            "{output}"
        );
        Ok(())
    }

    fn every_kind_of_file_works(&self) -> anyhow::Result<()> {
        let keytab = self.realm.file("alice");
        let other = self.realm.file("other-cache");
        let service = "sasl.kerberos.service.name=old";
        let copies = |properties: &str| {
            for arguments in [&["mirror", "--once"][..], &["verify"]] {
                let output = run::run_within(&mut self.command(properties, arguments)?, b"", PATIENCE)?;
                ensure!(
                    output.status.success() && !output.stderr.contains("without effect"),
                    "{properties}\n{output}"
                );
            }
            Ok(())
        };
        copies(&self.realm.java("alice", "alice"))?;
        copies(&self.realm.java("alice", "alice").replace("storeKey", "useTicketCache"))?;
        copies(&format!(
            "sasl.mechanisms=GSSAPI\n{service}\nsasl.kerberos.keytab={keytab}\nsasl.kerberos.principal=alice"
        ))?;
        ensure!(!fs::exists(self.realm.file("cache"))?, "a keytab has changed the user's ticket cache");
        self.realm.run(&["kinit", "-kt", &keytab, "-c", &other, "alice"])?.success()?;
        copies(&format!(
            "sasl.jaas.config={MODULE} useTicketCache=true ticketCache=\"{other}\" serviceName=old;"
        ))?;
        self.realm.run(&["kinit", "-kt", &keytab, "alice"])?.success()?;
        copies(service)?;

        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
        let parts =
            [r#"{"alg":"none"}"#.to_owned(), format!(r#"{{"sub":"a","iat":{now},"exp":{}}}"#, now + 900)];
        fs::write(
            self.realm.file("token"),
            parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part) + ".").concat(),
        )?;
        copies(&format!(
            "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file://{}\n\
             sasl.jaas.config=M required extension_logicalCluster=\"lkc-1\" extension_identityPoolId=\"pool-1\";",
            self.realm.file("token")
        ))
    }

    /// Starts a mirror without a KDC, and later freezes the KDC for longer than the tickets last.
    fn a_mirror_outlasts_its_tickets_and_the_kdc(
        &self,
        kdc: Running,
        maker: &mut Maker,
    ) -> anyhow::Result<()> {
        drop(kdc);
        let log = self.realm.file("mirror.log");
        let mut command = self.command(&self.realm.java("brief", "brief"), &["mirror"])?;
        command.env("VERBATIM_LOG", "debug").stdout(Stdio::null()).stderr(fs::File::create(&log)?);
        let _mirror = Running(command.spawn()?);
        let text = || fs::read_to_string(&log).unwrap_or_default();
        let mut is_copied = |round: i64| {
            maker.run(&format!("write orders 0 {round} 1 10"))?;
            let end = || Client::connect(self.host.address())?.latest(("orders", 0));
            wait_for("copy", PATIENCE, || Ok((end()?.0 == round * 10).then_some(()))).with_context(text)
        };
        wait_for("attempt", PATIENCE, || Ok(text().contains("Cannot contact any KDC").then_some(())))
            .with_context(text)?;
        let kdc = self.realm.start_kdc()?;
        is_copied(2)?;
        kill_process(Pid::from_child(&kdc.0), Signal::STOP)?;
        std::thread::sleep(BRIEF + Duration::from_secs(3));
        kill_process(Pid::from_child(&kdc.0), Signal::CONT)?;
        is_copied(3)
    }
}
