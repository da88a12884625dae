#![expect(clippy::indexing_slicing, clippy::panic, clippy::unwrap_used, reason = "tests")]

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::thread;

use time::UtcDateTime;
use time::format_description::well_known::Rfc3339;

use super::*;

const KEY: &str = "AKIDEXAMPLE";
const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
/// Contains characters of every kind that must be encoded in a URL.
const SESSION: &str = "IQoJb3JpZ2luX2VjEA==/+a b~-_.é";

/// The messages that `AWS4SignedPayloadGenerator` of aws-msk-iam-auth 2.4.0 creates with the credentials
/// above, without and with a session token.
const MESSAGES: [&str; 2] = [
    r#"{"x-amz-date":"20261217T211727Z","x-amz-signedheaders":"host","x-amz-signature":"88d7d14441af481f5602671cc110ea0a555d66a4054abfd97d757293392b754b","host":"b-1.demo.abc123.c2.kafka.eu-west-1.amazonaws.com","action":"kafka-cluster:Connect","x-amz-expires":"900","version":"2020_10_22","x-amz-algorithm":"AWS4-HMAC-SHA256","x-amz-credential":"AKIDEXAMPLE/20261217/eu-west-1/kafka-cluster/aws4_request","user-agent":"verbatim"}"#,
    r#"{"x-amz-date":"20261217T211728Z","x-amz-signedheaders":"host","x-amz-signature":"7dc09dbb869a5f57fd398c5019dab5c01a8f0e9c9b4f3e154531882af7f39a68","host":"boot-x1.c2.kafka-serverless.us-gov-west-1.amazonaws.com","action":"kafka-cluster:Connect","x-amz-expires":"900","x-amz-security-token":"IQoJb3JpZ2luX2VjEA==/+a b~-_.é","version":"2020_10_22","x-amz-algorithm":"AWS4-HMAC-SHA256","x-amz-credential":"AKIDEXAMPLE/20261217/us-gov-west-1/kafka-cluster/aws4_request","user-agent":"verbatim"}"#,
];
/// The URL in a token of `IAMOAuthBearerLoginCallbackHandler`, without the user agent, which is not signed.
const TOKEN: &str = "https://kafka.ap-south-1.amazonaws.com/?Action=kafka-cluster%3AConnect&X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Date=20261217T211728Z&X-Amz-SignedHeaders=host&X-Amz-Expires=900&X-Amz-Credential=AKIDEXAMPLE%2F20261217%2Fap-south-1%2Fkafka-cluster%2Faws4_request&X-Amz-Signature=75c6894e334a6202284492e1411602fd20f742c948f90bae440a6ae5a459ef7d";
/// The signed request for a role that the SDK's `Aws4Signer` creates.
const ROLE: &str = "Action=AssumeRole&Version=2011-06-15&RoleArn=arn%3Aaws%3Aiam%3A%3A123456789012%3Arole%2Fmirror&RoleSessionName=verbatim&X-Amz-Security-Token=IQoJb3JpZ2luX2VjEA%3D%3D%2F%2Ba%20b~-_.%C3%A9&X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Date=20260921T141320Z&X-Amz-SignedHeaders=host&X-Amz-Expires=900&X-Amz-Credential=AKIDEXAMPLE%2F20260921%2Feu-west-1%2Fsts%2Faws4_request&X-Amz-Signature=ef45d69a9c43a9e1f2b2f0a6fa4ebfe66ce352eff4ce6fa49afa972ee5d8d5ff";

fn credentials(token: Option<&str>) -> Credentials {
    let secret = |text: &str| Secret(text.to_owned());
    Credentials { key: secret(KEY), secret: secret(SECRET), token: token.map(secret) }
}

fn at(time: &str) -> SystemTime {
    UtcDateTime::parse(time, &Rfc3339).unwrap().into()
}

fn aws<const N: usize>(options: &str, variables: [(&str, &str); N]) -> Result<Aws, PropertyError> {
    let jaas = format!("software.amazon.msk.auth.iam.IAMLoginModule required {options};");
    Aws::with(&Properties::new([(JAAS.to_owned(), jaas)])?, Environment::from(variables))
}

