//! Decides when one registry is asked.
//!
//! A question waits for its lane, which it shares only with similar ones. A "no" is asked again after a pause, because another server
//! of the registry may lag. Only a few questions are repeated at once, and the others keep their lanes unless there is room for them
//! to wait, so wrong ids limit their own rate.
//!
//! While the registry fails, it answers with old or saved schemas, and reports the problem in the log and for the status page.

mod listing;

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout_at};
use verbatim_engine::registry::{Answer, PATIENCE, Question, Wanted};
use verbatim_monitor::Problem;
use verbatim_protocol::clock::now_ms;

use super::api::{Api, Failure, Found, Key, Kind};
use super::cache::Cache;
use super::history::Histories;
use super::saved::Saved;
use crate::registries::api::Source;
use crate::registries::lists::{self, Lists};

const PAUSE: Duration = Duration::from_millis(200);
/// The number of lanes for plausible ids, among which the topics are spread, and how many of them may repeat a question at once.
const LANES: usize = 32;
const REPEATING_MAX: usize = 4;
/// The number of plausible ids that may wait for their second question without keeping a lane.
const WAITING_MAX: usize = 200;
/// Registries count their ids up, from 1 or from 100,001. An id is plausible up to this far above the highest known one.
const PLAUSIBLE_STEP: u32 = 1 << 20;
/// The time after a request without any response in which producers hardly wait, because their other batches would wait too.
const SILENCE: Duration = Duration::from_secs(10);
const BRIEF: Duration = Duration::from_millis(100);
/// The time for which a failure is a problem if nothing is asked since.
const SHOWN: Duration = Duration::from_secs(600);
const REMEDY: &str = "Restore the access to the registry. Known schemas keep working, and producers of others get a retriable error.";

pub(super) struct Registry {
    api: Api,
    saved: Saved,
    cache: Mutex<Cache>,
    lists: Mutex<Lists>,
    histories: Mutex<Histories>,
    /// The number of subjects whose versions are being fetched.
    listings: AtomicUsize,
    lanes: [Arc<Semaphore>; LANES],
    spread: RandomState,
    /// The lanes of all other ids, and of schemas that have become old.
    implausible: Arc<Semaphore>,
    refreshing: Semaphore,
    repeating: Semaphore,
    waiting: Semaphore,
    /// The last failure, with its time and the id that was asked for.
    failure: Mutex<Option<(Failure, Instant, u32)>>,
    used_at: Mutex<Instant>,
    /// The last time at which a request has waited in vain.
    held_at: Mutex<Option<Instant>>,
}

impl Registry {
    pub(super) fn new(api: Api, saved: Saved) -> Self {
        let lane = || Arc::new(Semaphore::new(1));
        Self {
            api,
            saved,
            cache: Mutex::default(),
            lists: Mutex::default(),
            histories: Mutex::default(),
            listings: AtomicUsize::new(0),
            held_at: Mutex::default(),
            lanes: std::array::from_fn(|_| lane()),
            spread: RandomState::new(),
            implausible: lane(),
            refreshing: Semaphore::new(1),
            repeating: Semaphore::new(REPEATING_MAX),
            waiting: Semaphore::new(WAITING_MAX),
            failure: Mutex::default(),
            used_at: Mutex::new(Instant::now()),
        }
    }

    pub(super) fn used_at(&self) -> Instant {
        *self.used_at.lock()
    }

    pub(super) fn problem(&self) -> Option<Problem> {
        let problem = self.failure_within(SHOWN)?.text;
        Some(Problem { subject: "schema registry".to_owned(), problem, remedy: REMEDY.to_owned() })
    }

    /// Returns true if it has a problem for which a request has failed.
    pub(super) fn holds_records(&self) -> bool {
        self.problem().is_some() && self.held_at.lock().is_some_and(|at| at.elapsed() < SHOWN)
    }

    /// Returns the answer if it is known, and true if the caller must [refresh](Self::refresh) it.
    pub(super) fn cached(&self, question: &Question) -> Option<(Answer, bool)> {
        if question.wanted != Wanted::Schema {
            let answer = self.answer(question)?;
            let subject = question.subject.as_deref().filter(|_| question.wanted == Wanted::EarlierVersions);
            return Some((
                answer,
                subject.is_some_and(|subject| self.histories.lock().take_due(subject, now_ms())),
            ));
        }
        let mut cache = self.cache.lock();
        let now = Instant::now();
        *self.used_at.lock() = now;
        let key = cache.key(question);
        Some((cache.answer(question)?, cache.take_due(&key, now)))
    }

