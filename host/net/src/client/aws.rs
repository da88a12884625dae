//! AWS_MSK_IAM: authenticates at a broker of Amazon's managed Kafka with a request that is signed with AWS
//! credentials.
//!
//! Supports the messages and options of `aws-msk-iam-auth`, Amazon's library for Java. Signatures and the
//! search for credentials are implemented here. aws-config would add many crates for little code, and reqsign ignores
//! `AWS_EC2_METADATA_V1_DISABLED`.

mod credentials;
mod environment;
mod metadata;
mod region;
mod roles;
mod sign;
mod source;

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::address::host;
use super::error::ClientError;
use super::tls::Tls;
use crate::properties::{JAAS, Properties, PropertyError, Secret};
use credentials::Credentials;
use environment::Environment;
use roles::{Role, Roles};
use source::Source;

const VERSION: &str = "2020_10_22";
const USER_AGENT: &str = concat!("verbatim/", env!("CARGO_PKG_VERSION"));
/// The time for which credentials are reused for new connections. They are then loaded again, long before
/// they expire.
const KEPT: Duration = Duration::from_secs(60);
/// Options that only control the behaviour of Java's library.
const WITHOUT_EFFECT: [&str; 3] = ["awsDebugCreds", "awsMaxRetries", "awsMaxBackOffTimeMs"];
const OPTIONS: [&str; 8] = [
    "awsProfileName",
    "awsRoleArn",
    "awsRoleSessionName",
    "awsRoleExternalId",
    "awsRoleAccessKeyId",
    "awsRoleSecretAccessKey",
    "awsRoleSessionToken",
    "awsStsRegion",
];

/// Creates signed messages for authentication.
#[derive(Debug)]
pub(super) struct Aws {
    source: Source,
    last: Mutex<Option<(Credentials, Instant)>>,
}

impl Aws {
    pub(super) fn new(properties: &Properties) -> Result<Self, PropertyError> {
        Self::with(properties, Environment::of_process())
    }

    fn with(properties: &Properties, environment: Environment) -> Result<Self, PropertyError> {
        let option = |name| Ok::<_, PropertyError>(properties.login(name)?.map(|value| value.0));
        let profile = option("awsProfileName")?;
        let arn = option("awsRoleArn")?;
        check_options(properties, arn.is_some())?;
        if profile.is_some() && arn.is_some() {
            let expected = "left out together with awsProfileName: a profile can have role_arn and \
                source_profile";
            return Err(wrong("awsRoleArn", expected));
        }
        let session = option("awsRoleSessionName")?;
        let id = option("awsRoleExternalId")?;
        let role = arn.map(|arn| Role::new(&arn, session.as_deref(), id.as_deref()));
        let key = option("awsRoleAccessKeyId")?;
        let secret = option("awsRoleSecretAccessKey")?;
        if key.is_some() != secret.is_some() {
            return Err(wrong("awsRoleAccessKeyId", "given together with awsRoleSecretAccessKey"));
        }
        let token = option("awsRoleSessionToken")?.map(Secret);
        let keys = key.zip(secret);
        let keys = keys.map(|(key, secret)| Credentials { key: Secret(key), secret: Secret(secret), token });
        let region = option("awsStsRegion")?.or_else(|| environment.get("AWS_REGION").map(str::to_owned));
        let roles = Roles::new(region.as_deref(), &environment, Tls::of_issuers(properties));
        let source = Source { environment, keys, profile, role, roles };
        Ok(Self { source, last: Mutex::new(None) })
    }

    /// Returns the message for the mechanism AWS_MSK_IAM.
    pub(super) async fn message(&self, address: &str) -> Result<Secret, ClientError> {
        let host = host(address);
        let region = self.region(host)?;
        Ok(message(host, &region, &self.credentials().await?, SystemTime::now()))
    }

    /// Returns the token for the mechanism OAUTHBEARER.
    pub(super) async fn token(&self) -> Result<Secret, ClientError> {
        let region = self.region("")?;
        Ok(token(&region, &self.credentials().await?, SystemTime::now()))
    }

