//! Which certificates are trusted, and for which hosts.

use crate::lab::Expected::{Accepted, Named, Refused, Tolerated};
use crate::lab::{CA, EC, Lab, RSA, SAN, announce};

/// Turns off the check of the broker's name.
const NO_NAME: &str = "ssl.endpoint.identification.algorithm=";

#[test]
fn certificates_are_judged_as_in_java() {
    let Some(mut lab) = Lab::new() else { return };
    extensions(&mut lab);
    pinned(&mut lab);
    issuers(&mut lab);
    constraints(&mut lab);
    names(&mut lab);
    wildcards(&mut lab);
    principals(&mut lab);
    algorithms(&mut lab);
}

fn extensions(lab: &mut Lab) {
    for (name, extensions, expected) in [
        ("version-1", "", Accepted),
        ("only-cn", "basicConstraints=CA:FALSE", Accepted),
        ("authority", CA, Accepted),
        ("any-usage", "extendedKeyUsage=anyExtendedKeyUsage", Accepted),
        (
            "both-usages",
            "extendedKeyUsage=critical,serverAuth,clientAuth keyUsage=critical,digitalSignature",
            Accepted,
        ),
        ("policy", "certificatePolicies=critical,1.2.3.4", Accepted),
        ("unknown", "1.2.3.4=ASN1:NULL", Accepted),
        ("critical", "1.2.3.4=critical,ASN1:NULL", Refused("unknown critical extension 1.2.3.4")),
        ("mail", "extendedKeyUsage=emailProtection", Refused("lacks the extended key usage")),
        ("no-signing", "keyUsage=keyAgreement", Tolerated),
        (
            "only-issuing",
            &format!("{CA} keyUsage=keyCertSign"),
            Refused("lacks the key usage digitalSignature"),
        ),
        ("netscape", "nsCertType=email", Refused("lacks the Netscape type")),
    ] {
        lab.issue(name, "/CN=localhost", "ca", extensions);
        lab.both_roles(&format!("{name}.pem"), "ca.crt", expected);
    }
    let certificate = x509_parser::pem::parse_x509_pem(&lab.read("version-1.crt")).unwrap().1;
    if certificate.parse_x509().unwrap().version().0 != 0 {
        announce("NOT RUN", "the steps with X.509 version 1, because this OpenSSL writes version 3");
    }
    lab.clients("key=version-1.pem ssl.enabled.protocols=TLSv1.2", "trust=ca.crt", "localhost", Accepted);
    let asking = "key=good.pem trust=ca.crt ssl.client.auth=required";
    lab.listeners(asking, "trust=ca.crt key=version-1.pem ssl.enabled.protocols=TLSv1.2", Accepted);
    lab.issue("server", "/CN=localhost", "ca", "extendedKeyUsage=serverAuth");
    lab.issue("client", "/CN=localhost", "ca", "extendedKeyUsage=clientAuth");
    lab.clients("key=client.pem", "trust=ca.crt", "localhost", Refused("usage serverAuth"));
    lab.listeners(asking, "trust=ca.crt key=server.pem", Refused("usage clientAuth"));
    lab.listeners(asking, "trust=ca.crt", Refused("the client sent no certificate"));
    for (name, extensions) in [("expired-1", ""), ("expired", SAN)] {
        lab.issue_with(name, "/CN=localhost", "ca", extensions, "-days -1");
        lab.both_roles(&format!("{name}.pem"), "ca.crt", Refused("has expired"));
    }
    lab.clients("key=expired.pem", &format!("trust=ca.crt {NO_NAME}"), "localhost", Refused("has expired"));
    lab.export("ca", "");
    let signer = "-keystore ca.p12 -storepass secret -alias ca";
    lab.keytool(&format!("-gencert {signer} -infile server.csr -startdate +9d -rfc -outfile early.crt"));
    lab.join("early.pem", "server.key early.crt");
    lab.both_roles("early.pem", "ca.crt", Refused("is not valid yet"));
}

