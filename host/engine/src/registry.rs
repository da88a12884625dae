//! The schema registries that rules may ask. The engine makes no request: it refuses a batch whose schema is not cached, and tells
//! the caller what to wait for before it judges the batch again.

use std::fmt::Debug;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::{Duration, Instant};

use crate::Digest;

/// The key with the address of the registry, after the name of a rule and a dot.
pub const ADDRESS_KEY: &str = "registry";
/// The time after which a request begins no further wait, and the limit of each.
pub const PATIENCE: Duration = Duration::from_secs(3);

/// The end of a fetch, or the reason why the registry has not answered. Any executor can poll it.
pub type Fetched = Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;

/// The access of a process to registries.
pub trait Registries: Debug + Send + Sync {
    /// Checks the form of an address. The error must not repeat it, because it may contain a password.
    fn check(&self, registry: &str) -> Result<(), String>;

    /// Returns the answer if it is known. Must not block.
    fn cached(&self, question: &Question) -> Option<Answer>;

    /// Asks the registry, so that [`Self::cached`] has the answer. Ends within [`PATIENCE`], and continues if nobody waits for it.
    fn fetch(&self, question: Question) -> Fetched;

    /// Checks that a registry answers. A failure raises no alert, because the address may be mistyped.
    fn probe(&self, registry: &str) -> Fetched;

    /// Returns true while an answer is only delayed, as by a rate limit.
    fn is_busy(&self, _registry: &str) -> bool {
        false
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Question {
    pub registry: String,
    pub topic: String,
    pub id: u32,
    /// The subject of which the schema must be a version.
    pub subject: Option<String>,
    /// The arrival of the request. A "no" from before it does not count, because producers register a schema just before they use it.
    pub since_ms: i64,
    pub wanted: Wanted,
    /// True for a watched rule, to which an old answer is better than none.
    pub cannot_wait: bool,
    /// A digest of the topic's keys. After they have changed, versions are listed again.
    pub keys: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wanted {
    #[default]
    Schema,
    IdOfGuid(u128),
    /// The ids of the subject, the latest first: those that it has now, or those before the id, including deleted ones.
    Versions,
    EarlierVersions,
    /// The schema of one of these, which the registry may have deleted since.
    Version,
}

impl std::fmt::Display for Question {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.wanted {
            Wanted::IdOfGuid(guid) => write!(out, "the schema with GUID {guid:032x}"),
            _ => write!(out, "the schema with id {}", self.id),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Found(Arc<Schema>),
    Ids(Vec<u32>),
    OtherSubject,
    Unknown,
    Unusable(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Avro,
    Protobuf,
    JsonSchema,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Schema {
    pub(crate) format: Format,
    pub(crate) text: String,
    /// Names and texts.
    pub(crate) references: Vec<(String, String)>,
    pub(crate) fingerprint: u64,
}

impl Schema {
    pub fn new(format: Format, text: String, references: Vec<(String, String)>) -> Self {
        let digest = Digest::of(format!("{:?}", (format, &text, &references)).as_bytes());
        let fingerprint = u64::from_be_bytes(digest.as_bytes().first_chunk().copied().unwrap_or_default());
        Self { format, text, references, fingerprint }
    }

    pub fn len_bytes(&self) -> usize {
        self.references.iter().map(|(name, text)| name.len() + text.len()).sum::<usize>() + self.text.len()
    }
}

/// The answer that a verdict depends on.
#[derive(Clone, Debug)]
pub struct Awaited {
    pub(crate) registries: Arc<dyn Registries>,
    pub(crate) question: Question,
}

impl Awaited {
    /// Waits until the batch can be judged again, unless its request, which arrived at `begun`, has waited enough.
    pub async fn wait(self, begun: Instant) -> Result<(), String> {
        // The producer's retry finds the answer, even if this request cannot wait for it.
        let schema = self.question.to_string();
        let fetching = self.registries.fetch(self.question);
        let fetched = match begun.elapsed() < PATIENCE {
            true => fetching.await,
            false => Err("the request has waited too long for other schemas".to_owned()),
        };
        fetched.map_err(|cause| format!("{schema} cannot be checked yet: {cause}"))
    }

    /// Asks the registry for the sake of later requests.
    pub(crate) fn prefetch(self) {
        drop(self.registries.fetch(self.question));
    }

    /// Works like [`Self::wait`], but blocks the thread.
    pub fn block(self, begun: Instant) -> Result<(), String> {
        block_on(Box::pin(self.wait(begun)))
    }
}

struct Unparks(Thread);

impl Wake for Unparks {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

pub(crate) fn block_on(mut fetched: Fetched) -> Result<(), String> {
    let waker = Waker::from(Arc::new(Unparks(std::thread::current())));
    loop {
        match fetched.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(result) => return result,
            Poll::Pending => std::thread::park(),
        }
    }
}
