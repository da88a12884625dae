//! Versions, cipher suites, revoked certificates, and when a listener asks for a certificate.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use verbatim_net::server::Protocol;

use crate::lab::Expected::{Accepted, Named, Refused, Tolerated};
use crate::lab::{CA, Lab, SAN};

const GCM: &str = "ssl.cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
const LARGE_GCM: &str = "ssl.cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384";
const CBC: &str = "ssl.cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256";
const OLD: &str = "ssl.enabled.protocols=TLSv1.2";
const NEW: &str = "ssl.enabled.protocols=TLSv1.3";

#[test]
fn properties_restrict_connections_as_in_kafka() {
    let Some(mut lab) = Lab::new() else { return };
    versions_and_suites(&mut lab);
    old_servers(&mut lab);
    client_certificates(&mut lab);
    revocations(&mut lab);
}

fn versions_and_suites(lab: &mut Lab) {
    let version = Refused("ssl.enabled.protocols");
    let suite = Refused("ssl.cipher.suites");
    for (server, client, expected) in [
        (OLD, "ssl.enabled.protocols=TLSv1.2,TLSv1.1,TLSv1", Accepted),
        (OLD, NEW, version),
        (NEW, OLD, version),
        (OLD, "ssl.protocol=TLSv1.2", Accepted),
        (NEW, "ssl.protocol=TLSv1.2", version),
        ("ssl.protocol=TLSv1.2", NEW, Accepted),
        (GCM, "", Accepted),
        ("", "ssl.cipher.suites=TLS_CHACHA20_POLY1305_SHA256", Accepted),
        (GCM, LARGE_GCM, suite),
        ("ssl.cipher.suites=TLS_AES_128_GCM_SHA256", "ssl.cipher.suites=TLS_AES_256_GCM_SHA384", suite),
    ] {
        let server = format!("key=good.pem {server}");
        let client = format!("trust=ca.crt {client}");
        lab.clients(&server, &client, "localhost", expected);
        lab.listeners(&server, &client, expected);
    }
    // An own list without a supported entry has no effect.
    let server = format!("key=good.pem {CBC}");
    let client = format!("trust=ca.crt {CBC}");
    lab.listeners(&server, "trust=ca.crt", Accepted);
    lab.clients("key=good.pem", &client, "localhost", Accepted);
    lab.clients("key=good.pem", "trust=ca.crt ssl.enabled.protocols=TLSv1.1", "localhost", Tolerated);
    lab.clients(&server, "trust=ca.crt", "localhost", Named("ssl.cipher.suites"));
    lab.listeners("key=good.pem", &client, Named("ssl.cipher.suites"));
    let port = lab.java_listener(&format!("key=good.pem {GCM}"));
    for (list, expected) in [
        ("ECDHE-ECDSA-AES128-GCM-SHA256", Ok("ANONYMOUS")),
        ("HIGH:!aNULL:!MD5", Ok("ANONYMOUS")),
        ("ECDHE+AESGCM", Ok("ANONYMOUS")),
        ("ECDHE-ECDSA-AES256-GCM-SHA384", Err("no cipher suite in common")),
        ("HIGH:!AES128", Err("no cipher suite in common")),
    ] {
        let own = lab.own_client(&format!("trust=ca.crt ssl.cipher.suites={list}"), "localhost", &port);
        lab.expect(list, &own, expected);
    }
}

/// Uses OpenSSL as the server, because current versions of Java disable these.
fn old_servers(lab: &mut Lab) {
    for (options, expected) in [
        ("-cert good.pem -tls1_1", "offers at most TLS 1.1"),
        ("-cert good.pem -tls1", "offers at most TLS 1.0"),
    ] {
        let mut server = Command::new("openssl");
        server.args(["s_server", "-accept", "127.0.0.1:0", "-www", "-cipher", "DEFAULT:@SECLEVEL=0"]);
        server
            .args(options.split(' '))
            .current_dir(lab.path(""))
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut server = server.spawn().unwrap();
        let mut lines = BufReader::new(server.stdout.take().unwrap()).lines().map_while(Result::ok);
        let port = lines.find_map(|line| Some(line.strip_prefix("ACCEPT 127.0.0.1:")?.to_owned()));
        let own = lab.own_client("trust=ca.crt", "localhost", &port.unwrap_or_default());
        server.kill().and_then(|()| server.wait()).unwrap();
        lab.expect(options, &own, Err(expected));
    }
}

fn client_certificates(lab: &mut Lab) {
    let requested = "key=good.pem trust=ca.crt ssl.client.auth=Requested";
    lab.listeners(requested, "trust=ca.crt", Accepted);
    lab.issue("stranger", "/CN=stranger", "stranger", CA);
    lab.listeners(requested, "trust=stranger.crt", Refused("the client refuses the host's certificate"));
    lab.listeners(requested, "trust=ca.crt key=good.pem", Accepted);
    for (property, client, expected) in [
        ("ssl.client.auth", "", Err("sent no certificate")),
        ("ssl.client.auth", "key=good.pem", Ok("CN=good")),
        ("listener.name.own.ssl.client.auth=none ssl.client.auth", "", Ok("ANONYMOUS")),
        ("listener.name.other.ssl.client.auth", "", Ok("ANONYMOUS")),
        ("listener.name.own.ssl.client.auth", "", Err("sent no certificate")),
        ("listener.name.own.ssl.client.auth", "key=good.pem", Ok("CN=good")),
    ] {
        let server =
            format!("key=good.pem trust=ca.crt sasl.enabled.mechanisms=SCRAM-SHA-512 {property}=required");
        let client = format!("trust=ca.crt {client}");
        let own = lab.own_listener(&server, Protocol::SaslSsl, |lab, port| {
            lab.java_client(&client, "localhost", port)
        });
        lab.expect(&server, &own, expected);
    }
}

fn revocations(lab: &mut Lab) {
    lab.issue("revoked", "/CN=localhost", "ca", "");
    lab.issue("other", "/CN=other", "other", CA);
    lab.issue("of-other", "/CN=of-other", "other", SAN);
    lab.join("both.crt", "ca.crt other.crt revoked.crt");
    lab.write("index", "");
    lab.write("number", "01\n");
    let settings = "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=9\n";
    lab.write("old.cnf", settings);
    lab.write("ca.cnf", format!("{settings}crlnumber=number\n"));
    let authority = "ca -cert ca.crt -keyfile ca.key";
    lab.openssl(&format!("{authority} -config ca.cnf -revoke revoked.crt"));
    lab.openssl(&format!("{authority} -config ca.cnf -gencrl -out current.crl"));
    lab.openssl(&format!("{authority} -config old.cnf -gencrl -out old.crl"));
    let past = "-crl_lastupdate 20200101000000Z -crl_nextupdate 20200201000000Z";
    lab.openssl(&format!("{authority} -config ca.cnf -gencrl {past} -out past.crl"));
    for (server, list, expected) in [
        ("good", "current.crl", Ok("ANONYMOUS")),
        ("revoked", "current.crl", Err("is revoked")),
        ("of-other", "current.crl", Err("without a list of revoked certificates")),
        ("good", "past.crl", Err("list of revoked certificates has expired")),
        ("good", "old.crl", Err("only complete lists of version 2")),
        ("good", "ca.crt", Err("holds no list")),
    ] {
        let port = lab.java_listener(&format!("key={server}.pem"));
        let own = lab.own_client(
            &format!("ssl.ca.location=@both.crt ssl.crl.location=@{list}"),
            "localhost",
            &port,
        );
        lab.expect(&format!("{server} with {list}"), &own, expected);
    }
}