fn pinned(lab: &mut Lab) {
    for (name, extensions) in [("self-1", ""), ("self-ca", CA), ("self", SAN)] {
        lab.issue(name, "/CN=localhost", name, extensions);
        lab.both_roles(&format!("{name}.pem"), &format!("{name}.crt"), Accepted);
    }
    lab.both_roles("self-1.pem", "self-ca.crt", Refused("another authority of the same name"));
    lab.clients(
        "key=self-ca.pem",
        "trust=ca.crt",
        "localhost",
        Refused("is not trusted (issuer `CN=localhost`)"),
    );
    lab.clients(
        "key=self-ca.pem",
        "trust=self-ca.crt",
        "127.0.0.1",
        Refused("is not issued for `127.0.0.1`"),
    );
    lab.clients("key=good.pem", "trust=good.crt", "localhost", Accepted);
    lab.clients("key=version-1.pem", "trust=good.crt", "localhost", Refused("is not trusted"));
    // Java ignores the period of a trusted certificate. librdkafka does not, and neither does a listener.
    lab.issue_with("self-old", "/CN=localhost", "self-old", CA, "-days -1");
    lab.clients("key=self-old.pem", "trust=self-old.crt", "localhost", Accepted);
    let port = lab.java_listener("key=self-old.pem");
    let own = lab.own_client("ssl.ca.location=@self-old.crt", "localhost", &port);
    lab.expect("expired in ssl.ca.location", &own, Err("has expired"));
    let asking = "key=good.pem trust=self-old.crt ssl.client.auth=required";
    lab.listeners(asking, "trust=ca.crt key=self-old.pem", Named("has expired"));
    // A pinned certificate issues no others.
    lab.issue("of-pinned", "/CN=other", "self", SAN);
    lab.both_roles("of-pinned.pem", "self.crt", Refused("has an issuer that is not an authority"));
}

/// Creates NAME.pem for `localhost`, with an intermediate authority of `issuer` in NAME-ca.crt.
fn below(lab: &Lab, name: &str, issuer: &str, authority: &str, options: &str) {
    lab.issue_with(&format!("{name}-ca"), &format!("/CN={name}-ca"), issuer, authority, options);
    lab.issue(name, "/CN=localhost", &format!("{name}-ca"), "");
    lab.join(&format!("{name}.pem"), &format!("{name}.key {name}.crt {name}-ca.crt"));
}

fn issuers(lab: &mut Lab) {
    lab.issue("twin", "/CN=ca", "twin", CA);
    lab.both_roles("version-1.pem", "twin.crt", Refused("another authority of the same name"));
    lab.issue("ca-1", "/CN=ca-1", "ca-1", "");
    lab.issue("of-1", "/CN=localhost", "ca-1", "");
    lab.join("of-1.pem", "of-1.key of-1.crt ca-1.crt");
    lab.both_roles("of-1.pem", "ca-1.crt", Accepted);
    lab.clients("key=of-1.pem", "trust=ca.crt", "localhost", Refused("is not trusted (issuer `CN=ca-1`)"));
    lab.issue("namesake", "/CN=ca", "ca", SAN);
    lab.both_roles("namesake.pem", "ca.crt", Accepted);
    let not_authority = Refused("has an issuer that is not an authority");
    for (name, authority, options, expected) in [
        ("middle", CA, "", Accepted),
        ("by-leaf", SAN, "", not_authority),
        ("by-signer", &format!("{CA} keyUsage=digitalSignature"), "", not_authority),
        ("by-1", "", "", Refused("has the issuer `CN=by-1-ca`, whose X.509 version 1")),
        ("by-expired", CA, "-days -1", Refused("has an issuer whose certificate has expired")),
        ("by-critical", &format!("{CA} 1.2.3.4=critical,ASN1:NULL"), "", Refused("critical extension")),
        (
            "by-mail",
            &format!("{CA} extendedKeyUsage=emailProtection"),
            "",
            Named("issuer that lacks the extended"),
        ),
        (
            "by-policy",
            &format!("{CA} policyConstraints=requireExplicitPolicy:0"),
            "",
            Refused("shares no policy"),
        ),
    ] {
        below(lab, name, "ca", authority, options);
        lab.both_roles(&format!("{name}.pem"), "ca.crt", expected);
    }
    lab.both_roles("middle.pem", "middle-ca.crt", Accepted);
    lab.both_roles("by-1.pem", "by-1-ca.crt", Accepted);
    lab.both_roles("by-signer.pem", "by-signer-ca.crt", not_authority);
    lab.join("alone.pem", "middle.key middle.crt");
    lab.clients(
        "key=alone.pem",
        "trust=ca.crt",
        "localhost",
        Refused("is not trusted (issuer `CN=middle-ca`)"),
    );
    below(lab, "deep", "middle-ca", CA, "");
    lab.export("deep", "");
    lab.join("mixed.crt", "deep.crt ca.crt ca-1.crt middle-ca.crt expired.crt deep-ca.crt deep-ca.crt");
    lab.java("chain mixed.jks deep.p12 mixed.crt").unwrap();
    lab.both_roles("mixed.jks", "ca.crt", Accepted);
}

