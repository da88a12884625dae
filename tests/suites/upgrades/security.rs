//! Certificates, passwords and permissions.

use std::net::SocketAddr;
use std::process::Command;

use anyhow::ensure;
use tokio::runtime::Runtime;
use verbatim_client::cluster::{Acl, Cluster, ClusterConfig};
use verbatim_net::client::{ClientConfig, Connection};
use verbatim_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use verbatim_tests::host::{Home, Host, free_address};
use verbatim_tests::kafka::secured::make_authority;
use verbatim_tests::run::{Output, run};
use verbatim_tests::{skipped, wait_for};

use super::PATIENCE;
use crate::inputs::Desk;

const STORES: &str = "ssl.keystore.location=@server.pem\nssl.truststore.location=@ca.pem";
const USERS: &str = "sasl.enabled.mechanisms=PLAIN\nplain.sasl.jaas.config=M required user_ann=\"ab\";";
const LOGIN: &str = "sasl.mechanism=PLAIN\nsasl.username=ann\nsasl.password=ab";

/// A folder with certificates, for a listener and its clients. In properties, `@` stands for this folder.
struct Site {
    desk: Desk,
    protocol: &'static str,
    address: SocketAddr,
}

impl Site {
    fn new(protocol: &'static str) -> anyhow::Result<Self> {
        let desk = Desk::new()?;
        make_authority(desk.0.path())?;
        Ok(Self { desk, protocol, address: free_address()? })
    }

    /// Does the same as [`Self::new`], and runs OpenSSL with each line. Returns `None` if it is missing.
    fn with_openssl(lines: &[&str]) -> anyhow::Result<Option<Self>> {
        if run(Command::new("openssl").arg("version"), b"").is_err() {
            skipped("openssl is not on the PATH");
            return Ok(None);
        }
        let site = Self::new("SSL")?;
        site.desk.write("spaced", "secret \n")?;
        site.desk.write("old.cnf", "[req]\nstring_mask=nombstr\ndistinguished_name=name\n[name]\n")?;
        for line in lines {
            run(Command::new("openssl").args(line.split(' ')).current_dir(&site.desk.0), b"")?.success()?;
        }
        Ok(Some(site))
    }

    fn write(&self, name: &str, properties: &[&str]) -> anyhow::Result<String> {
        self.desk
            .write(name, properties.join("\n").replace('@', &format!("{}/", self.desk.0.path().display())))
    }

    /// Starts a host. Checks that it and its dry run log each of these texts, except for those that begin with `!`.
    fn serve(&self, properties: &[&str], options: &str, texts: &[&str]) -> anyhow::Result<(Host, Home)> {
        let file = self.write("listener", properties)?;
        let options =
            format!("--listener-config {file} --listen {}://{} {options}", self.protocol, self.address);
        let rehearsed = self.desk.expect(&format!("serve --dry-run --data data {options}"), 0, &[])?;
        let home = Home::new()?.arguments(&Vec::from_iter(options.split_whitespace()));
        let host = home.start()?;
        wait_for("start", PATIENCE, || Ok(host.log().find("serves on")))?;
        for log in [rehearsed.stderr, host.log()] {
            let is_right = |text: &&str| log.contains(text.trim_start_matches('!')) != text.starts_with('!');
            ensure!(texts.iter().all(is_right), "{texts:?}: {log}");
        }
        Ok((host, home))
    }

    /// Lets a client with these properties ask whether it could create a topic.
    fn client(&self, properties: &[&str], code: i32, texts: &[&str]) -> anyhow::Result<Output> {
        let general = format!("security.protocol={}\nssl.ca.location=@ca.pem", self.protocol);
        self.write("client", &[&[general.as_str()], properties].concat())?;
        let line =
            format!("topic create a --dry-run --command-config client --bootstrap-server {}", self.address);
        self.desk.expect(&line, code, texts)
    }
}

#[test]
fn the_general_property_requires_client_certificates_beside_sasl() -> anyhow::Result<()> {
    let site = Site::new("SASL_SSL")?;
    let none = "listener.name.sasl_ssl.ssl.client.auth=none";
    for (own, said, code) in [
        ("", none, 1),
        ("listener.name.sasl_ssl.ssl.client.auth=required", "!client certificate", 1),
        (none, "!client certificate", 0),
    ] {
        let _host = site.serve(&[STORES, USERS, "ssl.client.auth=required", own], "", &[said])?;
        site.client(&[LOGIN], code, &[])?;
        site.client(&[LOGIN, "ssl.keystore.location=@client.pem"], 0, &[])?;
    }
    Ok(())
}

#[test]
fn lists_of_versions_and_suites_apply_unless_they_allow_nothing() -> anyhow::Result<()> {
    let site = Site::new("SSL")?;
    for (list, said, code) in [
        ("ssl.enabled.protocols=TLSv1.3", "extend or remove ssl.enabled.protocols", 1),
        ("ssl.cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA", "ssl.cipher.suites has no effect", 0),
    ] {
        let _host = site.serve(&[STORES, list], "", &[said])?;
        site.client(&["ssl.protocol=TLSv1.2"], code, &[])?;
        site.client(&["ssl.enabled.protocols=TLSv1.1"], 0, &["ssl.enabled.protocols has no effect"])?;
    }
    Ok(())
}