    async fn credentials(&self) -> Result<Credentials, ClientError> {
        let mut last = self.last.lock().await;
        if let Some((found, _)) = last.as_ref().filter(|(_, until)| *until > Instant::now()) {
            return Ok(found.clone());
        }
        let found = self.source.find().await.map_err(|failure| {
            let remedy =
                "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or awsProfileName in sasl.jaas.config";
            let sentence =
                |problem: &str| format!("there are no AWS credentials to authenticate with: {problem}");
            failure.within(sentence).into_error(remedy)
        })?;
        *last = Some((found.clone(), Instant::now() + KEPT));
        Ok(found)
    }

    /// Returns the region in a host name or, if there is none, that of the environment or the profile.
    fn region(&self, host: &str) -> Result<String, ClientError> {
        let environment = &self.source.environment;
        let variable = ["AWS_REGION", "AWS_DEFAULT_REGION"].iter().find_map(|name| environment.get(name));
        let named = region::of_host(host).or_else(|| variable.map(str::to_owned));
        let unknown = |why: String| ClientError::Denied {
            problem: format!("the AWS region of the brokers is unknown{why}"),
            remedy: "set the environment variable AWS_REGION".to_owned(),
        };
        if let Some(region) = named {
            return Ok(region);
        }
        let name = self.source.profile.as_deref().unwrap_or_else(|| environment.profile());
        let profile = environment.read_profile(name).map_err(|problem| unknown(format!(" ({problem})")))?;
        let region = profile.as_ref().and_then(|profile| profile.get("region")).map(str::to_owned);
        region.ok_or_else(|| unknown(String::new()))
    }
}

/// Checks the response of a broker that has accepted a message.
pub(super) fn check(said: &[u8]) -> Result<(), String> {
    let said: Value = serde_json::from_slice(said).unwrap_or_default();
    match said.get("version").and_then(Value::as_str) {
        Some(VERSION) => Ok(()),
        _ => Err(format!("its response is not one of version {VERSION}")),
    }
}

fn message(host: &str, region: &str, credentials: &Credentials, at: SystemTime) -> Secret {
    let signed = request(host, region, at).sign(credentials);
    let named = [("version", VERSION), ("host", host), ("user-agent", USER_AGENT)];
    let named = named.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
    let all = signed.into_iter().map(|(name, value)| (name.to_ascii_lowercase(), value)).chain(named);
    Secret(Value::Object(all.map(|(name, value)| (name, value.into())).collect()).to_string())
}

fn token(region: &str, credentials: &Credentials, at: SystemTime) -> Secret {
    let host = format!("kafka.{region}.amazonaws.com");
    let mut signed = request(&host, region, at).sign(credentials);
    signed.push(("User-Agent", USER_AGENT.to_owned()));
    Secret(BASE64_URL_SAFE_NO_PAD.encode(format!("https://{host}/?{}", sign::query(&signed))))
}

fn request<'a>(host: &'a str, region: &'a str, at: SystemTime) -> sign::Request<'a> {
    let parameters = vec![("Action", "kafka-cluster:Connect".to_owned())];
    sign::Request { host, region, service: "kafka-cluster", at, parameters }
}

/// Refuses options that would have no effect, because the client could authenticate with other credentials
/// than intended.
fn check_options(properties: &Properties, has_role: bool) -> Result<(), PropertyError> {
    for name in properties.login_options() {
        let is_known = OPTIONS.contains(&name.as_str()) || WITHOUT_EFFECT.contains(&name.as_str());
        let expected = match name.as_str() {
            role if role.starts_with("awsRole") && is_known && !has_role => "given together with awsRoleArn",
            _ if is_known => continue,
            "awsAddDefaultProviders" if properties.login(&name)?.is_some_and(|value| value.0 != "true") => {
                continue;
            }
            "awsAddDefaultProviders" => "false, because only the specified credentials are used",
            "awsMskRegionProvider" => "left out: set the environment variable AWS_REGION",
            "awsShouldUseFips" => {
                "left out: set AWS_ENDPOINT_URL_STS to https://sts-fips.REGION.amazonaws.com in the environment"
            }
            _ => return Err(wrong(&name, &format!("one of {}", OPTIONS.join(", ")))),
        };
        return Err(wrong(&name, expected));
    }
    Ok(())
}

fn wrong(option: &str, expected: &str) -> PropertyError {
    PropertyError::hidden(&format!("{option} in {JAAS}"), expected)
}

#[cfg(test)]
mod tests;
