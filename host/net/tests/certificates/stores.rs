//! The formats of stores and keys.

use std::fs;
use std::os::unix::fs::symlink;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use verbatim_net::client::Security;

use crate::lab::Expected::{Accepted, Refused};
use crate::lab::{CA, EC, Lab, RSA};

/// A listener that requires a certificate of `ca`.
const ASKING: &str = "key=good.pem trust=ca.crt ssl.client.auth=required";
const USER: Result<&str, &str> = Ok("CN=user");

#[test]
fn stores_are_read_as_in_java_and_openssl() {
    let Some(mut lab) = Lab::new() else { return };
    lab.issue("other", "/CN=other", "other", CA);
    lab.algorithm = RSA;
    lab.issue("user", "/CN=user", "ca", "");
    lab.algorithm = EC;
    trust_stores(&mut lab);
    key_stores(&mut lab);
    several_keys(&mut lab);
    let port = lab.java_listener(ASKING);
    encrypted_keys(&mut lab, &port);
    saved_files(&mut lab, &port);
    wrong_files(&mut lab, &port);
    folders(&mut lab, &port);
    damaged_files(&lab);
}

fn trust_stores(lab: &mut Lab) {
    for (file, kind) in [("trust.jks", "JKS"), ("trust.jceks", "JCEKS"), ("trust.p12", "PKCS12")] {
        for name in ["other", "ca"] {
            lab.keytool(&format!("-importcert -alias {name} -file {name}.crt -keystore {file} -storetype {kind} -storepass secret"));
        }
    }
    lab.openssl("pkcs12 -export -nokeys -in ca.crt -passout pass:secret -out unmarked.p12");
    lab.issue("sibling", "/CN=sibling", "ca", "");
    lab.export("sibling", "-certfile ca.crt");
    lab.export("ca", "");
    for (client, expected) in [
        ("trust=trust.jks", Accepted),
        ("trust=trust.jks ssl.truststore.type=PKCS12", Accepted),
        ("ssl.truststore.location=@trust.jks", Accepted),
        (
            "trust=trust.jks ssl.truststore.password=wrong",
            Refused("ssl.truststore.password must be the password of"),
        ),
        ("trust=trust.jceks ssl.truststore.type=JCEKS", Accepted),
        ("trust=trust.p12", Accepted),
        (
            "trust=trust.p12 ssl.truststore.password=wrong",
            Refused("ssl.truststore.password must be the password of"),
        ),
        ("ssl.truststore.location=@trust.p12", Refused("ssl.truststore.password is missing")),
        ("trust=unmarked.p12", Refused("no certificate that is marked as trusted")),
        ("trust=ca.p12", Accepted),
        ("trust=sibling.p12", Refused("holds its issuer `CN=ca`, but not as trusted")),
    ] {
        lab.clients("key=good.pem", client, "localhost", expected);
    }
    // Debian's store has more than a hundred authorities.
    if fs::copy("/etc/ssl/certs/java/cacerts", lab.path("cacerts")).is_ok() {
        let client = "ssl.truststore.location=@cacerts ssl.truststore.password=changeit";
        lab.clients("key=good.pem", client, "localhost", Refused("is not trusted"));
        lab.keytool("-importcert -alias own -file ca.crt -keystore cacerts -storepass changeit");
        lab.clients("key=good.pem", client, "localhost", Accepted);
    }
}

