//! The properties of clients and brokers. Kafka's own tool and kcat show what each client file means.

use anyhow::ensure;
use verbatim_tests::host::{Home, Host, free_address};
use verbatim_tests::kafka::secured::make_authority;
use verbatim_tests::tools;

use super::{Desk, utf16};

const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const PROVIDER: &str = "org.apache.kafka.common.config.provider";
const SASL: &str = "security.protocol=SASL_PLAINTEXT \nsasl.mechanism = PLAIN\t\n";
/// The password `a\b#c=d`, written for the file and for the login module.
const ESCAPED: &str = r"a\\\\b#c=d";

/// Starts a host with the file of a broker. Returns it with the address of its secured listener.
fn start(desk: &Desk) -> anyhow::Result<(Home, Host, String)> {
    let address = format!("localhost:{}", free_address()?.port());
    let broker = format!(
        "node.id=1\nlistener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,CONTROLLER:SSL\n\
         listener.name.controller.ssl.keystore.password=${{env:ONLY_AT_THE_BROKER}}\n\
         listener.name.clients.sasl.enabled.mechanisms=GSSAPI, PLAIN,\n\
         listener.name.clients.plain.sasl.jaas.config={MODULE} \\\n  user_admin=\"{ESCAPED}\" \\\n  user_guest=\"g\";\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer \n\
         super.users=User:broker; User:admin;\nprincipal.builder.class=example.Builder\n"
    );
    let file = desk.write("server.properties", utf16(&broker))?;
    let home =
        Home::new()?.arguments(&["--listener-config", &file, "--listen", &format!("CLIENTS://{address}")]);
    let host = home.start()?;
    verbatim_tests::wait_for("start", std::time::Duration::from_secs(60), || {
        Ok(host.log().find("serves on"))
    })?;
    Ok((home, host, address))
}

#[test]
fn a_file_that_java_or_librdkafka_can_use_works() -> anyhow::Result<()> {
    let desk = Desk::new()?;
    let (_home, _host, address) = start(&desk)?;
    let folder = desk.0.path().display();
    let login = format!("{MODULE} username=\"admin\" password=\"{ESCAPED}\";");
    desk.write("table", format!("login={login}"))?;
    desk.write("user", "admin")?;
    let providers = format!(
        "config.providers=f,d\nconfig.providers.f.class={PROVIDER}.FileConfigProvider\n\
         config.providers.f.param.allowed.paths={folder}\nconfig.providers.d.class={PROVIDER}.DirectoryConfigProvider\n"
    );
    let of_java = [
        format!(
            "# C:\\users\r\n{SASL}ssl.truststore.password=\nsasl.jaas.config: {MODULE} \\\r\n\tusername=\\u0061dmin \\\n password='{ESCAPED}'; \\"
        ),
        format!("{SASL}{providers}sasl.jaas.config=${{f:{folder}/table:login}}"),
        format!(
            "{SASL}{providers}sasl.jaas.config={}",
            login.replace("admin", &format!("${{d:{folder}:user}}"))
        ),
    ];
    let of_librdkafka = "security.protocol=sasl_plaintext\nsasl.mechanisms=PLAIN\nsasl.username=admin \nsasl.password=a\\b#c=d \n";
    let list = format!("topic list --bootstrap-server {address} --command-config client");
    for text in &of_java {
        let file = desk.write("client", text)?;
        desk.expect(&list, 0, &[])?;
        if let Some(topics) = tools::find("kafka-topics")? {
            topics.succeed(&["--list", "--bootstrap-server", &address, "--command-config", &file])?;
        }
    }
    let file = desk.write("client", of_librdkafka)?;
    desk.expect(&list, 0, &[])?;
    if let Some(kcat) = tools::find("kcat")? {
        kcat.succeed(&["-L", "-m", "60", "-F", &file, "-b", &address])?;
    }
    desk.write("home/secret", utf16("a\\b#c=d \n\n"))?;
    for password in ["${file:~/secret}", r"a\\b\#c\=d"] {
        desk.write("client", utf16(&format!("{SASL}sasl.username=admin\nsasl.password={password}\n")))?;
        desk.expect(&list, 0, &[])?;
    }
    Ok(())
}

#[test]
fn the_mistake_in_a_client_file_is_named() -> anyhow::Result<()> {
    let desk = Desk::new()?;
    let list = format!("topic list --bootstrap-server {} --command-config client", free_address()?);
    for (login, code, expected) in [
        ("username=\"a\" password=\"geheim\"\n awsRoleArn=\"b\";", 2, "add a backslash"),
        ("\\ \n username=\"a\" password=\"geheim\";", 2, "remove the space after the backslash"),
        ("username=\"a\" password \"geheim\";", 2, "a value is not specified for a key"),
        ("username=\"a\" password=\"geheim\"", 1, "not terminated by a semicolon"),
        ("username=\"a\" password=\"${vault:geheim}\";", 1, "provider=\"vault\""),
    ] {
        desk.write("client", format!("{SASL}sasl.jaas.config={MODULE} {login}"))?;
        let output = desk.expect(&list, code, &["sasl.jaas.config", expected])?;
        ensure!(!output.stderr.contains("geheim"), "{output}");
    }
    Ok(())
}

#[test]
fn a_host_applies_the_file_of_a_broker_or_names_what_it_ignores() -> anyhow::Result<()> {
    let desk = Desk::new()?;
    let (_home, host, address) = start(&desk)?;
    let client = |login: &str| desk.write("client", format!("{SASL}bootstrap.servers={address}\n{login}"));
    let create = format!("topic create a --bootstrap-server {address} --command-config client");
    client("sasl.username=guest\nsasl.password=g")?;
    desk.expect(&create, 1, &["AUTHORIZATION_FAILED"])?;
    client("sasl.username=admin\nsasl.password=a\\b#c=d")?;
    desk.expect(&create, 0, &[])?;
    let unused = "properties=\"listener.name.controller.ssl.keystore.password, principal.builder.class\"";
    host.logs(unused)?;
    host.logs("GSSAPI in sasl.enabled.mechanisms has no effect")?;
    let serve = "serve --dry-run --data data --listener-config server.properties --listen";
    desk.expect(&format!("{serve} CLIENTS://localhost:0"), 0, &[unused])?;
    desk.expect(
        &format!("{serve} PLAINTEXT://localhost:0"),
        0,
        &["listener.name.clients.plain.sasl.jaas.config"],
    )?;
    desk.expect(&format!("{serve} localhost:0"), 2, &["no listener is secured"])?;
    let users = ["super_users=\"User:a;User:b\"", "--super-users replaces it"];
    desk.expect(&format!("{serve} CLIENTS://localhost:0 --super-users User:a,User:b;"), 0, &users)?;
    desk.write(
        "server.properties",
        "listeners=PLAINTEXT://:9092\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL",
    )?;
    let stock = desk.expect(&format!("{serve} localhost:0"), 0, &[])?;
    ensure!(!stock.stderr.contains("effect"), "{stock}");
    make_authority(&desk.0.path().join("home"))?;
    desk.write("server.properties", "ssl.keystore.location=~/server.pem \nsuper.users=User:a")?;
    desk.expect(&format!("{serve} SSL://localhost:0"), 0, &["properties=\"super.users\""])?;
    Ok(())
}
