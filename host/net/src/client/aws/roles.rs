//! Assumes roles with AWS's Security Token Service.

use std::time::{Duration, SystemTime};

use hyper::header::CONTENT_TYPE;
use hyper::{Request, Uri};

use super::super::failure::Failure;
use super::super::http;
use super::super::quoted::short;
use super::super::tls::Tls;
use super::credentials::Credentials;
use super::environment::Environment;
use super::sign;
use crate::properties::PropertyError;

const VARIABLE: &str = "AWS_ENDPOINT_URL_STS";
const VERSION: &str = "2011-06-15";
/// Codes of temporary errors whose HTTP status is 400.
const TEMPORARY: [&str; 4] =
    ["Throttling", "ThrottlingException", "RequestLimitExceeded", "IDPCommunicationError"];
const PATIENCE: Duration = Duration::from_secs(20);

/// A role to be assumed.
#[derive(Debug, Clone)]
pub(super) struct Role {
    arn: String,
    session: String,
    external_id: Option<String>,
}

/// A client for the service that issues credentials for roles.
#[derive(Debug)]
pub(super) struct Roles {
    url: String,
    region: String,
    /// An error is reported only when the service is needed.
    tls: Result<Tls, PropertyError>,
}

impl Role {
    pub(super) fn new(arn: &str, session: Option<&str>, external_id: Option<&str>) -> Self {
        let session = session.unwrap_or("verbatim").to_owned();
        Self { arn: arn.to_owned(), session, external_id: external_id.map(str::to_owned) }
    }

    pub(super) fn parameters(&self, action: &str) -> Vec<(&'static str, String)> {
        let id = self.external_id.iter().map(|id| ("ExternalId", id.clone()));
        let mut parameters = vec![
            ("Action", action.to_owned()),
            ("Version", VERSION.to_owned()),
            ("RoleArn", self.arn.clone()),
            ("RoleSessionName", self.session.clone()),
        ];
        parameters.extend(id);
        parameters
    }
}

impl Roles {
    /// Creates a client for the service in a region, or for the global one.
    pub(super) fn new(
        region: Option<&str>,
        environment: &Environment,
        tls: Result<Tls, PropertyError>,
    ) -> Self {
        let url = environment.get(VARIABLE).map(str::to_owned).unwrap_or_else(|| match region {
            Some(region) if region.starts_with("cn-") => format!("https://sts.{region}.amazonaws.com.cn"),
            Some(region) => format!("https://sts.{region}.amazonaws.com"),
            None => "https://sts.amazonaws.com".to_owned(),
        });
        let url = url.trim_end_matches('/').to_owned();
        Self { url, region: region.unwrap_or("us-east-1").to_owned(), tls }
    }

    /// Returns the settings for HTTPS.
    pub(super) fn tls(&self) -> Result<&Tls, String> {
        self.tls.as_ref().map_err(ToString::to_string)
    }

    /// Returns the credentials of a role, authenticated with other credentials.
    pub(super) async fn assume(&self, role: &Role, by: &Credentials) -> Result<Credentials, Failure> {
        let uri: Uri = self.url.parse().map_err(malformed)?;
        let request = sign::Request {
            host: uri.authority().map_or("", |authority| authority.as_str()),
            region: &self.region,
            service: "sts",
            at: SystemTime::now(),
            parameters: role.parameters("AssumeRole"),
        };
        let url = format!("{}/?{}", self.url, sign::query(&request.sign(by)));
        self.ask(role, Request::get(url).body(String::new()).map_err(malformed)?).await
    }

    /// Returns the credentials of a role, authenticated with a token from another service.
    pub(super) async fn assume_with_token(&self, role: &Role, file: &str) -> Result<Credentials, Failure> {
        let token =
            verbatim_protocol::files::read_text(file.as_ref()).map_err(|error| format!("{file}: {error}"))?;
        let mut parameters = role.parameters("AssumeRoleWithWebIdentity");
        parameters.push(("WebIdentityToken", token.trim().to_owned()));
        let request = Request::post(format!("{}/", self.url));
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        self.ask(role, request.body(sign::query(&parameters)).map_err(malformed)?).await
    }

    async fn ask(&self, role: &Role, request: Request<String>) -> Result<Credentials, Failure> {
        let failed = |problem: &str| format!("{} does not let it assume {} ({problem})", self.url, role.arn);
        let tls = self.tls().map_err(|error| failed(&error))?;
        let (status, body) =
            http::ask(request, Some(tls), PATIENCE).await.map_err(|failure| failure.within(failed))?;
        let text = String::from_utf8_lossy(&body);
        let response = roxmltree::Document::parse(&text);
        let text = |name: &str| {
            let mut nodes = response.iter().flat_map(|response| response.descendants());
            nodes.find(|node| node.tag_name().name() == name).and_then(|node| node.text())
        };
        let names = ["AccessKeyId", "SecretAccessKey", "SessionToken"];
        // The error message may contain signed data, so only its code is returned.
        let code = || {
            let code = text("Code").unwrap_or("without a reason");
            let mut failure = Failure::of_status(status);
            failure.is_temporary |= TEMPORARY.contains(&code);
            failure.within(|status| failed(&format!("{status}, {}", short(code))))
        };
        Credentials::new(text, names).filter(|_| status.is_success()).ok_or_else(code)
    }
}

fn malformed(_: impl std::error::Error) -> String {
    format!("{VARIABLE} is not a URL")
}
