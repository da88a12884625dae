//! Files of properties for clients and listeners, and the configuration of a login module.

use std::fs;
use tempfile::NamedTempFile;
use verbatim_net::client::Security;
use verbatim_net::server::{ListenerProperties, Protocol};

thread_local! {
    static FILE: NamedTempFile = NamedTempFile::new().unwrap();
}

/// Returns true if properties may refer to a device, whose reading could last for ever.
fn may_block(input: &[u8]) -> bool {
    let letters: String =
        input.iter().filter(|byte| byte.is_ascii_alphabetic()).map(|byte| char::from(*byte)).collect();
    ["dev", "proc", "sys"].iter().any(|folder| letters.contains(folder))
}

pub(crate) fn file(input: &[u8]) -> bool {
    let read = |file: &NamedTempFile| {
        fs::write(file, input).unwrap();
        let listener = ListenerProperties::read(file.path());
        let listener = listener.and_then(|listener| listener.protection("inner", Protocol::SaslPlaintext));
        let client = Security::read(file.path());
        client.map_err(|error| error.to_string()).is_ok()
            | listener.map_err(|error| error.to_string()).is_ok()
    };
    !may_block(input) && FILE.with(read)
}

pub(crate) fn files() -> Vec<Vec<u8>> {
    let texts = [
        "\u{feff}# c\r\nsecurity.protocol = SASL_PLAINTEXT\r\nsasl.mechanism:PLAIN\r\nsasl.jaas.config=M required \\\r\n  \
         username=\"\\u00e9\" password=\"${env:CARGO}\";",
        "security.protocol=sasl_plaintext\nsasl.mechanisms=OAUTHBEARER\nsasl.oauthbearer.extensions=a=b\\,c,d=e\n\
         sasl.oauthbearer.token.endpoint.url=file:~/token\nbootstrap.servers=PLAINTEXT://a:1,[::1]:2,",
        "config.providers=e\nconfig.providers.e.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
         config.providers.e.param.allowlist.pattern=^C.*\nsasl.username=${e:CARGO}\nsasl.password=a\\b#c=d",
        "listener.name.inner.sasl.enabled.mechanisms=PLAIN,\nsuper.users=User:a;User:b\nconnections.max.reauth.ms=5\n\
         listener.name.inner.plain.sasl.jaas.config=M required user_a=\"b\";\nlistener.security.protocol.map=INNER:SSL",
    ];
    let utf16 = texts[0].encode_utf16().flat_map(u16::to_le_bytes).collect();
    texts.iter().map(|text| text.as_bytes().to_vec()).chain([utf16]).collect()
}

pub(crate) fn jaas(input: &[u8]) -> bool {
    let jaas = String::from_utf8_lossy(input);
    let is_accepted = |mechanism: &&str| {
        let properties = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", mechanism),
            ("sasl.oauthbearer.token.endpoint.url", "file:///token"),
            ("sasl.jaas.config", &jaas),
        ];
        let security =
            Security::from_properties(properties.map(|(name, value)| (name.to_owned(), value.to_owned())));
        security.map_err(|error| error.to_string()).is_ok()
    };
    !may_block(input) && ["PLAIN", "OAUTHBEARER", "GSSAPI"].into_iter().filter(is_accepted).count() > 0
}

pub(crate) fn logins() -> Vec<Vec<u8>> {
    let texts = [
        "a.B required /* c */ username=u // d\n password='\\101\\n\\\"${env:CARGO}';",
        "a.Krb5LoginModule optional useKeyTab=true keyTab=\"/k\" useTicketCache=true extension_a=\"b\";",
    ];
    texts.map(|text| text.as_bytes().to_vec()).to_vec()
}
