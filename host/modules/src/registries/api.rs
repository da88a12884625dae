//! The requests of Confluent's API. No part of a response chooses an address, or appears in an error.
//!
//! It tries each address of a registry, pauses after HTTP status 429, and words the remedies for HTTP errors. It follows contexts, aliases
//! and references, within the limits for the size of a schema.

mod access;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;
use tokio::time::sleep;
use verbatim_net::client::RegistryUrl;

pub(super) use self::versions::Version;
use super::login::Login;

/// The limits for a schema with all that it refers to.
const BYTES_MAX: usize = 2 << 20;
const REFERENCES_MAX: usize = 200;
/// The number of a subject's latest versions that are looked at.
pub(super) const VERSIONS_MAX: usize = 200;
const CONCURRENT_MAX: usize = 8;
/// The time without requests after HTTP status 429.
const THROTTLED: Duration = Duration::from_secs(5);
/// The number of such pauses that one version waits for. It may lose against each of the concurrent requests.
const PAUSES_MAX: usize = CONCURRENT_MAX;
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
/// The same with its subjects.
pub(super) type Found = (Usable, BTreeSet<String>);

/// The references that have been fetched, which most versions of a subject share.
type Referenced = Mutex<BTreeMap<Reference, Registered>>;

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Registered {
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
}

#[derive(Clone, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

/// A version of a subject, or an association of one.
#[derive(Deserialize)]
struct Place {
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
    /// The registry has no such route.
    Lacking,
    Forbidden,
    Throttled,
    /// It lacks a schema to which another one refers. This may pass, because one of its servers may lag.
    Incomplete,
    /// Asking again would not help.
    TooLarge,
}

impl Failure {
    fn throttled() -> Self {
        Self { text: "HTTP status 429".to_owned(), kind: Kind::Throttled }
    }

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
    /// True if the registry answers for a schema that the login may not read as if it did not exist.
    conceals: OnceCell<bool>,
}

impl Api {
    pub(super) fn new(urls: Vec<RegistryUrl>, login: Arc<Login>) -> Self {
        Self {
            urls,
            preferred: AtomicUsize::new(0),
            login,
            throttled_at: Mutex::default(),
            conceals: OnceCell::new(),
        }
    }

    /// Returns a schema and its subjects, or `None` if the id is unknown, or is denied and does not belong to the `wanted` subject.
    pub(super) async fn schema(
        &self,
        key @ (id, subject): &Key,
        wanted: Option<&str>,
    ) -> Result<Option<Found>, Failure> {
        let scope = encoded(subject).map(|subject| format!("?subject={subject}")).unwrap_or_default();
        let root = match self.get::<Registered>(&format!("/schemas/ids/{id}{scope}")).await.transpose() {
            None => return Ok(None),
            Some(Err(failure))
                if failure.kind == Kind::Forbidden && self.is_irrelevant(key, wanted).await =>
            {
                return Ok(None);
            }
            Some(Err(failure)) if failure.kind != Kind::TooLarge => return Err(failure),
            Some(root) => root,
        };
        let Some(mut subjects) = self.subjects(key).await? else { return Ok(None) };
        if !has(&subjects, subject) && self.stands_for(subject, &subjects).await? {
            subjects.push(subject.clone());
        }
        let context = subjects.first().map_or("", |subject| split_context(subject).0);
        let source = match async { self.with_references(root?, context, &Referenced::default()).await }.await
        {
            Err(Failure { text, kind: Kind::TooLarge }) => Err(text),
            other => Ok(other?),
        };
        let short = subjects.iter().map(|subject| split_context(subject).1.to_owned());
        Ok(Some((source, short.chain(subjects.clone()).collect())))
    }

    /// Returns the subjects of an id, or `None` if it is unknown.
    async fn subjects(&self, (id, subject): &Key) -> Result<Option<Vec<String>>, Failure> {
        let scope = encoded(subject).map(|subject| format!("&subject={subject}"));
        // A producer may still use a version that has been deleted softly.
        let list =
            |what| format!("/schemas/ids/{id}/{what}?deleted=true{}", scope.as_deref().unwrap_or_default());
        let Some(versions) = self.get::<Vec<Place>>(&list("versions")).await? else { return Ok(None) };
        let mut subjects = Vec::from_iter(versions.into_iter().map(|version| version.subject));
        if scope.is_some() && !has(&subjects, subject) {
            // Redpanda lists deleted versions only here.
            subjects.extend(self.optional::<Vec<String>>(&list("subjects")).await?.unwrap_or_default());
        }
        Ok(Some(subjects))
    }

    /// Returns true if a subject is an alias of one of the others, or names a topic with which one of them is associated.
    async fn stands_for(&self, subject: &str, others: &[String]) -> Result<bool, Failure> {
        let Some(encoded) = encoded(subject) else { return Ok(false) };
        let config = self.optional::<Config>(&format!("/config/{encoded}")).await?;
        Ok(config.and_then(|config| config.alias).is_some_and(|alias| has(others, &alias))
            || self.associated(subject).await?.iter().any(|associated| has(others, associated)))
    }

    /// Returns the subjects that Confluent's serializers use instead of one such as `orders-value`. Those of any cluster count,
    /// because a migration changes the cluster's id.
    async fn associated(&self, subject: &str) -> Result<Vec<String>, Failure> {
        let Some((topic, part @ ("key" | "value"))) = subject.rsplit_once('-') else { return Ok(Vec::new()) };
        let Some(topic) = encoded(topic) else { return Ok(Vec::new()) };
        let path = format!("/associations/resources/-/{topic}?resourceType=topic&associationType={part}");
        let all = self.optional::<Vec<Place>>(&path).await?;
        Ok(all.into_iter().flatten().map(|one| one.subject).collect())
    }