    fn answer(&self, question: &Question) -> Option<Answer> {
        match question.wanted {
            Wanted::Schema => self.cache.lock().answer(question),
            Wanted::Version => {
                let listed = self.histories.lock().schema(question);
                listed.or_else(|| self.cache.lock().answer(question))
            }
            Wanted::EarlierVersions
                if question.subject.as_ref().is_some_and(|subject| self.histories.lock().has(subject)) =>
            {
                self.histories.lock().earlier(question)
            }
            _ => self.lists.lock().answer(question),
        }
    }

    pub(super) async fn refresh(self: Arc<Self>, question: Question) {
        let _turn = self.refreshing.acquire().await;
        // The problem shows a failure. The next use after another interval tries again.
        _ = self.confirm(&question, None).await;
    }

    pub(super) async fn probe(self: Arc<Self>) -> Result<(), String> {
        // No schema has the id 0.
        self.api
            .schema(&(0, String::new()), None)
            .await
            .map(drop)
            .map_err(|failure| self.explained(failure).text)
    }

    /// Waits for the answer, or else uses an old or a saved schema. A request that has begun continues, so that the retry finds its answer.
    pub(super) async fn fetch(self: Arc<Self>, mut question: Question) -> Result<(), String> {
        if question.wanted == Wanted::Version {
            if self.answer(&question).is_some() {
                return Ok(());
            }
            question.wanted = Wanted::Schema;
        }
        let is_silent = self.failure_within(SILENCE).is_some_and(|failure| failure.kind == Kind::Silent);
        let patience = if is_silent { BRIEF } else { PATIENCE };
        let asked = async {
            let turn = self.lane(&question).acquire_owned().await;
            if self.answer(&question).is_some() {
                return Ok(());
            }
            let registry = Arc::clone(&self);
            let question = question.clone();
            let task = tokio::spawn(async move { registry.confirm(&question, turn.ok()).await });
            task.await.unwrap_or_else(|error| Err(error.to_string()))
        };
        let late = || {
            let busy = || format!("the schema registry {} has not answered within {patience:?}", self.api);
            self.failure_within(SILENCE).map_or_else(busy, |failure| failure.text)
        };
        let fetched = timeout_at(tokio::time::Instant::now() + patience, asked).await;
        let fetched =
            fetched.unwrap_or_else(|_| Err(late())).or_else(|text| self.restore(&question).ok_or(text));
        if fetched.is_err() && !question.cannot_wait && question.wanted != Wanted::Versions {
            *self.held_at.lock() = Some(Instant::now());
        }
        fetched
    }

    fn lane(&self, question: &Question) -> Arc<Semaphore> {
        let is_plausible = question.id.saturating_sub(PLAUSIBLE_STEP) <= self.cache.lock().highest_id();
        let place = usize::try_from(self.spread.hash_one(&question.topic) % LANES as u64).unwrap_or(0);
        Arc::clone(self.lanes.get(place).filter(|_| is_plausible).unwrap_or(&self.implausible))
    }

    /// Asks until the answer is "yes", or has been "no" twice. Pauses after a failure too.
    async fn confirm(
        &self,
        question: &Question,
        mut turn: Option<OwnedSemaphorePermit>,
    ) -> Result<(), String> {
        let asked_ms = now_ms();
        let first = self.ask(question, false).await;
        if first == Ok(true) {
            return Ok(());
        }
        let is_plausible =
            turn.as_ref().is_some_and(|turn| !Arc::ptr_eq(turn.semaphore(), &self.implausible));
        let place = is_plausible.then(|| self.waiting.try_acquire().ok()).flatten();
        turn.take_if(|_| place.is_some());
        let _repeating = self.repeating.acquire().await;
        sleep(PAUSE).await;
        if !first? && !self.ask(question, true).await? {
            match question.wanted {
                Wanted::Schema => self.cache.lock().settle(question.id, asked_ms),
                _ => self.lists.lock().insert(question, Vec::new(), asked_ms),
            }
        }
        Ok(())
    }

