//! Writes the facts: with a commit, again after a failure, and as the last step of a start.

use crate::LogError;
use crate::format::checkpoint::{PartitionCheckpoint, write_epoch_checkpoint};
use crate::state::Log;

impl Log {
    /// Completes a start: writes the facts without a checkpoint or a truncation, and without epochs above the
    /// end, whose request was never acknowledged.
    pub(crate) fn settle(&mut self, exact: bool) -> Result<(), LogError> {
        let mut facts = PartitionCheckpoint { cut: None, checkpoint: None, exact, ..self.facts.clone() };
        facts.keeps_received &= exact;
        facts.epochs_mut().truncate(self.end.saturating_add(1));
        if !exact {
            self.source.forget(&*self.io)?;
        }
        if self.facts.start == self.end {
            self.roll(self.end)?;
        }
        facts.write(&*self.io, &self.folder)?;
        self.facts = facts;
        self.tidy();
        self.remove_strays()
    }

    /// Returns the highest known leader epoch, or -1.
    pub(crate) fn highest_epoch(&self) -> i32 {
        self.facts.epochs.last().map_or(-1, |last| last.epoch).max(self.facts.shown_epoch)
    }

    /// Returns the epoch after `highest`. If there is no higher number, returns the last one: a crash that
    /// readers cannot detect is better than a partition without readers.
    pub(crate) fn epoch_after(&self, highest: i32) -> i32 {
        highest.checked_add(1).unwrap_or_else(|| {
            tracing::warn!(
                folder = %self.folder.display(),
                epoch = highest,
                "the leader epoch has reached its maximum: consumers cannot detect a truncation after a \
                 crash; copy the records of this partition to a new topic"
            );
            highest
        })
    }

    /// Replaces the facts durably. After a failure, restores the old facts on disk or takes the partition
    /// offline.
    pub(crate) fn persist(&mut self, facts: PartitionCheckpoint) -> Result<(), LogError> {
        if facts == self.facts {
            return Ok(());
        }
        if let Err(error) = facts.write(&*self.io, &self.folder) {
            // The rename may have happened. Only writing the old facts again ensures that they are stored.
            let replaced = !PartitionCheckpoint::read(&*self.io, &self.folder)
                .is_ok_and(|read| read.as_ref() == Some(&self.facts));
            if replaced && self.facts.write(&*self.io, &self.folder).is_err() {
                self.go_offline(&error);
            }
            return Err(error);
        }
        let epochs_changed = self.facts.epochs != facts.epochs;
        self.facts = facts;
        if epochs_changed {
            self.export_epochs();
        }
        Ok(())
    }

    /// Sets the facts to a previous state, or to one that completes an operation. If their file cannot be
    /// written, for example because the disk is full, writing it is pending. A start with the old file is
    /// harmless as long as nothing else is written.
    pub(crate) fn settle_facts(&mut self, facts: PartitionCheckpoint) {
        self.owed |= facts != self.facts;
        self.facts = facts;
        if let Err(error) = self.write_owed_facts() {
            tracing::error!(
                folder = %self.folder.display(),
                %error,
                "the partition rejects all requests until its facts can be written"
            );
        }
    }

    /// Writes the file of the facts if that is pending.
    pub(crate) fn write_owed_facts(&mut self) -> Result<(), LogError> {
        if self.owed {
            self.facts.write(&*self.io, &self.folder)?;
            self.owed = false;
            self.export_epochs();
        }
        Ok(())
    }

    /// Writes Kafka's epoch checkpoint. Verbatim itself does not read it.
    pub(crate) fn export_epochs(&self) {
        if let Err(error) = write_epoch_checkpoint(&*self.io, &self.folder, &self.facts.epochs) {
            tracing::warn!(%error, "the epoch checkpoint for other tools could not be written");
        }
    }
}
