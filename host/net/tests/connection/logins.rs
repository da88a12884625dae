//! Tests logins at a broker and a server for tokens that answer as the test prescribes.

use std::sync::{Arc, Mutex};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use verbatim_net::client::{ClientConfig, ClientError, Connection, PropertyError, Security};
use verbatim_protocol::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::{Request, Response, frame, request, response};

const URL: &str = "sasl.oauthbearer.token.endpoint.url";
const JAAS: &str = "sasl.jaas.config";
const HANDLER: &str = "sasl.login.callback.handler.class";
const PLAIN: [(&str, &str); 3] =
    [("sasl.mechanism", "PLAIN"), ("sasl.username", "u"), ("sasl.password", "geheim")];

/// The address of a server, and the messages that it has received.
type Peer = (String, Arc<Mutex<Vec<String>>>);

async fn listen() -> (TcpListener, Peer) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peer = (listener.local_addr().unwrap().to_string(), Arc::default());
    (listener, peer)
}

/// Starts a broker that refuses the first logins with these texts.
async fn broker(refusals: &'static [&'static str]) -> Peer {
    let (listener, peer) = listen().await;
    let received = Arc::clone(&peer.1);
    let mut refusals = refusals.iter();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            while let Ok(Some(asked)) = frame::read(&mut stream, 10_000).await {
                let asked = request::decode(&asked, ClientConfig::default().limits).unwrap();
                let response: Response = match asked.request {
                    Request::SaslHandshake(_) => SaslHandshakeResponse::default().into(),
                    Request::SaslAuthenticate(login) => {
                        received.lock().unwrap().push(String::from_utf8(login.auth_bytes.to_vec()).unwrap());
                        let text = refusals.next().map(|text| StrBytes::from_static_str(text));
                        let code = if text.is_some() { 58 } else { 0 };
                        SaslAuthenticateResponse::default()
                            .with_error_code(code)
                            .with_error_message(text)
                            .into()
                    }
                    _ => response::api_versions(|_| true).into(),
                };
                let response =
                    response::encode(asked.head.version, asked.head.correlation_id, &response).unwrap();
                stream.write_all(&response).await.unwrap();
            }
        }
    });
    peer
}

/// Starts a server for tokens that answers its first requests with these statuses. With 0, it closes the connection.
async fn issuer(statuses: &'static [u16]) -> Peer {
    let (listener, peer) = listen().await;
    let received = Arc::clone(&peer.1);
    let mut statuses = statuses.iter();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut asked = String::new();
            while !asked.ends_with("client_credentials") {
                asked.push(char::from(stream.read_u8().await.unwrap()));
            }
            received.lock().unwrap().push(asked);
            let status = *statuses.next().unwrap_or(&200);
            let body = r#"{"access_token":"a.b.c"}"#;
            if status > 0 {
                let response = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        }
    });
    peer
}

fn security(properties: &[(&str, &str)]) -> Result<Security, PropertyError> {
    let all =
        [("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", "OAUTHBEARER")].iter().chain(properties);
    Security::from_properties(all.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())))
}

async fn log_in(broker: &Peer, properties: &[(&str, &str)]) -> Result<(), ClientError> {
    let config = ClientConfig { security: security(properties).unwrap(), ..ClientConfig::default() };
    Connection::connect(broker.0.as_str(), config).await.map(drop)
}

#[tokio::test]
async fn extensions_are_sent_in_the_notation_of_both_clients() {
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(token.path(), "\u{feff}a.b.c\r\n").unwrap();
    let url = format!("file:{}", token.path().display());
    for given in [
        (JAAS, "M required extension_logicalCluster='lkc-1' extension_identityPoolId=\"a,b=c\";"),
        ("sasl.oauthbearer.extensions", r"logicalCluster=lkc-1, identityPoolId=a\,b=c,"),
    ] {
        let broker = broker(&[]).await;
        log_in(&broker, &[(URL, &url), given]).await.unwrap();
        let expected = "n,,\x01logicalCluster=lkc-1\x01identityPoolId=a,b=c\x01auth=Bearer a.b.c\x01\x01";
        assert_eq!(*broker.1.lock().unwrap(), [expected]);
    }
}

