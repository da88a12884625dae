//! Tests of properties and their references.

use super::*;

fn properties(of: &[(&str, &str)]) -> Result<Properties, PropertyError> {
    Properties::new(of.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())))
}

#[test]
fn references_to_secrets_are_resolved_and_never_shown() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("secret");
    let table = folder.path().join("table");
    std::fs::write(&file, "of a file\n").unwrap();
    std::fs::write(&table, "# comment\npassword = of a table\n").unwrap();
    let value = format!("<${{file:{}}}, ${{file:{}:password}}>", file.display(), table.display());
    let found = properties(&[("sasl.password", &value)]).unwrap();
    assert_eq!(found.text(&["sasl.password"]), Some("<of a file, of a table>"));
    assert!(!format!("{found:?}").contains("of a"), "{found:?}");
    for wrong in ["${env:VERBATIM_NO_SUCH}", "${file:/no/such}", "${env:open"] {
        let error = properties(&[("sasl.password", &format!("geheim{wrong}"))]).unwrap_err().to_string();
        assert!(error.contains("sasl.password") || error.contains("/no/such"), "{error}");
        assert!(!error.contains("geheim"), "{error}");
    }
    let found = properties(&[("sasl.password", "a${b}$c")]).unwrap();
    assert_eq!(found.text(&["sasl.password"]), Some("a${b}$c"), "no reference");
    // A file may contain quotes, which have a meaning in the configuration of a login module, and
    // references that must not be resolved.
    std::fs::write(&file, "a\"b;c").unwrap();
    std::fs::write(&table, format!("password=${{file:{}:password}}", table.display())).unwrap();
    let jaas = format!(
        "x required username=\"${{file:{0}}}\" password=\"${{file:{1}:password}}\";",
        file.display(),
        table.display()
    );
    let found = properties(&[("sasl.jaas.config", &jaas)]).unwrap();
    assert_eq!(found.login("username").unwrap().unwrap().0, "a\"b;c");
    assert!(found.login("password").unwrap().unwrap().0.starts_with("${file:"));
    std::fs::write(&file, "renewed").unwrap();
    assert_eq!(found.renewed().unwrap().login("username").unwrap().unwrap().0, "renewed");
}

#[test]
fn properties_that_would_silently_weaken_a_connection_are_refused() {
    for (name, value) in [
        ("security.protocol", " "),
        ("ssl.truststore.location", ""),
        ("Security.Protocol", "SSL"),
        ("security_protocol", "SSL"),
    ] {
        let error = properties(&[(name, value)]).unwrap_err().to_string();
        assert!(error.starts_with(name), "{error}");
    }
    properties(&[("ssl.endpoint.identification.algorithm", ""), ("group.id", "")]).unwrap();
}

#[test]
fn values_are_trimmed_like_in_the_client_that_has_the_property() {
    let given =
        [("ssl.key.password", " a\u{a0} \t"), ("sasl.password", " a "), ("ssl.keystore.password", " ")];
    let found = properties(&given).unwrap();
    let secrets = given.map(|(name, _)| found.secret(&[name]).map(|secret| secret.0));
    assert_eq!(secrets, [Some("a\u{a0}".to_owned()), Some(" a ".to_owned()), None]);
}

#[test]
fn providers_have_any_alias_and_keep_their_limits() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().display().to_string();
    std::fs::create_dir(folder.path().join("open")).unwrap();
    std::fs::write(folder.path().join("open/table"), "a/b\\:c=of a table").unwrap();
    std::fs::write(folder.path().join("open/secret"), "\u{feff}of a file\r\n").unwrap();
    std::fs::write(folder.path().join("closed"), "a=geheim").unwrap();
    let class = |kind: &str| format!("org.apache.kafka.common.config.provider.{kind}ConfigProvider");
    let resolved = |value: &str| {
        let found = properties(&[
            ("config.providers", "e, f,d,vault,"),
            ("config.providers.e.class", &class("EnvVar")),
            ("config.providers.e.param.allowlist.pattern", "P.TH"),
            ("config.providers.f.class", &class("File")),
            ("config.providers.f.param.allowed.paths", &format!("/other,{path}/open")),
            ("config.providers.d.class", &class("Directory")),
            ("config.providers.vault.class", "example.Vault"),
            ("schema.registry.url", "${vault:unused}"),
            ("ssl.key.password", &value.replace('@', &path)),
        ]);
        found.map(|found| found.secret(&["ssl.key.password"]).unwrap().0).map_err(|error| error.to_string())
    };
    assert_eq!(resolved("${e:PATH}").unwrap(), std::env::var("PATH").unwrap());
    assert_eq!(resolved("${f:@/open/table:a/b:c}").unwrap(), "of a table");
    assert_eq!(resolved("${d:@/open:secret}").unwrap(), "of a file");
    assert_eq!(resolved("${undeclared:a}").unwrap(), "${undeclared:a}");
    for (value, expected) in [
        ("${e:PATHS}", "e.param.allowlist.pattern must be"),
        ("${f:@/closed:a}", "f.param.allowed.paths must be"),
        ("${f:@/open/../closed}", "f.param.allowed.paths must be"),
        ("${d:@/open:../closed}", "a folder and a file in it"),
        ("${vault:a:b}", "the provider example.Vault"),
    ] {
        let error = resolved(value).unwrap_err();
        assert!(error.contains(expected) && error.contains("ssl.key.password"), "{error}");
    }
}

#[test]
fn a_whole_login_module_can_be_a_reference() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a file");
    std::fs::write(&file, "jaas=M required \\\n username=\"a\" password=\"${env:b}\";").unwrap();
    let found = properties(&[(JAAS, &format!("${{file:{}:jaas}}", file.display()))]).unwrap();
    assert_eq!(found.login_options(), ["username", "password"]);
    assert_eq!(found.login("password").unwrap().unwrap().0, "${env:b}");
}

#[test]
fn a_mistake_in_a_login_module_explains_missing_credentials() {
    let found = properties(&[(JAAS, "M required username=\"a\"")]).unwrap();
    assert!(found.login("username").unwrap().is_some() && found.login("scope").unwrap().is_none());
    let error = found.login("password").unwrap_err().to_string();
    assert!(error.starts_with(JAAS) && error.contains("not terminated by a semicolon"), "{error}");
}

#[test]
fn a_property_that_another_one_replaces_is_unused() {
    let given =
        [("sasl.mechanism", "A"), ("sasl.mechanisms", "B"), ("producer.ssl.protocol", "C"), ("acks", "1")];
    let found = properties(&given).unwrap();
    found.text(&["sasl.mechanism", "sasl.mechanisms"]);
    assert_eq!(found.unused(), ["producer.ssl.protocol", "sasl.mechanisms"]);
}
