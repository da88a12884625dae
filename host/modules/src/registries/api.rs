//! The requests of Confluent's API. No part of a response chooses an address, or appears in an error.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use verbatim_net::client::RegistryUrl;

use super::login::Login;
use crate::remote::lock;

/// The limits for a schema with all that it refers to.
const BYTES_MAX: usize = 2 << 20;
const REFERENCES_MAX: usize = 200;
/// The number of a subject's latest versions that are looked at.
const VERSIONS_MAX: usize = 200;
const CONCURRENT_MAX: usize = 8;
/// The time without requests after HTTP status 429.
const THROTTLED: Duration = Duration::from_secs(5);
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

#[derive(Clone, Deserialize)]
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

#[derive(Deserialize)]
struct Id {
    id: u32,
    context: Option<String>,
}

#[derive(Deserialize)]
struct Config {
    alias: Option<String>,
}

/// An id, and the subject through which it is found unless that is empty. Each context of a registry counts its own ids.
pub(super) type Key = (u32, String);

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
    /// The registry has no such route for this login.
    Lacking,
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

pub(super) struct Api {
    urls: Vec<RegistryUrl>,
    /// The place of the address that has answered last.
    preferred: AtomicUsize,
    login: Arc<Login>,
    throttled_at: Mutex<Option<Instant>>,
}

impl Api {
    pub(super) fn new(urls: Vec<RegistryUrl>, login: Arc<Login>) -> Self {
        Self { urls, preferred: AtomicUsize::new(0), login, throttled_at: Mutex::default() }
    }

    /// Returns a schema and its subjects, or `None` if the id is unknown.
    pub(super) async fn schema(
        &self,
        (id, subject): &Key,
    ) -> Result<Option<(Usable, BTreeSet<String>)>, Failure> {
        let within =
            |joint| encoded(subject).map(|subject| format!("{joint}subject={subject}")).unwrap_or_default();
        let root =
            match self.get::<Registered>(&format!("/schemas/ids/{id}{}", within('?'))).await.transpose() {
                None => return Ok(None),
                Some(Err(failure)) if failure.kind != Kind::TooLarge => return Err(failure),
                Some(root) => root,
            };
        // A producer may still use a version that has been deleted softly.
        let list = |what| format!("/schemas/ids/{id}/{what}?deleted=true{}", within('&'));
        let Some(versions) = self.get::<Vec<Version>>(&list("versions")).await? else { return Ok(None) };
        let mut subjects = Vec::from_iter(versions.into_iter().map(|version| version.subject));
        let has = |all: &[String], wanted: &str| {
            all.iter().any(|one| split_context(one).1 == split_context(wanted).1)
        };
        if let Some(encoded) = encoded(subject).filter(|_| !has(&subjects, subject)) {
            // Redpanda lists deleted versions only here.
            subjects.extend(self.optional::<Vec<String>>(&list("subjects")).await?.unwrap_or_default());
            let alias =
                self.optional::<Config>(&format!("/config/{encoded}")).await?.and_then(|config| config.alias);
            subjects.extend(alias.is_some_and(|alias| has(&subjects, &alias)).then(|| subject.clone()));
        }
        let context = subjects.first().map_or("", |subject| split_context(subject).0);
        let source = match async { self.with_references(root?, context).await }.await {
            Err(Failure { text, kind: Kind::TooLarge }) => Err(text),
            other => Ok(other?),
        };
        let short = subjects.iter().map(|subject| split_context(subject).1.to_owned());
        Ok(Some((source, short.chain(subjects.clone()).collect())))
    }

    async fn with_references(&self, root: Registered, context: &str) -> Result<Source, Failure> {
        let (mut due, mut bytes) = (root.references.clone().unwrap_or_default(), root.schema.len());
        let (mut names, mut fetched) = (BTreeSet::new(), BTreeMap::new());
        while !due.is_empty() && bytes <= BYTES_MAX {
            due.retain(|reference| names.insert(reference.name.clone()));
            if names.len() > REFERENCES_MAX {
                return Err(Failure::too_large());
            }
            let mut level = stream::iter(std::mem::take(&mut due))
                .map(|one| self.referenced(one, context))
                .buffered(CONCURRENT_MAX);
            while bytes <= BYTES_MAX
                && let Some((name, found)) = level.try_next().await?
            {
                bytes += name.len() + found.schema.len();
                due.extend(found.references.iter().flatten().cloned());
                fetched.insert(name, found);
            }
        }
        let mut source = Source {
            format: root.schema_type.unwrap_or_else(|| "AVRO".to_owned()),
            text: root.schema,
            references: Vec::new(),
        };
        arrange(root.references, &mut fetched, &mut source.references);
        (bytes <= BYTES_MAX).then_some(source).ok_or_else(Failure::too_large)
    }