#[test]
fn messages_are_those_of_amazons_library() {
    for (expected, session, time) in
        [(MESSAGES[0], None, "2026-12-17T21:17:27Z"), (MESSAGES[1], Some(SESSION), "2026-12-17T21:17:28Z")]
    {
        let mut expected: Value = serde_json::from_str(expected).unwrap();
        // It is not signed and differs between clients.
        expected["user-agent"] = USER_AGENT.into();
        let host = expected["host"].as_str().unwrap();
        let region = region::of_host(host).unwrap();
        let own = message(host, &region, &credentials(session), at(time));
        assert_eq!(serde_json::from_str::<Value>(&own.0).unwrap(), expected);
    }
}

#[test]
fn urls_are_signed_as_amazons_libraries_sign_them() {
    let parts = |url: &str| url.split(['?', '&']).map(str::to_owned).collect::<BTreeSet<_>>();
    let own = token("ap-south-1", &credentials(None), at("2026-12-17T21:17:28Z"));
    let own = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(own.0).unwrap()).unwrap();
    let (own, agent) = own.split_once("&User-Agent=").unwrap();
    assert_eq!((parts(own), agent), (parts(TOKEN), USER_AGENT.replace('/', "%2F").as_str()));
    let request = sign::Request {
        host: "sts.eu-west-1.amazonaws.com",
        region: "eu-west-1",
        service: "sts",
        at: at("2026-09-21T14:13:20Z"),
        parameters: Role::new("arn:aws:iam::123456789012:role/mirror", None, None).parameters("AssumeRole"),
    };
    let own = sign::query(&request.sign(&credentials(Some(SESSION))));
    assert_eq!(parts(&own), parts(ROLE));
}

/// Starts a server that simulates the services for credentials. The key in each response identifies the
/// request.
fn a_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            let mut request = String::new();
            let mut bytes = [0; 8_192];
            while !request.contains("\r\n\r\n") || request.starts_with("POST") && !request.ends_with("=jwt") {
                let read = stream.read(&mut bytes).unwrap();
                assert!(read > 0, "{request}");
                request.push_str(std::str::from_utf8(&bytes[..read]).unwrap());
            }
            let response = response(&request);
            let status = match response.as_str() {
                "" => "503 Service Unavailable",
                response if response.contains("Throttling") => "400 Bad Request",
                response if response.contains("<Error>") => "403 Forbidden",
                _ => "200 OK",
            };
            let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n", response.len());
            stream.write_all(format!("{head}{response}").as_bytes()).unwrap();
        }
    });
    address
}

