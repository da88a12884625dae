//! Turns a failed read or a panic in a broker's callback into a storage error, which is not the module's fault.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use verbatim_batch::Codec;
use verbatim_contract::{
    Comparison, CutPreview, MAX_TEXT_LEN, ProducerState, Reason, Refusal, Replica, Unreadable,
};

use crate::{Denied, Incoming, Judged, Partition};

/// Kafka's retriable error code for a partition that cannot store data at the moment.
pub(crate) const STORAGE_ERROR: u16 = 56;

/// The answer to a preview that has failed.
pub(crate) const NO_PREVIEW: CutPreview =
    CutPreview { at_boundary: false, last_entry: None, highest_epoch_cut: None };

/// A partition whose callbacks do not unwind. After the first failure, it answers with placeholders.
pub(crate) struct Guarded<P> {
    inner: P,
    error: Option<String>,
}

impl<P: Partition> Guarded<P> {
    pub(crate) fn new(inner: P) -> Self {
        Self { inner, error: None }
    }

    /// Returns true if a callback has failed, so that the module's verdict means nothing.
    pub(crate) fn has_failed(&mut self) -> bool {
        if let Some(error) = self.ask(None, P::take_read_error) {
            self.error = Some(error);
        }
        self.error.is_some()
    }

    fn ask<T>(&mut self, placeholder: T, callback: impl FnOnce(&mut P) -> T) -> T {
        if self.error.is_some() {
            return placeholder;
        }
        caught(|| callback(&mut self.inner)).unwrap_or_else(|error| {
            self.error = Some(error);
            placeholder
        })
    }
}

impl<P: Partition> Judged<Guarded<P>> {
    /// Returns the broker's own partition, and replaces the verdict if a callback has failed.
    pub(crate) fn unguarded(mut self) -> Judged<P> {
        let verdict = match self.partition.take_read_error() {
            Some(error) => Err(unreadable(&error)),
            None => self.verdict,
        };
        Judged { call: self.call, partition: self.partition.inner, verdict }
    }
}

/// Runs callbacks of a broker, and describes their panic.
pub(crate) fn caught<T>(callbacks: impl FnOnce() -> T) -> Result<T, String> {
    // Callbacks do not write to the log, so a panic cannot leave it half changed.
    catch_unwind(AssertUnwindSafe(callbacks)).map_err(|panic| {
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or_else(|| panic.downcast_ref::<&str>().copied());
        format!("a callback of the broker panicked: {}", message.unwrap_or("it gave no message"))
    })
}

/// Returns the verdict on a request for which the log could not be read.
pub(crate) fn unreadable(error: &str) -> Denied {
    storage_error(format!("the log cannot be read: {error}"))
}

/// Returns a retriable refusal. It is no [`Denied::Failed`], because brokers hold those against the module.
pub(crate) fn storage_error(mut text: String) -> Denied {
    text.truncate(text.floor_char_boundary(MAX_TEXT_LEN));
    Denied::Refused(Refusal::new(Reason::Other(STORAGE_ERROR), text))
}

impl<P: Partition> Partition for Guarded<P> {
    fn compare(&mut self, batch: &Incoming, base_offset: i64) -> Comparison {
        self.ask(Comparison::Overlaps(base_offset), |inner| inner.compare(batch, base_offset))
    }

    fn cut(&mut self, to: i64) -> CutPreview {
        self.ask(NO_PREVIEW, |inner| inner.cut(to))
    }

    fn producer(&mut self, producer_id: i64) -> Option<ProducerState> {
        self.ask(None, |inner| inner.producer(producer_id))
    }

    /// Keeps the error, because each layer of judges asks for it.
    fn take_read_error(&mut self) -> Option<String> {
        if self.has_failed() { self.error.clone() } else { None }
    }

    fn replicas(&mut self) -> Vec<Replica> {
        self.ask(Vec::new(), P::replicas)
    }

    fn records(&mut self, index: u32, batch: &Incoming, max: u32) -> Result<Vec<u8>, Unreadable> {
        self.ask(Err(Unreadable::Corrupt), |inner| inner.records(index, batch, max))
    }

    fn inflated(&mut self, index: u32, batch: &Incoming) -> Result<Bytes, Unreadable> {
        self.ask(Err(Unreadable::Corrupt), |inner| inner.inflated(index, batch))
    }

    fn has_hidden_bytes(&mut self, index: u32, batch: &Incoming) -> bool {
        self.ask(false, |inner| inner.has_hidden_bytes(index, batch))
    }

    fn compress(&mut self, codec: Codec, plain: &[u8]) -> Result<Vec<u8>, String> {
        self.ask(Err(String::new()), |inner| inner.compress(codec, plain))
    }

    fn start_over(&mut self) {
        self.ask((), P::start_over);
    }

    fn config(&mut self, key: &str) -> Option<String> {
        self.ask(None, |inner| inner.config(key))
    }

    fn keys(&mut self, module: &str) -> Vec<(String, String)> {
        self.ask(Vec::new(), |inner| inner.keys(module))
    }

    fn topic(&mut self) -> Option<String> {
        self.ask(None, P::topic)
    }

    fn client(&mut self) -> String {
        self.ask(String::new(), P::client)
    }

    fn may_wait(&mut self) -> bool {
        self.ask(false, P::may_wait)
    }

    fn has_real_records(&mut self) -> bool {
        self.ask(true, P::has_real_records)
    }

    fn is_direct_copy(&mut self) -> bool {
        self.ask(false, P::is_direct_copy)
    }

    fn warn(&mut self, problem: &str) {
        self.ask((), |inner| inner.warn(problem));
    }

    fn trace(&mut self, line: &str) {
        self.ask((), |inner| inner.trace(line));
    }
}