    async fn referenced(
        &self,
        Reference { name, subject, version }: Reference,
        context: &str,
    ) -> Result<(String, Registered), Failure> {
        let context = if split_context(&subject).0.is_empty() { context } else { "" };
        // This may pass, because one server of the registry may lag.
        let missing = || Failure::from("it lacks a schema to which another one refers".to_owned());
        Ok((name, self.version(&format!("{context}{subject}"), version).await?.ok_or_else(missing)?))
    }

    async fn version<T: DeserializeOwned>(&self, subject: &str, version: i32) -> Result<Option<T>, Failure> {
        let Some(subject) = encoded(subject) else { return Ok(None) };
        self.get(&format!("/subjects/{subject}/versions/{version}?deleted=true")).await
    }

    /// Returns the ids of a subject's versions, the latest first.
    pub(super) async fn versions(&self, subject: &str, deleted: bool) -> Result<Vec<u32>, Failure> {
        let Some(encoded) = encoded(subject) else { return Ok(Vec::new()) };
        let all = self
            .get::<BTreeSet<i32>>(&format!("/subjects/{encoded}/versions?deleted={deleted}"))
            .await?
            .unwrap_or_default();
        let each = stream::iter(all.into_iter().rev().take(VERSIONS_MAX))
            .map(|version| self.version::<Id>(subject, version));
        let found: Vec<_> = each.buffered(CONCURRENT_MAX).try_collect().await?;
        Ok(found.into_iter().flatten().map(|one| one.id).collect())
    }

    /// Returns the id of a GUID, preferably in the context of the address.
    pub(super) async fn id_of_guid(&self, guid: u128) -> Result<Option<u32>, Failure> {
        let all = self
            .optional::<Vec<Id>>(&format!("/schemas/guids/{}/ids", uuid::Uuid::from_u128(guid)))
            .await?
            .unwrap_or_default();
        let address = self.to_string();
        let own = address.rsplit_once("/contexts/").map_or(".", |(_, context)| context);
        Ok(all.iter().find(|one| one.context.as_deref() == Some(own)).or(all.first()).map(|one| one.id))
    }

    /// Requests what only some registries have, or show to this login.
    async fn optional<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Failure> {
        self.get(path)
            .await
            .or_else(|failure| if failure.kind == Kind::Lacking { Ok(None) } else { Err(failure) })
    }

    /// Tries each address until one has an answer.
    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Failure> {
        if lock(&self.throttled_at).is_some_and(|at| at.elapsed() < THROTTLED) {
            return Ok(read(429, b"")?);
        }
        let (login, mut failure) = (self.login.current(), Failure::from(String::new()));
        let urls = self.urls.iter().enumerate().cycle().skip(self.preferred.load(Relaxed));
        for (place, url) in urls.take(self.urls.len()) {
            let response = login.get(url, path).await.map_err(|text| Failure { text, kind: Kind::Silent });
            if matches!(response, Ok((429, _))) {
                *lock(&self.throttled_at) = Some(Instant::now());
            }
            let is_lacking = matches!(response, Ok((400 | 403..=405 | 501, _)));
            match response.and_then(|(status, body)| Ok(read(status, &body.ok_or_else(Failure::too_large)?)?))
            {
                Ok(answer) => {
                    self.preferred.store(place, Relaxed);
                    return Ok(answer);
                }
                Err(last) if is_lacking => failure = Failure { kind: Kind::Lacking, ..last },
                Err(last) => failure = last,
            }
        }
        Err(failure)
    }
}

/// Splits a subject such as `:.prod:orders-value` after its context.
fn split_context(subject: &str) -> (&str, &str) {
    let name =
        subject.strip_prefix(":.").and_then(|rest| rest.split_once(':')).map_or(subject, |(_, name)| name);
    subject.split_at(subject.len() - name.len())
}

/// Returns a subject as a part of a path, unless a proxy would resolve it as a folder.
fn encoded(subject: &str) -> Option<String> {
    (!["", ".", ".."].contains(&subject)).then(|| utf8_percent_encode(subject, RESERVED).to_string())
}

/// Adds each schema after those to which it refers.
fn arrange(
    references: Option<Vec<Reference>>,
    fetched: &mut BTreeMap<String, Registered>,
    all: &mut Vec<(String, String)>,
) {
    for Reference { name, .. } in references.into_iter().flatten() {
        if let Some(found) = fetched.remove(&name) {
            arrange(found.references, fetched, all);
            all.push((name, found.schema));
        }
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