fn response(request: &str) -> String {
    let json = |key: &str| format!(r#"{{"AccessKeyId":"{key}","SecretAccessKey":"s","Token":"t"}}"#);
    let path = request.split(' ').nth(1).unwrap();
    let has = |header: &str| request.to_ascii_lowercase().contains(&format!("\r\n{header}\r\n"));
    match path {
        "/container" if has("authorization: of-the-container") => json("CONTAINER"),
        "/latest/api/token" if request.starts_with("PUT") => "imds".to_owned(),
        "/latest/meta-data/iam/security-credentials/" if has("x-aws-ec2-metadata-token: imds") => {
            "role".into()
        }
        "/latest/meta-data/iam/security-credentials/role" if has("x-aws-ec2-metadata-token: imds") => {
            json("EC2")
        }
        "/v1/latest/api/token" => "<Error>".to_owned(),
        "/v1/latest/meta-data/iam/security-credentials/" => "role".to_owned(),
        "/v1/latest/meta-data/iam/security-credentials/role" => json("IMDSv1"),
        busy if busy.starts_with("/busy") => String::new(),
        _ => {
            let query = if path == "/" { request } else { path };
            let value = |name: &str| query.split_once(&format!("{name}="))?.1.split(['&', ' ']).next();
            let by = value("X-Amz-Credential").or(value("WebIdentityToken")).unwrap();
            let by = by.split("%2F").next().unwrap();
            let role = value("RoleArn").unwrap();
            if role == "denied" {
                return "<E><Error><Code>AccessDenied</Code><Message>geheim</Message></Error></E>".to_owned();
            }
            if role == "throttled" {
                return "<E><Error><Code>Throttling</Code></Error></E>".to_owned();
            }
            format!(
                "<R xmlns='https://sts.amazonaws.com/doc/2011-06-15/'><Credentials><AccessKeyId>{role}-by-{by}\
                 </AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken></Credentials></R>"
            )
        }
    }
}

const CONFIG: &str = "[default]\nregion = eu-north-1 # of all\n[profile one]\naws_access_key_id=ONE\naws_secret_access_key = s\n\
    [ profile two ]\nrole_arn = two\nsource_profile = middle\n[profile middle]\nrole_arn=middle\nsource_profile=three\n\
    [three]\nrole_arn=not-a-profile\nsource_profile=one\n[profile sso]\nsso_session = x\n[profile loop]\nrole_arn=x\nsource_profile=pool\n\
    [profile pool]\nrole_arn=x\nsource_profile=loop\n";
const SHARED: &str =
    "# keys\n[three]\naws_access_key_id = THREE\naws_secret_access_key = s\naws_session_token = t\n";

#[tokio::test]
async fn credentials_are_found_where_amazons_programs_look() {
    let folder = tempfile::tempdir().unwrap();
    let server = a_server();
    let file = |name: &str, text: &str| {
        fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name).display().to_string()
    };
    let config = file("c", CONFIG);
    let shared = file("s", SHARED);
    let jwt = file("t", "jwt\n");
    let container = (format!("{server}/container"), file("a", "of-the-container\n"));
    let files = [("AWS_CONFIG_FILE", config.as_str()), ("AWS_SHARED_CREDENTIALS_FILE", &shared)];
    let keys = [("AWS_ACCESS_KEY_ID", "ENV"), ("AWS_SECRET_ACCESS_KEY", "s")];
    let web = [("AWS_WEB_IDENTITY_TOKEN_FILE", jwt.as_str()), ("AWS_ROLE_ARN", "web")];
    let container = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", container.0.as_str()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &container.1),
    ];
    let of_role = "awsRoleArn=r awsRoleAccessKeyId=OPTION awsRoleSecretAccessKey=s";
    for (options, variables, expected) in [
        ("", [keys, web], Ok("ENV")),
        ("", [web, container], Ok("web-by-jwt")),
        ("", [container, [("", ""); 2]], Ok("CONTAINER")),
        ("", [[("", ""); 2]; 2], Ok("EC2")),
        ("", [[("AWS_PROFILE", "three"), ("", "")], container], Ok("THREE")),
        ("", [[("AWS_PROFILE", "none"), ("", "")], container], Err("there is no profile `none`")),
        ("awsProfileName=one", [keys, web], Ok("ONE")),
        ("awsProfileName=two", [keys, web], Ok("two-by-middle-by-THREE")),
        ("awsProfileName=sso", [keys, web], Err("profile `sso` has sso_session, which is not supported")),
        ("awsProfileName=loop", [keys, web], Err("more than 8 profiles refer to each other")),
        ("awsProfileName=default", [keys, web], Err("profile `default` has no aws_access_key_id")),
        ("awsRoleArn=r", [keys, web], Ok("r-by-ENV")),
        (of_role, [keys, web], Ok("r-by-OPTION")),
        ("awsRoleArn=denied", [keys, web], Err("assume denied (HTTP status 403 Forbidden, AccessDenied)")),
    ] {
        let server =
            [("AWS_ENDPOINT_URL_STS", server.as_str()), ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &server)];
        let [one, two] = variables;
        let variables = [files[0], files[1], one[0], one[1], two[0], two[1], server[0], server[1]];
        let aws = aws(options, variables).unwrap();
        let found = aws.credentials().await.map(|found| found.key.0);
        match (&found, expected) {
            (Ok(key), Ok(expected)) => assert_eq!(key, expected, "{options}"),
            (Err(error), Err(expected)) => {
                let error = error.to_string();
                assert!(error.contains(expected) && !error.contains("geheim"), "{error}");
            }
            _ => panic!("{options}: {found:?} instead of {expected:?}"),
        }
    }
    let region = |variables| aws("", variables).unwrap().region("kafka.example.com");
    assert_eq!(region(files).unwrap(), "eu-north-1", "that of the profile");
    assert_eq!(region([files[0], ("AWS_REGION", "eu-west-3")]).unwrap(), "eu-west-3");
    assert!(region([("", ""); 2]).unwrap_err().to_string().contains("AWS_REGION"));
}

