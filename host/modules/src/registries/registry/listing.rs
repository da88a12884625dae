//! Fetches the versions of a subject, for a rule that compares them and for a deployment that tries them.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

use verbatim_engine::registry::Question;
use verbatim_protocol::clock::now_ms;

use super::Registry;
use crate::registries::api::{Failure, Version};
use crate::registries::history;

impl Registry {
    /// Returns true while it waits for the end of a rate limit, or lists versions.
    pub(in crate::registries) fn is_busy(&self) -> bool {
        self.api.pause().is_some() || self.listings.load(Relaxed) > 0
    }

    /// Lists all versions for a rule.
    pub(super) async fn list_for_rule(&self, question: &Question, subject: &str) -> Result<(), String> {
        let qualified = self.cache.lock().qualified(question);
        let listed = self.list(subject, qualified.as_deref().unwrap_or(subject)).await;
        // The subject has at least the version of a record, so an empty list would hide the others.
        let hidden =
            || Failure::from("it does not list the versions of a subject: let the login read it".to_owned());
        self.noted(question.id, listed.and_then(|all| all.first().map(drop).ok_or_else(hidden)))
    }

    /// Returns the ids of the versions that are not deleted, and caches their schemas, which a deployment tries next.
    pub(super) async fn list_for_deployment(&self, subject: &str) -> Result<Vec<u32>, Failure> {
        let (_, numbers) = self.api.numbers(subject, false).await?;
        if numbers.is_empty() {
            return Ok(Vec::new());
        }
        let mut versions = self.list(subject, subject).await?;
        versions.retain(|version| !version.is_remembered() && numbers.contains(&version.number));
        for Version { id, schema, .. } in &versions {
            let Some(Ok(source)) = schema else { continue };
            let key = (*id, subject.to_owned());
            let subjects = BTreeSet::from([subject.to_owned()]);
            self.saved.write(&key, Some(&(source.clone(), subjects.clone())));
            self.cache.lock().insert(key, Ok(source.clone()), subjects);
        }
        Ok(versions.into_iter().map(|version| version.id).collect())
    }

    /// Updates the history of a subject, which has this name at the registry. An empty list changes nothing.
    async fn list(&self, subject: &str, name: &str) -> Result<Vec<Version>, Failure> {
        self.listings.fetch_add(1, Relaxed);
        let asked_ms = now_ms();
        self.read_saved_history(subject);
        let mut known = self.histories.lock().fetched(subject);
        let listed = self.api.versions(name, &mut known).await;
        let listed = match listed {
            Ok(versions) if !versions.is_empty() => {
                let all = self.histories.lock().insert(subject, versions, asked_ms);
                self.saved.write(&history::key(subject), Some(&all));
                Ok(all)
            }
            other => {
                self.histories.lock().keep(subject, known.into_values().collect());
                other
            }
        };
        self.listings.fetch_sub(1, Relaxed);
        listed
    }

    /// Lets the known versions of a subject serve although they cannot be listed. Returns false if there are none.
    pub(super) fn prolong_history(&self, subject: &str) -> bool {
        self.read_saved_history(subject);
        let mut histories = self.histories.lock();
        histories.prolong(subject, now_ms());
        histories.has(subject)
    }

    /// Reads the versions that an earlier process has saved, as a list that is too old to serve.
    fn read_saved_history(&self, subject: &str) {
        if !self.histories.lock().has(subject)
            && let Some(versions) = self.saved.read(&history::key(subject))
        {
            self.histories.lock().insert(subject, versions, i64::MIN);
        }
    }
}