#[test]
fn logins_that_cannot_work_are_named() {
    let file = (URL, "file:///token");
    let server = (URL, "http://127.0.0.1:1/token");
    let gssapi = ("sasl.mechanism", "GSSAPI");
    for (properties, expected) in [
        (
            &[file, (JAAS, "M required extension_auth=geheim;")][..],
            "extension_auth in sasl.jaas.config must be",
        ),
        (&[file, (JAAS, "M required extension_pool_id=geheim;")], "only letters"),
        (
            &[file, (JAAS, "M required extension_pool=\"geheim\\1auth=x\";")],
            "printable ASCII characters for pool",
        ),
        (&[file, ("sasl.oauthbearer.extensions", "geheim")], "a list such as"),
        (
            &[(HANDLER, "com.example.Tokens")],
            "the Java class in sasl.login.callback.handler.class cannot be run",
        ),
        (&[(JAAS, "M required unsecuredLoginStringClaim_sub=a;")], "unsecured tokens are not created"),
        (&[server, ("sasl.oauthbearer.assertion.file", "/a")], "assertions are not supported"),
        (&[gssapi, (JAAS, "M required keyTab=k;")], "together with useKeyTab=true"),
        (&[PLAIN[0], (JAAS, "M required username=u password=geheim tokenauth=true;")], "delegation tokens"),
        (
            &[gssapi, ("sasl.kerberos.keytab", "/no/such.keytab")],
            "the keytab cannot be read, file=`/no/such.keytab`",
        ),
        (
            &[gssapi, ("sasl.kerberos.service.name", "a"), (JAAS, "M required serviceName=b;")],
            "the same as serviceName",
        ),
    ] {
        let error = security(properties).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("geheim"), "{expected}: {error}");
    }
}

#[tokio::test]
async fn a_limit_on_new_connections_is_temporary_and_a_wrong_password_is_not() {
    const LIMITED: &str = "[f0c6]: Too many connects";
    let limited = broker(&[LIMITED; 11]).await;
    let error = log_in(&limited, &PLAIN).await.unwrap_err();
    assert!(error.is_temporary_login_failure() && error.to_string().contains(LIMITED), "{error}");
    assert!(error.is_denied(), "{error}");
    log_in(&limited, &PLAIN).await.unwrap();
    assert_eq!(limited.1.lock().unwrap().len(), 12);

    let refusing = broker(&["Invalid username or password"]).await;
    assert!(
        matches!(log_in(&refusing, &PLAIN).await, Err(error @ ClientError::Denied { .. }) if error.is_denied())
    );
    assert_eq!(refusing.1.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn only_outages_of_the_server_for_tokens_are_retried() {
    let broker = broker(&[]).await;
    for (statuses, requests, is_denied) in
        [(&[503, 0, 429][..], 4, false), (&[401], 1, true), (&[501], 1, true)]
    {
        let issuer = issuer(statuses).await;
        let url = format!("http://{}/token", issuer.0);
        let client = (JAAS, "M required clientId=\"a b\" clientSecret=\"c+d\";");
        let done =
            log_in(&broker, &[(URL, &url), client, ("sasl.oauthbearer.header.urlencode", "true")]).await;
        assert_eq!(matches!(done, Err(ClientError::Denied { .. })), is_denied, "{done:?}");
        assert_eq!(done.is_ok(), !is_denied, "{done:?}");
        let asked = issuer.1.lock().unwrap();
        // The Base64 of `a+b:c%2Bd`.
        assert!(asked.len() == requests && asked[0].contains("Basic YStiOmMlMkJk"), "{asked:?}");
    }
}

#[tokio::test]
async fn a_refused_secret_is_tried_with_its_white_space_and_the_result_is_remembered() {
    let broker = broker(&[]).await;
    let issuer = issuer(&[401]).await;
    let security = security(&[
        (URL, &format!("http://{}/token", issuer.0)),
        ("sasl.oauthbearer.client.credentials.client.id", "a"),
        ("sasl.oauthbearer.client.credentials.client.secret", "b "),
    ]);
    let config = ClientConfig { security: security.unwrap(), ..ClientConfig::default() };
    for _ in 0..2 {
        Connection::connect(broker.0.as_str(), config.clone()).await.unwrap();
    }
    // The Base64 of `a:b `.
    let with_space: Vec<bool> =
        issuer.1.lock().unwrap().iter().map(|asked| asked.contains("Basic YTpiIA==")).collect();
    assert_eq!(with_space, [false, true, true]);
}
