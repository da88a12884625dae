//! Credentials from the environment in which a program runs: a container in ECS or EKS, or an EC2 instance.

use std::net::IpAddr;
use std::time::Duration;

use hyper::header::AUTHORIZATION;
use hyper::{Method, Request, Uri};
use serde_json::Value;

use super::super::failure::Failure;
use super::super::http;
use super::super::quoted::short;
use super::super::tls::Tls;
use super::credentials::Credentials;
use super::environment::Environment;

/// The timeout for these services. They are in the local network, and do not answer elsewhere.
const PATIENCE: Duration = Duration::from_secs(3);

/// Returns the credentials of a container, if there are any.
pub(super) async fn of_container(
    environment: &Environment,
    tls: Option<&Tls>,
) -> Result<Option<Credentials>, Failure> {
    let relative = environment.get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    let relative = relative.map(|path| format!("http://169.254.170.2{path}"));
    let full = || environment.get("AWS_CONTAINER_CREDENTIALS_FULL_URI").map(str::to_owned);
    let Some(url) = relative.or_else(full) else { return Ok(None) };
    let host = url.parse::<Uri>().ok().and_then(|uri| uri.host().map(str::to_owned)).unwrap_or_default();
    if !url.starts_with("https://") && !is_local(&host) {
        return Err(
            "AWS_CONTAINER_CREDENTIALS_FULL_URI must begin with https://, or name a server of this machine"
                .into(),
        );
    }
    let token = match environment.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
        Some(file) => Some(
            verbatim_protocol::files::read_text(file.as_ref()).map_err(|error| format!("{file}: {error}"))?,
        ),
        None => environment.get("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(str::to_owned),
    };
    let header = token.as_ref().map(|token| (AUTHORIZATION.as_str(), token.trim()));
    parse(&ask(Method::GET, &url, header, tls).await?).map(Some)
}

/// Returns true for loopback addresses and for the services of ECS and EKS, which do not support TLS.
fn is_local(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost"
        || ["169.254.170.2", "169.254.170.23", "[fd00:ec2::23]"].contains(&host)
        || address.is_ok_and(|address| address.is_loopback())
}

/// Returns the credentials of an instance's role.
pub(super) async fn of_instance(environment: &Environment) -> Result<Credentials, Failure> {
    let is_set = |name| environment.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    if is_set("AWS_EC2_METADATA_DISABLED") {
        return Err("neither variables nor profiles contain any".into());
    }
    let server = environment.get("AWS_EC2_METADATA_SERVICE_ENDPOINT").unwrap_or("http://169.254.169.254");
    let server = format!("{}/latest", server.trim_end_matches('/'));
    let none = |failure: Failure| {
        // Without any response, the credentials are far more likely missing than delayed.
        let is_temporary = failure.is_temporary && failure.status.is_some();
        let text = format!(
            "neither variables nor profiles contain any, and this is not an EC2 instance ({failure})"
        );
        Failure { text, is_temporary, ..failure }
    };
    let lifetime = ("x-aws-ec2-metadata-token-ttl-seconds", "60");
    let token = ask(Method::PUT, &format!("{server}/api/token"), Some(lifetime), None).await.map_err(none);
    // With a hop limit of 1, no token reaches a container. IMDSv1 needs none.
    if let (Err(failure), true) = (&token, is_set("AWS_EC2_METADATA_V1_DISABLED")) {
        return Err(failure.clone());
    }
    let header = token.as_ref().ok().map(|token| ("x-aws-ec2-metadata-token", token.trim()));
    let roles = format!("{server}/meta-data/iam/security-credentials/");
    let names = ask(Method::GET, &roles, header, None).await.map_err(|failure| match &token {
        Ok(_) => failure.within(|problem| format!("this EC2 instance has no role ({problem})")),
        Err(without_token) => without_token.clone(),
    })?;
    let name = names.lines().next().unwrap_or_default();
    parse(&ask(Method::GET, &format!("{roles}{name}"), header, None).await?)
}

async fn ask(
    method: Method,
    url: &str,
    header: Option<(&str, &str)>,
    tls: Option<&Tls>,
) -> Result<String, Failure> {
    let request = Request::builder().method(method).uri(url);
    let request = header.into_iter().fold(request, |request, (name, value)| request.header(name, value));
    let request = request.body(String::new()).map_err(|_| "the address of the credentials is malformed")?;
    // Errors name only the server, because the path can be a secret.
    let server = short(&http::address(request.uri()).unwrap_or_default());
    let failed = |failure: Failure| failure.within(|problem| format!("{server}: {problem}"));
    let (status, body) = http::ask(request, tls, PATIENCE).await.map_err(failed)?;
    match status.is_success() {
        true => Ok(String::from_utf8_lossy(&body).into_owned()),
        false => Err(failed(Failure::of_status(status))),
    }
}

fn parse(text: &str) -> Result<Credentials, Failure> {
    let response: Value = serde_json::from_str(text).unwrap_or_default();
    let names = ["AccessKeyId", "SecretAccessKey", "Token"];
    let found = Credentials::new(|name| response.get(name).and_then(Value::as_str), names);
    found.ok_or_else(|| "the response contains no credentials".into())
}
