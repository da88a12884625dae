//! Writes the [chains](crate::direct::chains) of one partition, and fences those that an earlier session has given up.

use std::time::Duration;

use tokio::time::Instant;

use super::SessionEnd;
use super::appending::sequence_after;
use super::rebatch::Append;
use super::writer::{Writer, moved};
use crate::direct::batcher::{Markers, RESTAMPED, Request};
use crate::direct::layout::Layout;
use crate::mirror::audit::unreadable;
use crate::mirror::partition_error::PartitionError;
use crate::mirror::status::Amount;
use crate::mutant::Mutant;

/// The time without chains after a refused append. It would end the chains of other partitions too.
const PAUSE: Duration = Duration::from_secs(30);

/// Appends with the gaps between them.
#[derive(Debug)]
pub(super) struct Chain {
    /// Each append but the last, with the number of markers after it.
    links: Vec<(Append, u32)>,
    last: Append,
    /// The offsets of its first record, and after its last one.
    start: i64,
    pub(super) end: i64,
    pub(super) bytes: usize,
}

impl Chain {
    pub(super) fn new(start: i64, first: Append) -> Self {
        let end = start.saturating_add(first.count.into());
        Self { links: Vec::new(), start, end, bytes: first.bytes(), last: first }
    }

    /// Adds markers, and the append after them.
    pub(super) fn push(&mut self, markers: u32, append: Append) {
        self.end = self.end.saturating_add(markers.into()).saturating_add(append.count.into());
        self.bytes =
            self.bytes.saturating_add(Markers::bytes(markers as usize)).saturating_add(append.bytes());
        self.links.push((std::mem::replace(&mut self.last, append), markers));
    }

    pub(super) const fn appends(&self) -> usize {
        self.links.len().saturating_add(1)
    }

    /// Returns the offset of the last append.
    fn last_base(&self) -> i64 {
        self.end.saturating_sub(self.last.count.into())
    }

    fn layout(&self) -> Layout {
        let links = self.links.iter().map(|(append, markers)| (append.count.unsigned_abs(), *markers));
        Layout(links.chain([(self.last.count.unsigned_abs(), 0)]).collect())
    }
}

impl Writer<'_> {
    /// Returns true if the next appends may form a chain.
    pub(super) async fn may_chain(&self) -> bool {
        // The first marker of a session fences the late ones of earlier sessions, and an epoch must be left to fence this chain.
        let is_ready = self.has_marked && !self.at.has_chain && self.at.epoch < i16::MAX;
        let is_paused = self.carry_over.append_refused_at.is_some_and(|at| at.elapsed() < PAUSE);
        if !is_ready || is_paused {
            return false;
        }
        let asked = self.direct.may_chain(&self.task.topic, &self.configured, self.leader.node);
        self.task.stop.run_until_cancelled(asked).await.unwrap_or(false)
    }

    /// Writes a chain, and checks where it ends.
    pub(super) async fn chain(&mut self, chain: Chain) -> Result<(), SessionEnd> {
        if chain.links.is_empty() {
            return self.append(&chain.last).await;
        }
        let requests = self.chain_requests(&chain).map_err(unreadable)?;
        // With the layout, a promotion can check the chain although this mirror and the source are gone.
        self.at.chain = chain.layout();
        self.at.has_chain = true;
        self.at.may_queue = true;
        self.save().await?;
        let _change = self.direct.claims.changes.begin().await;
        let begun = Instant::now();
        let outcome = self.write_all(requests).await?.pop().ok_or(SessionEnd::Again)?;
        self.queued_at = Some(Instant::now());
        self.carry_over.chain_length = self.carry_over.chain_length.after(chain.appends(), begun.elapsed());
        // The next alignment compares whatever the leader has stored. The cause may well lie in another partition.
        match outcome.map_err(|failure| realign(&failure.to_string()))? {
            base if base == chain.last_base() => self.acknowledge_chain(&chain)?,
            RESTAMPED => return Err(realign("its records have got new timestamps")),
            base => {
                let shift = base.saturating_sub(chain.last_base());
                self.report_if_late(chain.start.saturating_add(shift)..chain.end.saturating_add(shift)).await;
                return Err(realign(&format!(
                    "its last batch is at offset {base} instead of {}",
                    chain.last_base()
                )));
            }
        }
        self.save_if_due().await
    }

    /// Uses up the next offset with a marker of a new producer epoch. An earlier chain then ends at its next request.
    pub(super) async fn fence(&mut self) -> Result<(), SessionEnd> {
        if !Mutant::UnfencedChain.is_active() {
            // If that chain has gone on, the last append of this session was a repetition, which counts as a success.
            self.confirm().await?;
            let epoch = self.at.epoch.saturating_add(1);
            let end = self.write(Request::Markers(Markers { epoch, ..self.own_markers(1) })).await?;
            self.expect(end.map_err(moved)?, self.at.end.saturating_add(1))?;
            self.at.epoch = epoch;
            self.at.sequence = 0;
            self.advance(1, Amount::default());
        }
        self.at.has_chain = false;
        Ok(())
    }

    fn chain_requests(&self, chain: &Chain) -> Result<Vec<Request>, String> {
        let mut sequence = self.at.sequence;
        let mut requests = Vec::new();
        for (append, markers) in &chain.links {
            let batch = append.by(self.at.producer, self.at.epoch, sequence)?;
            requests.push(Request::Link(batch, self.own_markers(*markers as usize)));
            sequence = sequence_after(sequence, append);
        }
        requests.push(Request::Append(chain.last.by(self.at.producer, self.at.epoch, sequence)?));
        Ok(requests)
    }

    /// Returns markers that have the producer of the records, so that one epoch fences both.
    const fn own_markers(&self, count: usize) -> Markers {
        Markers { producer: self.at.producer, epoch: self.at.epoch, generation: 0, count }
    }

    fn acknowledge_chain(&mut self, chain: &Chain) -> Result<(), SessionEnd> {
        self.at.chain = Layout::default();
        self.at.has_chain = false;
        for (append, markers) in &chain.links {
            self.acknowledge(append, self.at.end)?;
            self.advance((*markers).into(), Amount::default());
        }
        self.acknowledge(&chain.last, self.at.end)
    }
}

fn realign(why: &str) -> SessionEnd {
    PartitionError::Realign(format!("target: a chain of transactions is not confirmed: {why}")).into()
}