    async fn with_references(
        &self,
        root: Registered,
        context: &str,
        known: &Referenced,
    ) -> Result<Source, Failure> {
        let root = root.within(context);
        let mut due = root.references.clone().unwrap_or_default();
        let mut bytes = root.schema.len();
        let mut seen = BTreeSet::new();
        let mut fetched = BTreeMap::new();
        while !due.is_empty() && bytes <= BYTES_MAX {
            due.retain(|reference| seen.insert(reference.clone()));
            if seen.len() > REFERENCES_MAX {
                return Err(Failure::too_large());
            }
            let mut level = stream::iter(std::mem::take(&mut due))
                .map(|one| self.referenced(one, known))
                .buffered(CONCURRENT_MAX);
            while bytes <= BYTES_MAX
                && let Some((reference, found)) = level.try_next().await?
            {
                bytes += reference.name.len() + found.schema.len();
                due.extend(found.references.iter().flatten().cloned());
                fetched.insert(reference, found);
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
        reference: Reference,
        known: &Referenced,
    ) -> Result<(Reference, Registered), Failure> {
        if let Some(found) = known.lock().get(&reference) {
            return Ok((reference, found.clone()));
        }
        let missing = || Failure {
            text: "it lacks a schema to which another one refers".to_owned(),
            kind: Kind::Incomplete,
        };
        let found = self.version::<Registered>(&reference.subject, reference.version).await?;
        let found = found.ok_or_else(missing)?.within(split_context(&reference.subject).0);
        known.lock().insert(reference.clone(), found.clone());
        Ok((reference, found))
    }

    async fn version<T: DeserializeOwned>(&self, subject: &str, version: i32) -> Result<Option<T>, Failure> {
        let Some(subject) = encoded(subject) else { return Ok(None) };
        self.patiently(&format!("/subjects/{subject}/versions/{version}?deleted=true")).await
    }

    /// Waits while the registry throttles. After a failure, the caller would repeat its earlier requests, and might never get further.
    async fn patiently<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Failure> {
        for _ in 0..PAUSES_MAX {
            match self.get(path).await {
                Err(failure) if failure.kind == Kind::Throttled => {}
                answer => return answer,
            }
            // Concurrent requests may prolong the pause.
            while let Some(rest) = self.pause() {
                sleep(rest).await;
            }
        }
        self.get(path).await
    }

    /// Returns the rest of the time without requests.
    pub(super) fn pause(&self) -> Option<Duration> {
        THROTTLED.checked_sub(self.throttled_at.lock().as_ref()?.elapsed())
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
        match self.get(path).await {
            Err(Failure { kind: Kind::Lacking | Kind::Forbidden, .. }) => Ok(None),
            answer => answer,
        }
    }

    /// Tries each address until one has an answer.
    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Failure> {
        if self.pause().is_some() {
            return Err(Failure::throttled());
        }
        let login = self.login.current();
        let mut failure = Failure::from(String::new());
        let urls = self.urls.iter().enumerate().cycle().skip(self.preferred.load(Relaxed));
        for (place, url) in urls.take(self.urls.len()) {
            let response = login.get(url, path).await.map_err(|text| Failure { text, kind: Kind::Silent });
            let kind = match response {
                Ok((400 | 404 | 405 | 501, _)) => Some(Kind::Lacking),
                Ok((403, _)) => Some(Kind::Forbidden),
                Ok((429, _)) => Some(Kind::Throttled),
                _ => None,
            };
            if kind == Some(Kind::Throttled) {
                *self.throttled_at.lock() = Some(Instant::now());
            }
            match response.and_then(|(status, body)| Ok(read(status, &body.ok_or_else(Failure::too_large)?)?))
            {
                Ok(answer) => {
                    self.preferred.store(place, Relaxed);
                    return Ok(answer);
                }
                Err(last) => failure = Failure { kind: kind.unwrap_or(last.kind), ..last },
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

/// Returns true if one of these subjects is the wanted one, in any context.
fn has(all: &[String], wanted: &str) -> bool {
    all.iter().any(|one| split_context(one).1 == split_context(wanted).1)
}

/// Adds each schema after those to which it refers. If references share a name, the first one that this search meets counts, as
/// in Confluent's registry and serializers.
fn arrange(
    references: Option<Vec<Reference>>,
    fetched: &mut BTreeMap<Reference, Registered>,
    all: &mut Vec<(String, String)>,
) {
    for reference in references.into_iter().flatten() {
        if let Some(found) = fetched.remove(&reference) {
            fetched.retain(|other, _| other.name != reference.name);
            arrange(found.references, fetched, all);
            all.push((reference.name, found.schema));
        }
    }
}

impl Registered {
    /// Gives the references without a context that of this schema.
    fn within(mut self, context: &str) -> Self {
        let references = self.references.iter_mut().flatten();
        for one in references.filter(|one| split_context(&one.subject).0.is_empty()) {
            one.subject.insert_str(0, context);
        }
        self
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
            Err("HTTP status 403: let the login in the file of --registry-config read all subjects, and at Redpanda also describe the registry"
                .to_owned())
        }
        300..=399 => {
            Err(format!("HTTP status {status}: redirections are not followed, so use the final address"))
        }
        _ => Err(format!("HTTP status {status}")),
    }
}
