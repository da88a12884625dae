//! A folder with generated files, a Java process, and the comparison of both implementations.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use verbatim_net::client::Security;
use verbatim_net::server::{ListenerProperties, Protocol};

pub(crate) const SAN: &str = "subjectAltName=DNS:localhost";
pub(crate) const CA: &str = "basicConstraints=critical,CA:TRUE";
pub(crate) const EC: &str = "EC -pkeyopt ec_paramgen_curve:P-256";
pub(crate) const RSA: &str = "RSA -pkeyopt rsa_keygen_bits:2048";
/// Words of libraries that no message may contain.
const JARGON: [&str; 7] = ["Other(", "Error(", "Context", "ASN.1", "MAC tag", "invalid peer", "secret"];
const PATIENCE: Duration = Duration::from_secs(60);

/// The principal that the listener has seen, or the reason for a failure.
pub(crate) type Outcome = Result<String, String>;

/// The expected result of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Expected<'a> {
    /// Both accept it, with the same principal.
    Accepted,
    /// Only Verbatim accepts it, because an earlier release did.
    Tolerated,
    /// Both refuse it, and Verbatim's message contains this text.
    Refused(&'a str),
    /// Only Java accepts it, and Verbatim's message contains this text.
    Named(&'a str),
}

pub(crate) struct Lab {
    folder: TempDir,
    java: Child,
    responses: BufReader<ChildStdout>,
    runtime: Runtime,
    /// The algorithm of the next keys.
    pub(crate) algorithm: &'static str,
    failures: Vec<String>,
}

/// Reports a test or a part of it that does not run. The test harness would hide the output of `eprintln`.
pub(crate) fn announce(kind: &str, reason: &str) {
    let line = format!("{kind} {}: {reason}\n", std::thread::current().name().unwrap());
    std::io::stderr().write_all(line.as_bytes()).unwrap();
}

impl Lab {
    /// Starts Java, and creates the authority `ca` and its certificate `good`. Returns `None` if a tool is missing.
    pub(crate) fn new() -> Option<Self> {
        let package = Path::new(env!("CARGO_MANIFEST_DIR"));
        let jars = package.join("../../target/tools/kafka/libs");
        let has_openssl = Command::new("openssl").arg("version").output().is_ok();
        if let Some((tool, _)) =
            [("kafka", jars.is_dir()), ("openssl", has_openssl)].iter().find(|tool| !tool.1)
        {
            let missing = format!("{tool} is neither in target/tools nor on the PATH; run `make tools`");
            assert!(std::env::var_os("VERBATIM_REQUIRE_TOOLS").is_none(), "{missing}");
            announce("SKIPPED", &missing);
            return None;
        }
        let folder = tempfile::tempdir().unwrap();
        let mut java = Command::new("java");
        java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xlog:disable", "-Dfile.encoding=UTF-8"]);
        // Kafka encrypts the key of each PEM store in memory, by default with 10,000 rounds.
        java.arg("-Dkeystore.pkcs12.keyPbeIterationCount=10");
        java.args(["--add-opens=java.base/sun.security.tools.keytool=ALL-UNNAMED", "-cp"])
            .arg(jars.join("*"));
        java.arg(package.join("tests/certificates/Peer.java")).current_dir(&folder);
        let log = fs::File::create(folder.path().join("java.log")).unwrap();
        let mut java = java.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log).spawn().unwrap();
        let responses = BufReader::new(java.stdout.take().unwrap());
        let runtime = Runtime::new().unwrap();
        let lab = Self { folder, java, responses, runtime, algorithm: EC, failures: Vec::new() };
        lab.issue("ca", "/CN=ca", "ca", CA);
        lab.issue("good", "/CN=good", "ca", SAN);
        Some(lab)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).unwrap()
    }

    pub(crate) fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        fs::write(self.path(name), contents).unwrap();
    }

    /// Concatenates files.
    pub(crate) fn join(&self, name: &str, parts: &str) {
        self.write(name, parts.split(' ').flat_map(|part| self.read(part)).collect::<Vec<_>>());
    }

    pub(crate) fn openssl(&self, line: &str) {
        let output =
            Command::new("openssl").args(line.split_whitespace()).current_dir(&self.folder).output().unwrap();
        assert!(output.status.success(), "openssl {line}: {}", String::from_utf8_lossy(&output.stderr));
    }

    pub(crate) fn keytool(&mut self, line: &str) {
        self.java(&format!("keytool -noprompt {line}")).unwrap();
    }

    /// Creates NAME.key, NAME.crt, and NAME.pem with both. Without extensions, OpenSSL up to 3.1 writes version 1.
    pub(crate) fn issue(&self, name: &str, subject: &str, issuer: &str, extensions: &str) {
        self.issue_with(name, subject, issuer, extensions, "");
    }

    pub(crate) fn issue_with(
        &self,
        name: &str,
        subject: &str,
        issuer: &str,
        extensions: &str,
        options: &str,
    ) {
        self.openssl(&format!("genpkey -algorithm {} -out {name}.key", self.algorithm));
        self.openssl(&format!("req -new -utf8 -key {name}.key -subj {subject} -out {name}.csr"));
        self.sign(name, issuer, extensions, options);
    }

    /// Issues the certificate for the request NAME.csr.
    pub(crate) fn sign(&self, name: &str, issuer: &str, extensions: &str, options: &str) {
        self.write("extensions", extensions.replace(' ', "\n"));
        let extensions = if extensions.is_empty() { "" } else { "-extfile extensions" };
        let signer = match issuer == name {
            true => format!("-signkey {name}.key"),
            false => format!("-CA {issuer}.crt -CAkey {issuer}.key -CAcreateserial"),
        };
        self.openssl(&format!("x509 -req -in {name}.csr {signer} {extensions} {options} -out {name}.crt"));
        self.join(&format!("{name}.pem"), &format!("{name}.key {name}.crt"));
    }

    /// Creates NAME.p12 with a key and its certificate.
    pub(crate) fn export(&self, name: &str, options: &str) {
        self.openssl(&format!(
            "pkcs12 -export -in {name}.pem -name {name} -passout pass:secret -out {name}.p12 {options}"
        ));
    }

    pub(crate) fn java(&mut self, line: &str) -> Outcome {
        let words: Vec<&str> = line.split_whitespace().collect();
        writeln!(self.java.stdin.as_ref().unwrap(), "{}", words.join("\t")).unwrap();
        let mut response = String::new();
        self.responses.read_line(&mut response).unwrap();
        match response.split_once(' ') {
            Some(("ok", text)) => Ok(text.trim().to_owned()),
            Some(("refused", text)) => Err(text.trim().to_owned()),
            _ => panic!("{line}: {response}\n{}", String::from_utf8_lossy(&self.read("java.log"))),
        }
    }

    /// Writes a file of properties, which are separated by spaces. `key=FILE` and `trust=FILE` stand for a store, `@` for the folder.
    pub(crate) fn properties(&self, name: &str, properties: &str) -> PathBuf {
        let lines = properties.split_whitespace().map(|property| match property.split_once('=').unwrap() {
            (store @ ("key" | "trust"), file) => {
                let is_pem = file.ends_with(".pem") || file.ends_with(".crt");
                let more = if is_pem { "type=PEM" } else { "password=secret" };
                format!("ssl.{store}store.location=@{file}\nssl.{store}store.{more}\n")
            }
            _ => format!("{property}\n"),
        });
        let text = lines.collect::<String>().replace('@', &format!("{}/", self.folder.path().display()));
        self.write(name, format!("security.protocol=SSL\n{text}"));
        self.path(name)
    }

    pub(crate) fn java_listener(&mut self, properties: &str) -> String {
        self.properties("server", properties);
        self.java("serve server").unwrap_or_else(|error| panic!("{properties}: {error}"))
    }

    pub(crate) fn java_client(&mut self, properties: &str, host: &str, port: &str) -> Outcome {
        self.properties("client", properties);
        self.java(&format!("connect client {host} {port}"))
    }

    pub(crate) fn own_client(&self, properties: &str, host: &str, port: &str) -> Outcome {
        let security =
            Security::read(&self.properties("client", properties)).map_err(|error| error.to_string())?;
        self.connect(&security, host, port)
    }

    pub(crate) fn connect(&self, security: &Security, host: &str, port: &str) -> Outcome {
        self.runtime.block_on(async {
            let (reader, _writer) =
                security.open(&format!("{host}:{port}")).await.map_err(|error| error.to_string())?;
            let line = tokio::io::BufReader::new(reader).lines().next_line().await;
            line.ok().flatten().ok_or_else(|| "closed by the listener".to_owned())
        })
    }

    /// Starts a listener for one connection, and runs a client with its port. The listener's error comes first.
    pub(crate) fn own_listener(
        &mut self,
        properties: &str,
        protocol: Protocol,
        client: impl FnOnce(&mut Self, &str) -> Outcome,
    ) -> Outcome {
        let properties = ListenerProperties::read(&self.properties("server", properties));
        let protection =
            properties.and_then(|all| all.protection("OWN", protocol)).map_err(|error| error.to_string())?;
        let listener = self.runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let port = listener.local_addr().unwrap().port().to_string();
        let (sender, seen) = mpsc::channel();
        self.runtime.spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            stream.set_nodelay(true).unwrap();
            let accepted = async {
                let (_reader, mut writer, principal) = protection.accept(stream).await?;
                writer.write_all(format!("{}\n", principal.name()).as_bytes()).await?;
                writer.flush().await
            };
            sender.send(accepted.await.map_err(|error| error.to_string())).unwrap();
        });
        let outcome = client(self, &port);
        seen.recv_timeout(PATIENCE).unwrap_or_else(|_| panic!("no connection: {outcome:?}")).and(outcome)
    }

    /// Compares both clients at Java's listener.
    pub(crate) fn clients(&mut self, server: &str, client: &str, host: &str, expected: Expected<'_>) {
        let port = self.java_listener(server);
        let java = self.java_client(client, host, &port);
        let own = self.own_client(client, host, &port);
        self.compare(&format!("clients of {host} with `{client}` at `{server}`"), &java, &own, expected);
    }

    /// Compares both listeners with Java's client.
    pub(crate) fn listeners(&mut self, server: &str, client: &str, expected: Expected<'_>) {
        let port = self.java_listener(server);
        let java = self.java_client(client, "localhost", &port);
        let own =
            self.own_listener(server, Protocol::Ssl, |lab, port| lab.java_client(client, "localhost", port));
        self.compare(&format!("listeners with `{server}` for `{client}`"), &java, &own, expected);
    }

    /// Compares all sides for one key store: as that of a broker, and as that of a client.
    pub(crate) fn both_roles(&mut self, key: &str, trust: &str, expected: Expected<'_>) {
        let server = format!("key={key}");
        let client = format!("trust={trust}");
        self.clients(&server, &client, "localhost", expected);
        let asking = format!("key=good.pem {client} ssl.client.auth=required");
        let asked = format!("trust=ca.crt {server}");
        self.listeners(&asking, &asked, expected);
        if matches!(expected, Expected::Accepted) {
            self.listeners(&server, &client, expected);
            self.clients(&asking, &asked, "localhost", expected);
        }
    }

    fn compare(&mut self, what: &str, java: &Outcome, own: &Outcome, expected: Expected<'_>) {
        let (is_right, wanted) = match expected {
            Expected::Accepted => (java.is_ok(), java.as_deref().map_err(|_| "")),
            Expected::Tolerated => (java.is_err(), Ok(own.as_deref().unwrap_or("any principal"))),
            Expected::Refused(text) => (java.is_err(), Err(text)),
            Expected::Named(text) => (java.is_ok(), Err(text)),
        };
        if !is_right {
            self.failures.push(format!("{what}: expected {expected:?}, Java: {java:?}"));
        }
        self.expect(what, own, wanted);
    }

    /// Notes a failure unless the outcome is this principal, or an error that contains this text and no jargon.
    pub(crate) fn expect(&mut self, what: &str, own: &Outcome, wanted: Result<&str, &str>) {
        let is_right = match (own, wanted) {
            (Ok(own), Ok(wanted)) => own == wanted,
            (Err(own), Err(wanted)) => own.contains(wanted) && !JARGON.iter().any(|word| own.contains(word)),
            _ => false,
        };
        if !is_right {
            self.failures.push(format!("{what}: expected {wanted:?}, Verbatim: {own:?}"));
        }
    }
}

/// Ends Java, and reports all failures together.
impl Drop for Lab {
    fn drop(&mut self) {
        self.java.kill().and_then(|()| self.java.wait()).unwrap();
        assert!(self.failures.is_empty() || std::thread::panicking(), "\n{}", self.failures.join("\n"));
    }
}