#[test]
fn a_file_never_widens_what_the_option_for_the_authorizer_allows() -> anyhow::Result<()> {
    let site = Site::new("SASL_PLAINTEXT")?;
    let class = "authorizer.class.name=kafka.security.authorizer.AclAuthorizer";
    let users = "super.users=User:ann";
    let everyone = "allow.everyone.if.no.acl.found=true";
    for (property, options, said, code) in [
        (users, "--authorizer", "pass --super-users 'User:ann'", 1),
        (everyone, "--authorizer", "pass --allow-everyone-if-no-acl-found", 1),
        (users, "--authorizer --super-users User:ann", "!effect", 0),
        (everyone, "", "!effect", 0),
        ("", "", "enables ACLs: remove it", 1),
    ] {
        let _host = site.serve(&[USERS, class, property], options, &[said])?;
        site.client(&[LOGIN], code, if code == 0 { &[] } else { &["AUTHORIZATION_FAILED"] })?;
    }
    Ok(())
}

#[test]
fn the_session_of_one_mechanism_limits_those_without_a_value() -> anyhow::Result<()> {
    let site = Site::new("SASL_PLAINTEXT")?;
    let scram = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512\nscram-sha-512.connections.max.reauth.ms=60000";
    for (general, said, expected) in
        [("", "also limits PLAIN", 60_000), ("connections.max.reauth.ms=0", "!also limits", 0)]
    {
        let _host = site.serve(&[USERS, scram, general], "", &[said])?;
        let response = Runtime::new()?.block_on(async {
            let connection = Connection::connect_raw(site.address, ClientConfig::default()).await?;
            connection.send(1, &SaslHandshakeRequest::default().with_mechanism("PLAIN".into())).await?;
            connection.send(1, &SaslAuthenticateRequest::default().with_auth_bytes("\0ann\0ab".into())).await
        })?;
        assert_eq!((response.error_code, response.session_lifetime_ms), (0, expected));
    }
    Ok(())
}

#[test]
fn passwords_work_in_both_readings() -> anyhow::Result<()> {
    let site = Site::new("SASL_PLAINTEXT")?;
    site.desk.write("spaced", "ab \n")?;
    let users = USERS.replace(';', " user_bob=\"ab \" user_joe=\"${file:@spaced}\"\n;");
    let _host = site.serve(&[&users], "", &["add a backslash"])?;
    for (user, password, code, is_former) in [
        ("ann", "ab ", 0, false),
        ("ann", r"a\b", 0, true),
        ("ann", r"a\c", 1, false),
        ("bob", "ab ", 0, true),
        ("bob", "${file:@spaced}", 0, true),
        ("bob", "ab", 1, false),
        ("joe", "ab", 0, false),
        ("joe", r"ab\ ", 0, false),
    ] {
        let output =
            site.client(&[LOGIN, &format!("sasl.username={user}\nsasl.password={password}")], code, &[])?;
        ensure!(
            output.stderr.contains("a password is only accepted with") == is_former,
            "{user} {password}: {output}"
        );
    }
    Ok(())
}

/// Creates a certificate that is no authority, and whose name is a TeletexString.
const OLD_CERTIFICATE: &str =
    "req -x509 -config old.cnf -key client.pem -subj /CN=a_b -addext basicConstraints=CA:FALSE -out old.crt";

#[test]
fn stores_open_in_both_readings_and_name_the_issuers_that_they_do_not_trust() -> anyhow::Result<()> {
    let export = "pkcs12 -export -in server.pem -certfile ca.pem -passout file:spaced -out server.p12";
    let Some(site) = Site::with_openssl(&[export, OLD_CERTIFICATE])? else { return Ok(()) };
    let stores = ["key", "trust"]
        .map(|kind| format!("ssl.{kind}store.location=@server.p12\nssl.{kind}store.password=secret "));
    let said =
        ["a password is only accepted with", "authorities=\"CN=authority\"", "certificates=\"CN=a_b\""];
    let _host = site.serve(
        &[&stores[0], &stores[1], "ssl.ca.location=@old.crt\nssl.client.auth=required"],
        "",
        &said,
    )?;
    site.client(&["ssl.keystore.location=@server.pem"], 0, &[])?;
    site.client(&["ssl.keystore.location=@client.pem"], 1, &[]).map(drop)
}

#[test]
fn permissions_and_denials_match_both_spellings_of_a_certificates_name() -> anyhow::Result<()> {
    let Some(site) = Site::with_openssl(&[OLD_CERTIFICATE, "pkey -in client.pem -out old.key"])? else {
        return Ok(());
    };
    let text = "CN=a_b";
    let digits = "CN=#1403615f62";
    let asking = "ssl.truststore.location=@old.crt\nssl.client.auth=required";
    let client = ["ssl.certificate.location=@old.crt\nssl.key.location=@old.key"];
    for (rules, user, code) in [
        ("DEFAULT", digits, 0),
        ("RULE:CN=#1403615f62/ann/", "ann", 0),
        ("RULE:CN=([a-z_]*)/$1/,RULE:.*/others/", "others", 1),
    ] {
        let properties = [STORES, asking, &format!("ssl.principal.mapping.rules={rules}")];
        let _host = site.serve(&properties, &format!("--authorizer --super-users User:{user}"), &[])?;
        site.client(&client, code, &[])?;
    }
    for (allowed, denied) in [(text, digits), (digits, text)] {
        let (host, _home) =
            site.serve(&[STORES, asking], "--authorizer --super-users User:ANONYMOUS", &[])?;
        let runtime = Runtime::new()?;
        let cluster = Cluster::new(ClusterConfig::new([host.address()]));
        for (user, allows) in [(allowed, true), (denied, false)] {
            let name = "a".to_owned();
            let principal = format!("User:{user}");
            let host = "*".to_owned();
            let all = 2;
            let acl =
                Acl { resource: Acl::TOPIC, name, is_prefix: false, principal, host, operation: all, allows };
            runtime.block_on(cluster.create_acls(&[acl]))?;
            site.client(&client, i32::from(!allows), &[])?;
        }
    }
    Ok(())
}
