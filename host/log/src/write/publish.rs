//! Publishes the state of a log to readers.

use std::sync::Arc;

use crate::View;
use crate::state::Log;
use crate::view::Published;

impl Log {
    /// Publishes the current state to readers.
    pub(crate) fn publish(&mut self) {
        self.publish_up_to(self.segments.last().map_or(0, |last| last.length()));
    }

    /// Publishes the current state with this length of the last segment.
    pub(crate) fn publish_up_to(&mut self, last_length: u64) {
        self.producers.decide(self.high_watermark);
        let view = View {
            start: self.facts.start,
            end: self.end,
            batches_end: self.batches_end.max(self.facts.start),
            high_watermark: self.high_watermark,
            stable_offset: self.stable_offset(),
            shown_epoch: self.facts.shown_epoch,
            exact: self.facts.exact,
            epochs: Arc::clone(&self.facts.epochs),
            source: self.source.position(),
            offline: self.offline.clone(),
        };
        self.shared.store(Arc::new(Published {
            view: Arc::new(view),
            generation: self.generation,
            segments: Arc::clone(&self.listed),
            largest: Arc::clone(&self.largest),
            sealed_bytes: self.listed_bytes,
            last_length,
        }));
    }

    /// Updates the published list after a change of the segments or the start. Segments below the start are
    /// not published, because their files will be removed.
    pub(crate) fn relist(&mut self) {
        self.listed = self.segments.get(self.dead_count()..).unwrap_or_default().into();
        let sealed = self.listed.iter().take(self.listed.len().saturating_sub(1));
        self.listed_bytes = sealed.clone().map(|segment| segment.length()).fold(0, u64::saturating_add);
        let running = sealed.scan(-1_i64, |largest, segment| {
            *largest = segment.latest().map_or(*largest, |(latest, _)| latest.max(*largest));
            Some(*largest)
        });
        self.largest = running.collect();
    }

    pub(crate) fn stable_offset(&self) -> i64 {
        let unstable = self.producers.first_unstable(self.high_watermark).unwrap_or(i64::MAX);
        unstable.min(self.high_watermark).max(self.facts.start)
    }
}