#[tokio::test]
async fn only_outages_of_the_services_are_temporary() {
    let server = a_server();
    let busy = format!("{server}/busy");
    let old = format!("{server}/v1");
    let instance = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
    let container = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
    let role = |name| format!("awsRoleArn={name} awsRoleAccessKeyId=k awsRoleSecretAccessKey=s");
    let found = async |options: &str, one: (&str, &str), two: (&str, &str)| {
        let variables = [("AWS_ENDPOINT_URL_STS", server.as_str()), (instance, &server), one, two];
        aws(options, variables).unwrap().credentials().await.map(|found| found.key.0)
    };
    let none = ("", "");
    assert_eq!(found("", (instance, &old), none).await.unwrap(), "IMDSv1");
    for (options, one, two, is_temporary, expected) in [
        (role("throttled"), none, none, true, "400 Bad Request, Throttling"),
        (role("r"), ("AWS_ENDPOINT_URL_STS", busy.as_str()), none, true, "503"),
        (role("denied"), none, none, false, "AccessDenied"),
        (String::new(), (container, &busy), none, true, "503"),
        (String::new(), (instance, &busy), none, true, "503"),
        (String::new(), (instance, &old), ("AWS_EC2_METADATA_V1_DISABLED", "true"), false, "403"),
    ] {
        let error = found(&options, one, two).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
        assert_eq!(error.is_temporary_login_failure(), is_temporary, "{error}");
    }
    // This server reads the handshake and hangs up.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let https = format!("https://{}", listener.local_addr().unwrap());
    let first_byte = thread::spawn(move || {
        let mut byte = [0];
        listener.accept().unwrap().0.read_exact(&mut byte).unwrap();
        byte[0]
    });
    found("", (container, &https), none).await.unwrap_err();
    assert_eq!(first_byte.join().unwrap(), 22, "a TLS handshake");
}

#[tokio::test(start_paused = true)]
async fn credentials_are_renewed() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let write = |key: &str| {
        let text = format!("[default]\naws_access_key_id={key}\naws_secret_access_key=s");
        fs::write(file.path(), text).unwrap();
    };
    write("old");
    let path = file.path().display().to_string();
    let aws = aws("", [("AWS_SHARED_CREDENTIALS_FILE", path.as_str())]).unwrap();
    assert_eq!(aws.credentials().await.unwrap().key.0, "old");
    write("new");
    tokio::time::advance(KEPT).await;
    assert_eq!(aws.credentials().await.unwrap().key.0, "new");
}

#[test]
fn options_that_would_have_no_effect_are_refused() {
    for (options, expected) in [
        ("awsProfilename=x", "awsProfilename in sasl.jaas.config must be one of awsProfileName"),
        ("awsMskRegionProvider=x", "set the environment variable AWS_REGION"),
        ("awsShouldUseFips=true", "AWS_ENDPOINT_URL_STS"),
        ("awsAddDefaultProviders=true", "must be false"),
        ("awsRoleArn=x awsProfileName=y", "awsRoleArn in sasl.jaas.config must be left out"),
        ("awsRoleArn=x awsRoleAccessKeyId=geheim", "together with awsRoleSecretAccessKey"),
        ("awsRoleAccessKeyId=geheim awsRoleSecretAccessKey=geheim", "together with awsRoleArn"),
        (
            "awsRoleExternalId=x",
            "awsRoleExternalId in sasl.jaas.config must be given together with awsRoleArn",
        ),
    ] {
        let error = aws(options, []).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("geheim"), "{error}");
    }
    aws("awsDebugCreds=true awsAddDefaultProviders=\"false\" awsMaxRetries=7", []).unwrap();
}