fn key_stores(lab: &mut Lab) {
    // The steps of Kafka's guide up to version 2.5.
    let store = "-keystore guide.jks -storetype JKS -storepass secret";
    lab.keytool(&format!(
        "-genkeypair {store} -alias localhost -keyalg EC -dname CN=localhost -keypass schlüssel"
    ));
    lab.keytool(&format!("-certreq {store} -alias localhost -keypass schlüssel -file guide.csr"));
    lab.openssl("x509 -req -CA ca.crt -CAkey ca.key -in guide.csr -out guide.crt");
    lab.keytool(&format!("-importcert {store} -alias CARoot -file ca.crt"));
    lab.keytool(&format!("-importcert {store} -alias localhost -keypass schlüssel -file guide.crt"));
    lab.both_roles("guide.jks ssl.key.password=schlüssel", "guide.jks", Accepted);
    lab.export("user", "-certfile ca.crt");
    let convert =
        "-importkeystore -srckeystore user.p12 -srcstorepass secret -deststorepass secret -destkeystore";
    lab.keytool(&format!("{convert} user.jks -deststoretype JKS"));
    lab.keytool(&format!("{convert} user.jceks -deststoretype JCEKS"));
    lab.keytool(&format!("{convert} new.p12"));
    lab.java("legacy").unwrap();
    lab.keytool(&format!("{convert} old.p12"));
    lab.openssl(
        "pkcs12 -export -legacy -in user.pem -certfile other.crt -passout pass:secret -out legacy.p12",
    );
    for (client, expected) in [
        ("key=user.jks", Accepted),
        ("key=user.jks ssl.keystore.type=PKCS12 ssl.key.password=secret", Accepted),
        ("key=user.jceks ssl.keystore.type=JCEKS", Accepted),
        ("key=user.p12", Accepted),
        ("key=new.p12", Accepted),
        ("key=old.p12", Accepted),
        ("key=legacy.p12", Accepted),
        ("key=guide.jks", Refused("ssl.key.password is missing")),
        ("key=guide.jks ssl.key.password=wrong", Refused("ssl.key.password must be the password of the key")),
        (
            "key=user.jks ssl.keystore.password=wrong",
            Refused("ssl.keystore.password must be the password of"),
        ),
        ("key=trust.jks", Refused("there is none in ssl.keystore.location")),
    ] {
        lab.clients(ASKING, &format!("trust=ca.crt {client}"), "localhost", expected);
    }
}

fn several_keys(lab: &mut Lab) {
    lab.issue("stranger", "/CN=stranger", "other", "");
    lab.export("stranger", "");
    for (file, kind) in [("two.jks", "JKS"), ("two.p12", "PKCS12")] {
        for name in ["stranger", "user"] {
            let target = format!("-destkeystore {file} -deststoretype {kind} -deststorepass secret");
            lab.keytool(&format!("-importkeystore -srckeystore {name}.p12 -srcstorepass secret {target}"));
        }
        for authority in ["ca", "other"] {
            let server = format!("key=good.pem trust={authority}.crt ssl.client.auth=required");
            lab.clients(&server, &format!("trust=ca.crt key={file}"), "localhost", Accepted);
        }
    }
}

fn encrypted_keys(lab: &mut Lab, port: &str) {
    let legacy = "-provider legacy -provider default";
    let pkcs8 = ["v2 aes256", "v2 aes128 -v2prf hmacWithSHA1", "v2 des3", "scrypt", "v2 aes256 -outform DER"];
    let old = ["SHA1-3DES", "SHA1-2DES", "SHA1-RC2-128", "SHA1-RC2-40", "MD5-DES", "SHA1-DES"];
    let commands = (pkcs8.map(|options| format!("pkcs8 -topk8 -{options}")).into_iter())
        .chain(old.map(|scheme| format!("pkcs8 -topk8 -v1 PBE-{scheme}")))
        .chain(
            ["aes128", "aes192", "aes256", "des3", "des"].map(|cipher| format!("rsa -traditional -{cipher}")),
        );
    let client = "ssl.ca.location=@ca.crt ssl.certificate.location=@user.crt ssl.key.location=@locked";
    for command in commands {
        lab.openssl(&format!("{command} {legacy} -in user.key -passout pass:secret -out locked"));
        for (password, expected) in [
            ("ssl.key.password=secret", USER),
            (
                "ssl.key.password=wrong",
                Err("ssl.key.password must be the password of the key in ssl.key.location"),
            ),
            ("", Err("ssl.key.password is missing")),
        ] {
            let own = lab.own_client(&format!("{client} {password}"), "localhost", port);
            lab.expect(&command, &own, expected);
        }
    }
    for (command, expected) in [
        ("pkcs8 -topk8 -v1 PBE-SHA1-RC4-128", "is encrypted with RC4"),
        ("pkcs8 -topk8 -v2 camellia256", "another cipher than AES or DES"),
        ("rsa -traditional -camellia256", "the cipher CAMELLIA-256-CBC"),
    ] {
        lab.openssl(&format!("{command} {legacy} -in user.key -passout pass:secret -out locked"));
        let own = lab.own_client(&format!("{client} ssl.key.password=secret"), "localhost", port);
        lab.expect(command, &own, Err(expected));
    }
    lab.openssl("pkcs8 -topk8 -v1 PBE-SHA1-3DES -in user.key -passout pass:secret -out locked");
    lab.openssl("ec -aes128 -no_public -in good.key -passout pass:secret -out curve");
    for (parts, expected) in [
        ("locked user.crt", USER),
        ("user.crt locked", USER),
        ("ca.crt locked user.crt", USER),
        ("curve good.crt", Ok("CN=good")),
    ] {
        lab.join("joined.pem", parts);
        let own = lab.own_client("trust=ca.crt key=joined.pem ssl.key.password=secret", "localhost", port);
        lab.expect(parts, &own, expected);
    }
}