fn constraints(lab: &mut Lab) {
    lab.issue("last-ca", "/CN=last-ca", "ca", &format!("{CA},pathlen:0"));
    below(lab, "too-deep", "last-ca", CA, "");
    lab.join("too-deep.pem", "too-deep.pem last-ca.crt");
    lab.both_roles("too-deep.pem", "ca.crt", Refused("path length"));
    let violated = Refused("name constraints");
    for (name, constraint, expected) in [
        ("permitted", "permitted;DNS:localhost", Accepted),
        ("elsewhere", "permitted;DNS:example.test", violated),
        ("excluded", "excluded;DNS:localhost", violated),
    ] {
        // The name is once in the CN, and once an alternative name.
        below(lab, name, "ca", &format!("{CA} nameConstraints=critical,{constraint}"), "");
        lab.both_roles(&format!("{name}.pem"), "ca.crt", expected);
        lab.issue("named", "/CN=named", &format!("{name}-ca"), SAN);
        lab.join("named.pem", &format!("named.pem {name}-ca.crt"));
        lab.both_roles("named.pem", "ca.crt", expected);
    }
    lab.clients("key=elsewhere.pem", "trust=elsewhere-ca.crt", "localhost", Named("name constraints"));
    for (subject, constraint) in [
        ("/CN=localhost/emailAddress=a@other.test", "email:example.test"),
        ("/CN=10.0.0.1", "IP:192.168.0.0/255.255.0.0"),
    ] {
        lab.issue(
            "limited-ca",
            "/CN=limited-ca",
            "ca",
            &format!("{CA} nameConstraints=critical,permitted;{constraint}"),
        );
        lab.issue("address", subject, "limited-ca", "basicConstraints=CA:FALSE");
        lab.join("address.pem", "address.key address.crt limited-ca.crt");
        lab.both_roles("address.pem", "ca.crt", violated);
    }
}

fn names(lab: &mut Lab) {
    for (subject, names, host, expected) in [
        ("/CN=LocalHost", "", "localhost", Accepted),
        ("/CN=other/CN=localhost", "", "localhost", Accepted),
        ("/CN=localhost/CN=other", "", "localhost", Refused("only for other")),
        ("/O=localhost", "", "localhost", Refused("nor for any other host")),
        ("/CN=localhost", "DNS:other", "localhost", Refused("only for other (its CN does not count")),
        ("/CN=localhost", "IP:127.0.0.1", "localhost", Accepted),
        ("/CN=localhost", "email:a@example.test", "localhost", Accepted),
        ("/CN=other", "IP:127.0.0.1", "127.0.0.1", Accepted),
        ("/CN=other", "IP:127.0.0.2", "127.0.0.1", Refused("only for 127.0.0.2")),
        ("/CN=127.0.0.1", "", "127.0.0.1", Refused("alternative name of the type IP")),
        ("/CN=other", "DNS:127.0.0.1", "127.0.0.1", Refused("alternative name of the type IP")),
        ("/CN=other", "DNS:*.0.0.1", "127.0.0.1", Refused("only for *.0.0.1")),
        ("/CN=*", "", "localhost", Refused("only for *")),
        ("/CN=other", "DNS:local*", "localhost", Refused("only for local*")),
    ] {
        let extensions = if names.is_empty() { String::new() } else { format!("subjectAltName={names}") };
        lab.issue("name", subject, "ca", &extensions);
        lab.clients("key=name.pem", "trust=ca.crt", host, expected);
    }
    lab.clients("key=name.pem", &format!("trust=ca.crt {NO_NAME}"), "localhost", Accepted);
    lab.clients("key=name.pem", &format!("trust=ca-1.crt {NO_NAME}"), "localhost", Refused("is not trusted"));
}