    /// Asks once, and returns true for a "yes". The last question names the subject, which finds contexts and aliases, and only its
    /// "no" takes anything out of the cache.
    async fn ask(&self, question: &Question, is_last: bool) -> Result<bool, String> {
        if question.wanted != Wanted::Schema {
            return self.ask_for_ids(question).await;
        }
        let id = question.id;
        let former = self.cache.lock().key(question);
        let key = if is_last { (id, question.subject.clone().unwrap_or_default()) } else { former.clone() };
        // A cached schema is fetched too, because a registry that was reset gives its id to another one.
        let (found, is_yes) = self.noted(id, self.look_up(&key, question).await)?;
        match found.filter(|_| is_yes || key.1.is_empty()) {
            Some((schema, subjects)) => {
                self.saved.write(&key, schema.clone().ok().map(|source| (source, subjects.clone())).as_ref());
                self.cache.lock().insert(key, schema, subjects);
            }
            // What the first question has just returned still serves other subjects.
            None if is_last && !self.cache.lock().denies(&former, question) => {
                self.cache.lock().forget(&former);
                self.saved.write::<(Source, BTreeSet<String>)>(&former, None);
            }
            None => {}
        }
        Ok(is_yes)
    }

    /// Returns what the registry has for this key, and true if that is the wanted schema.
    async fn look_up(&self, key: &Key, question: &Question) -> Result<(Option<Found>, bool), Failure> {
        let wanted = question.subject.as_deref();
        let found = self.api.schema(key, wanted).await?;
        let is_yes =
            found.as_ref().is_some_and(|(_, subjects)| wanted.is_none_or(|one| subjects.contains(one)));
        if !is_yes {
            let known = self.cache.lock().any_subject(key);
            self.api.check_visible(wanted.or(known.as_deref())).await?;
        }
        Ok((found, is_yes))
    }

    async fn ask_for_ids(&self, question: &Question) -> Result<bool, String> {
        let asked_ms = now_ms();
        let subject = question.subject.as_deref().unwrap_or_default();
        let ids = match question.wanted {
            Wanted::IdOfGuid(guid) => match self.noted(0, self.api.id_of_guid(guid).await)? {
                Some(id) => vec![id],
                None => return Ok(false),
            },
            Wanted::EarlierVersions => return self.list_for_rule(question, subject).await.map(|()| true),
            // Only a deployment asks, whose address may be mistyped.
            _ => self.list_for_deployment(subject).await.map_err(|failure| self.explained(failure).text)?,
        };
        self.saved.write(&lists::key(question), lists::lasts(question, &ids).then_some(&ids));
        self.lists.lock().insert(question, ids, asked_ms);
        Ok(true)
    }

    /// Returns `Some` if something old or saved answers the question.
    fn restore(&self, question: &Question) -> Option<()> {
        let listed = question.subject.as_deref().filter(|_| question.wanted == Wanted::EarlierVersions);
        if listed.is_some_and(|subject| self.prolong_history(subject)) {
            return self.answer(question).map(drop);
        }
        if question.wanted == Wanted::Schema {
            for key in [question.subject.clone().unwrap_or_default(), String::new()]
                .map(|scope| (question.id, scope))
            {
                if !self.cache.lock().prolong(&key)
                    && let Some((source, subjects)) = self.saved.read(&key)
                {
                    self.cache.lock().insert(key, Ok(source), subjects);
                }
            }
        } else {
            let ids =
                self.lists.lock().of_any_age(question).or_else(|| self.saved.read(&lists::key(question)))?;
            self.lists.lock().insert(question, ids, now_ms());
        }
        self.answer(question).map(drop)
    }

    fn failure_within(&self, time: Duration) -> Option<Failure> {
        self.failure.lock().clone().filter(|(_, at, _)| at.elapsed() < time).map(|(failure, ..)| failure)
    }

    fn explained(&self, failure: Failure) -> Failure {
        Failure { text: format!("cannot ask the schema registry {}: {}", self.api, failure.text), ..failure }
    }

    /// Remembers and logs the beginning and the end of failures.
    fn noted<T>(&self, id: u32, result: Result<T, Failure>) -> Result<T, String> {
        let result = result.map_err(|failure| self.explained(failure));
        let mut last = self.failure.lock();
        match &result {
            Err(failure) => {
                if last.replace((failure.clone(), Instant::now(), id)).is_none() {
                    tracing::warn!(problem = failure.text, remedy = REMEDY, "a problem has begun");
                }
            }
            Ok(_) => {
                // An error may concern only one id, whose producer keeps asking.
                let has_ended = |(failure, at, failed): &mut (Failure, Instant, u32)| {
                    failure.kind == Kind::Silent || *failed == id || at.elapsed() > SILENCE
                };
                if last.take_if(has_ended).is_some() {
                    tracing::info!(registry = %self.api, "the schema registry answers again");
                }
            }
        }
        result.map_err(|failure| failure.text)
    }
}