/// Returns a text in the forms in which editors and tools save it.
fn forms(text: &str) -> Vec<Vec<u8>> {
    let wide = |bytes: fn(u16) -> [u8; 2]| format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect();
    let texts = [
        format!("\u{feff}{text}"),
        text.replace('\n', "\r\n"),
        text.replace('\n', "\r"),
        text.replace('\n', " "),
        text.replace('\n', ""),
        text.replace('\n', "\\n"),
        text.replace('\n', " \u{a0}\n\n\t"),
        format!("Bag Attributes -- für Kafka\n# -----BEGIN CERTIFICATE-----\n{text}--\nRegards"),
        BASE64_STANDARD.encode(text),
    ];
    texts
        .map(String::into_bytes)
        .into_iter()
        .chain([wide(u16::to_le_bytes), wide(u16::to_be_bytes)])
        .collect()
}

fn saved_files(lab: &mut Lab, port: &str) {
    lab.join("bundle.crt", "other.crt ca.crt");
    let [bundle, user] = ["bundle.crt", "user.pem"].map(|name| String::from_utf8(lab.read(name)).unwrap());
    for (number, (trusted, key)) in forms(&bundle).into_iter().zip(forms(&user)).enumerate() {
        lab.write("saved.crt", &trusted);
        lab.write("saved.pem", &key);
        let own = lab.own_client("trust=saved.crt key=saved.pem", "localhost", port);
        lab.expect(&format!("form {number} of a file"), &own, USER);
        let (Ok(trusted), Ok(key)) = (String::from_utf8(trusted), String::from_utf8(key)) else { continue };
        let names = [
            "security.protocol",
            "ssl.truststore.certificates",
            "ssl.keystore.key",
            "ssl.keystore.certificate.chain",
        ];
        let inline = names.map(str::to_owned).into_iter().zip(["SSL".to_owned(), trusted, key.clone(), key]);
        let own = lab.connect(&Security::from_properties(inline).unwrap(), "localhost", port);
        lab.expect(&format!("form {number} of a property"), &own, USER);
    }
    for command in [
        "x509 -in ca.crt -outform DER -out ca.der",
        "x509 -in user.crt -outform DER -out user.der",
        "pkey -in user.key -outform DER -out key.der",
        "x509 -in ca.crt -trustout -out plain.trusted",
        "x509 -in ca.crt -addtrust serverAuth -setalias ca -out server.trusted",
        "x509 -in ca.crt -addtrust emailProtection -out mail.trusted",
        "x509 -in ca.crt -addreject serverAuth -out rejected.trusted",
    ] {
        lab.openssl(command);
    }
    lab.write("jks.base64", BASE64_STANDARD.encode(lab.read("trust.jks")));
    let commented = String::from_utf8(lab.read("ca.crt")).unwrap().replace('\n', "\n# ");
    lab.write("commented", [format!("# {commented}\n").into_bytes(), lab.read("other.crt")].concat());
    for (file, expected) in [
        ("ca.der", USER),
        ("jks.base64", USER),
        ("plain.trusted", USER),
        ("server.trusted", USER),
        ("mail.trusted", Err("is not trusted")),
        ("rejected.trusted", Err("is not trusted")),
        ("commented", Err("is not trusted")),
    ] {
        let client =
            format!("ssl.ca.location=@{file} ssl.certificate.location=@user.der ssl.key.location=@key.der");
        let own = lab.own_client(&client, "localhost", port);
        lab.expect(file, &own, expected);
    }
}