/// Compares the function for names with Java, because these hosts cannot be resolved.
fn wildcards(lab: &mut Lab) {
    let hosts = [
        "b1.kafka.test",
        "B1.Kafka.Test",
        "kafka.test",
        "a.b1.kafka.test",
        "c2.kafka.test",
        "b1.kafka.test.x",
    ];
    let mut accepted = 0;
    for name in
        ["*.kafka.test", "b*.kafka.test", "*1.kafka.test", "b1*1.kafka.test", "*.test", "*.*", "b1.kafka.*"]
    {
        lab.issue("wild", "/CN=wild", "ca", &format!("subjectAltName=DNS:{name}"));
        let port = lab.java_listener("key=wild.pem");
        for host in hosts {
            let is_accepted = lab.java_client("trust=ca.crt", host, &port).is_ok();
            assert_eq!(verbatim_net::matches_dns_name(name, host), is_accepted, "{name} for {host}");
            accepted += usize::from(is_accepted);
        }
    }
    assert_eq!(accepted, 8);
}

fn principals(lab: &mut Lab) {
    let asking = "key=good.pem trust=ca.crt ssl.client.auth=required";
    for subject in ["/C=DE/O=a,b/OU=x+UID=y/CN=Jürgen", "/DC=test/CN=a/emailAddress=a@example.test"] {
        lab.issue("user", subject, "ca", "");
        lab.listeners(asking, "trust=ca.crt key=user.pem", Accepted);
    }
    // Old versions of OpenSSL encode a name with an underscore as a TeletexString.
    lab.write("old.cnf", "[req]\nstring_mask=nombstr\ndistinguished_name=name\n[name]\n");
    lab.openssl("req -new -config old.cnf -key user.key -subj /CN=kafka_user -out user.csr");
    lab.sign("user", "ca", "", "");
    lab.listeners(asking, "trust=ca.crt key=user.pem", Accepted);
}

fn algorithms(lab: &mut Lab) {
    let small = "RSA -pkeyopt rsa_keygen_bits:1024";
    let large = "EC -pkeyopt ec_paramgen_curve:P-521";
    for (name, algorithm) in [("rsa-ca", RSA), ("small-ca", small), ("large-ca", large)] {
        lab.algorithm = algorithm;
        lab.issue(name, &format!("/CN={name}"), name, CA);
    }
    lab.algorithm = EC;
    for (issuer, options, expected) in [
        ("rsa-ca", "-sha1", Accepted),
        ("rsa-ca", "-sha384", Accepted),
        ("rsa-ca", "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest", Accepted),
        ("rsa-ca", "-md5", Refused("signs with MD5withRSA")),
        ("small-ca", "-sha256", Accepted),
        ("small-ca", "-sha384", Named("has an RSA key of 1024 bits")),
        ("large-ca", "", Named("has an EC key on the curve P-521")),
        ("ca", "-sha512", Named("signs with SHA512withECDSA")),
    ] {
        lab.issue_with("signed", "/CN=localhost", issuer, "", options);
        lab.clients("key=signed.pem", &format!("trust={issuer}.crt"), "localhost", expected);
    }
    for (algorithm, expected) in [
        (RSA, Accepted),
        ("EC -pkeyopt ec_paramgen_curve:P-384", Accepted),
        ("ED25519", Accepted),
        (small, Named("has an RSA key of 1024 bits")),
        (large, Named("has an EC key on the curve P-521")),
    ] {
        lab.algorithm = algorithm;
        lab.issue("typed", "/CN=localhost", "ca", "");
        lab.export("typed", "");
        lab.clients("key=typed.p12", "trust=ca.crt", "localhost", expected);
        lab.listeners("key=typed.p12", "trust=ca.crt", expected);
    }
    // Without -keyalg, keytool made DSA keys up to Java 13.
    lab.keytool("-genkeypair -keyalg DSA -dname CN=localhost -keystore dsa.p12 -storepass secret");
    let port = lab.java_listener("key=dsa.p12");
    let own = lab.own_client("trust=dsa.p12 key=dsa.p12", "localhost", &port);
    lab.expect("own DSA key", &own, Err("has a DSA key"));
}
