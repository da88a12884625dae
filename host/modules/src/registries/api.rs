//! The requests of Confluent's API. No part of a response chooses an address, or appears in an error.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use verbatim_net::client::RegistryUrl;

use super::login::Login;

/// The limits for a schema with all that it refers to.
const BYTES_MAX: usize = 2 << 20;
const REFERENCES_MAX: usize = 200;
/// The codes for an unknown subject, version and schema. Any other 404 comes from a wrong path or a proxy.
const NOT_FOUND: [u32; 3] = [40_401, 40_402, 40_403];
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// A schema with all that it refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Source {
    pub(super) format: String,
    pub(super) text: String,
    pub(super) references: Vec<(String, String)>,
}

/// A schema, or the limit that it exceeds.
pub(super) type Usable = Result<Source, String>;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Registered {
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

#[derive(Deserialize)]
struct Version {
    subject: String,
}

#[derive(Deserialize)]
struct Error {
    error_code: u32,
}

/// The reason why a request has no answer.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) text: String,
    pub(super) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// No server has responded at all.
    Silent,
    Refused,
    /// Asking again would not help.
    TooLarge,
}

impl Failure {
    fn too_large() -> Self {
        let text = format!(
            "it has more than {BYTES_MAX} bytes or {REFERENCES_MAX} references, with all that it refers to"
        );
        Self { text, kind: Kind::TooLarge }
    }
}

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Self { text, kind: Kind::Refused }
    }
}

/// A step of the walk through references.
enum Step {
    Fetch(Reference),
    /// All that this reference refers to has been added.
    Add(String, String),
}

pub(super) struct Api {
    urls: Vec<RegistryUrl>,
    /// The place of the address that has answered last.
    preferred: AtomicUsize,
    login: Arc<Login>,
}

impl Api {
    pub(super) fn new(urls: Vec<RegistryUrl>, login: Arc<Login>) -> Self {
        Self { urls, preferred: AtomicUsize::new(0), login }
    }

    /// Returns `None` if the id is unknown.
    pub(super) async fn schema(&self, id: u32) -> Result<Option<Usable>, Failure> {
        match self.source(id).await {
            Err(Failure { text, kind: Kind::TooLarge }) => Ok(Some(Err(text))),
            other => other.map(|found| found.map(Ok)),
        }
    }

    async fn source(&self, id: u32) -> Result<Option<Source>, Failure> {
        let Some(root) = self.get::<Registered>(&format!("/schemas/ids/{id}")).await? else {
            return Ok(None);
        };
        let steps_of = |references: Option<Vec<_>>| references.into_iter().flatten().rev().map(Step::Fetch);
        let (mut steps, mut names) = (Vec::from_iter(steps_of(root.references)), BTreeSet::new());
        let (mut references, mut bytes) = (Vec::new(), root.schema.len());
        while bytes <= BYTES_MAX && names.len() <= REFERENCES_MAX {
            match steps.pop() {
                None => {
                    let format = root.schema_type.unwrap_or_else(|| "AVRO".to_owned());
                    return Ok(Some(Source { format, text: root.schema, references }));
                }
                Some(Step::Add(name, text)) => references.push((name, text)),
                Some(Step::Fetch(reference)) if names.insert(reference.name.clone()) => {
                    let found = self.referenced(&reference).await?;
                    bytes += reference.name.len() + found.schema.len();
                    steps.push(Step::Add(reference.name, found.schema));
                    steps.extend(steps_of(found.references));
                }
                Some(Step::Fetch(_)) => {}
            }
        }
        Err(Failure::too_large())
    }

    /// Returns the subjects of which a schema is a version, or `None` if the id is unknown.
    pub(super) async fn subjects(&self, id: u32) -> Result<Option<BTreeSet<String>>, Failure> {
        let versions = self.get::<Vec<Version>>(&format!("/schemas/ids/{id}/versions")).await?;
        Ok(versions.map(|versions| versions.into_iter().map(|version| version.subject).collect()))
    }

    async fn referenced(
        &self,
        Reference { subject, version, .. }: &Reference,
    ) -> Result<Registered, Failure> {
        // This may pass, because one server of the registry may lag.
        let missing = || Failure::from("it lacks a schema to which another one refers".to_owned());
        // A proxy would resolve these as folders.
        let subject = Some(subject)
            .filter(|subject| !["", ".", ".."].contains(&subject.as_str()))
            .ok_or_else(missing)?;
        let path =
            format!("/subjects/{}/versions/{version}?deleted=true", utf8_percent_encode(subject, RESERVED));
        self.get(&path).await?.ok_or_else(missing)
    }

    /// Tries each address until one has an answer.
    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Failure> {
        let (login, mut failure) = (self.login.current(), Failure::from(String::new()));
        let urls = self.urls.iter().enumerate().cycle().skip(self.preferred.load(Relaxed));
        for (place, url) in urls.take(self.urls.len()) {
            let response = login.get(url, path).await.map_err(|text| Failure { text, kind: Kind::Silent });
            match response.and_then(|(status, body)| Ok(read(status, &body.ok_or_else(Failure::too_large)?)?))
            {
                Ok(answer) => {
                    self.preferred.store(place, Relaxed);
                    return Ok(answer);
                }
                Err(last) => failure = last,
            }
        }
        Err(failure)
    }
}

impl fmt::Display for Api {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&Vec::from_iter(self.urls.iter().map(ToString::to_string)).join(","))
    }
}

fn read<T: DeserializeOwned>(status: u16, body: &[u8]) -> Result<Option<T>, String> {
    let no_registry = "check that the address has the whole path of Confluent's API, such as /apis/ccompat/v6 or v7 for Apicurio";
    let is_not_found =
        || serde_json::from_slice(body).is_ok_and(|error: Error| NOT_FOUND.contains(&error.error_code));
    match status {
        200 => serde_json::from_slice(body)
            .map(Some)
            .map_err(|_| format!("its response is not that of a registry: {no_registry}")),
        404 if is_not_found() => Ok(None),
        404 => Err(format!("HTTP status 404: {no_registry}")),
        401 => {
            Err("HTTP status 401: give each gateway or host a valid login, in the file of --registry-config"
                .to_owned())
        }
        403 => {
            Err("HTTP status 403: let the login in the file of --registry-config read all subjects"
                .to_owned())
        }
        300..=399 => {
            Err(format!("HTTP status {status}: redirections are not followed, so use the final address"))
        }
        _ => Err(format!("HTTP status {status}")),
    }
}