fn wrong_files(lab: &mut Lab, port: &str) {
    lab.write("empty", "\n");
    lab.write("page", "<html>Not found</html>");
    lab.write("half.crt", &lab.read("ca.crt")[..200]);
    lab.write("half.jks", &lab.read("trust.jks")[..200]);
    lab.openssl("crl2pkcs7 -nocrl -certfile ca.crt -out ca.p7b");
    lab.join("foreign.pem", "other.key good.crt");
    for (client, expected) in [
        ("ssl.ca.location=@empty", "it is empty"),
        ("ssl.ca.location=@page", "neither PEM, DER, PKCS12, JKS nor JCEKS"),
        ("ssl.ca.location=@half.crt", "has no END line"),
        ("ssl.ca.location=@half.jks", "truncated or damaged"),
        ("ssl.ca.location=@ca.p7b", "PKCS #7"),
        ("ssl.ca.location=@user.csr", "a request for a certificate"),
        ("ssl.ca.location=@user.key", "holds no certificate"),
        ("ssl.ca.location=@trust.p12", "ssl.truststore.password is missing"),
        ("trust=ca.crt key=foreign.pem", "its key belongs to none of the certificates"),
        ("trust=ca.crt ssl.key.location=@user.key", "needs its certificate"),
    ] {
        let own = lab.own_client(client, "localhost", port);
        lab.expect(client, &own, Err(expected));
    }
}

fn folders(lab: &mut Lab, port: &str) {
    let client = "ssl.ca.location=@folder key=user.pem";
    fs::create_dir(lab.path("folder")).unwrap();
    lab.join("folder/other.pem", "other.crt");
    let own = lab.own_client(client, "localhost", port);
    lab.expect("a folder without hashes", &own, Err("run `openssl rehash`"));
    lab.openssl("rehash folder");
    symlink("../ca.crt", lab.path("folder/ca.pem")).unwrap();
    let security = Security::read(&lab.properties("client", client)).unwrap();
    let own = lab.connect(&security, "localhost", port);
    lab.expect("a file without a hash", &own, Err("is not trusted"));
    lab.openssl("rehash folder");
    symlink("removed.pem", lab.path("folder/00000000.0")).unwrap();
    let own = lab.connect(&security, "localhost", port);
    lab.expect("a folder that has changed", &own, USER);
}

/// Checks that no changed or missing byte causes a panic, and that no such file is accepted as a key store.
fn damaged_files(lab: &Lab) {
    lab.openssl("pkcs8 -topk8 -v1 PBE-SHA1-3DES -iter 1 -in good.key -passout pass:secret -outform DER -out locked.der");
    for file in ["guide.jks", "locked.der", "ca.der"] {
        let bytes = lab.read(file);
        let changed = |at: usize| [&bytes[..at], &[!bytes[at]], &bytes[at + 1..]].concat();
        let properties = lab.properties("client", "trust=damaged key=damaged ssl.key.password=schlüssel");
        for damaged in (0..bytes.len()).flat_map(|at| [changed(at), bytes[..at].to_vec()]) {
            lab.write("damaged", &damaged);
            assert!(Security::read(&properties).is_err(), "{file}: {damaged:02x?}");
        }
    }
}
