//! Append threads. Each owns its partitions and judges, so no locks are needed.
//!
//! A thread takes all waiting requests from its queue, judges and applies those of each partition in order, and flushes each
//! changed partition once. Only then does it answer the requests (group commit).

use std::collections::{BTreeSet, HashMap};
use std::mem::take;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Instant;

use tokio::sync::{mpsc, oneshot};
use verbatim_engine::Poison;
use verbatim_protocol::clock::now_ms;

pub(crate) use super::failures::report;
use super::job::{Outcome, Pending, Submission, Waiting};
use super::local::LocalPartition;
use super::role::Role;
use super::worker::{Setup, Worker};
use crate::catalogue::PartitionId;
use crate::config::FlushPolicy;
use crate::counters::{ThreadCounters, Work};
use crate::errors::ApiError;

/// The maximum number of requests and updates that share a flush. It limits the delay of the first one.
const GROUP_MAX: usize = 256;

/// A job for an append thread.
enum Job {
    /// A produce request with the time at which it was queued.
    Produce(Box<Submission>, Instant),
    /// A function that runs after the preceding requests have been flushed and answered.
    Call(Box<dyn FnOnce(&mut Worker) + Send>),
    /// A function that runs without a flush, and may overtake requests.
    Update(Box<dyn FnOnce(&mut Worker) + Send>),
    Stop,
}

/// A handle for sending jobs to an append thread.
#[derive(Clone)]
pub(crate) struct Appender {
    queue: mpsc::Sender<Job>,
}

impl Appender {
    /// Queues a produce request. Waits while the queue is full. The requests of a partition are judged in
    /// the order of the queue.
    pub(crate) async fn produce(&self, submission: Submission) -> Result<(), ApiError> {
        self.queue.send(Job::Produce(Box::new(submission), Instant::now())).await.map_err(|_| stopping())
    }

    /// Runs a function on the thread, in the order of the queue, and returns its result.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Worker) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        self.begin(call).await?.await.map_err(|_| stopping())
    }

    /// Queues a function like [`Self::call`], but does not wait for its result.
    pub(crate) async fn begin<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Worker) -> T + Send + 'static,
    ) -> Result<oneshot::Receiver<T>, ApiError> {
        let (response, answered) = oneshot::channel();
        let job = Job::Call(Box::new(move |worker| {
            // The call takes effect even if the caller no longer waits for the result.
            let _ = response.send(call(worker));
        }));
        self.queue.send(job).await.map_err(|_| stopping())?;
        Ok(answered)
    }

    /// Queues a short function that does not depend on the preceding requests, and may run before
    /// them. They are flushed and answered together with later requests, so even frequent updates do not
    /// slow them down.
    pub(crate) async fn update(
        &self,
        update: impl FnOnce(&mut Worker) + Send + 'static,
    ) -> Result<(), ApiError> {
        self.queue.send(Job::Update(Box::new(update))).await.map_err(|_| stopping())
    }

    /// Returns a handle without a thread. All requests to it fail.
    pub(crate) fn ended() -> Self {
        Self { queue: mpsc::channel(1).0 }
    }

    /// Stops the thread after the jobs that are already queued.
    pub(crate) async fn stop(&self) {
        // An error means that the thread has already ended.
        let _ = self.queue.send(Job::Stop).await;
    }
}

fn stopping() -> ApiError {
    ApiError::storage("the host is shutting down")
}

/// Starts an append thread.
pub(crate) fn start(index: usize, setup: Setup) -> std::io::Result<(Appender, JoinHandle<()>)> {
    let (queue, jobs) = mpsc::channel(setup.queue_max.max(1));
    // Create the worker on its own thread, because judges cannot move between threads.
    let thread = std::thread::Builder::new().name(format!("append-{index}")).spawn(move || {
        let counters = setup.counters.thread(index);
        let _ending = Ending(Arc::clone(&counters));
        Worker::new(setup, counters).run(jobs);
    })?;
    Ok((Appender { queue }, thread))
}

/// Reports the end of the thread when dropped, even after a panic.
struct Ending(Arc<ThreadCounters>);

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.duty.end();
    }
}

impl Worker {
    pub(crate) fn new(setup: Setup, counters: Arc<ThreadCounters>) -> Self {
        Self {
            counters,
            setup,
            partitions: HashMap::new(),
            judges: HashMap::new(),
            revision: 0,
            poison: Poison::default(),
            unfetched: Default::default(),
            waiting: HashMap::new(),
        }
    }

    fn run(mut self, mut jobs: mpsc::Receiver<Job>) {
        while let Some(first) = jobs.blocking_recv() {
            let mut requests = Vec::new();
            let mut pending = Vec::new();
            let mut next = Some(first);
            let mut room = GROUP_MAX;
            while let Some(job) = next {
                match job {
                    Job::Produce(submission, queued) => requests.push((submission, queued)),
                    Job::Call(call) => {
                        self.produce(take(&mut requests), &mut pending);
                        self.settle(take(&mut pending));
                        self.counters.duty.begin(Work::Other, Instant::now());
                        call(&mut self);
                    }
                    Job::Update(update) => {
                        self.counters.duty.begin(Work::Other, Instant::now());
                        update(&mut self);
                    }
                    Job::Stop => {
                        self.produce(requests, &mut pending);
                        self.settle(pending);
                        return self.close();
                    }
                }
                room = room.saturating_sub(1);
                let mut waiting = || if room > 0 { jobs.try_recv().ok() } else { None };
                next = waiting().or_else(|| {
                    self.produce(take(&mut requests), &mut pending);
                    // Requests that have arrived meanwhile share the flush.
                    waiting()
                });
            }
            self.settle(pending);
            self.counters.duty.idle();
        }
        self.close();
    }

    /// Flushes each changed partition once, then sends the responses.
    pub(crate) fn settle(&mut self, pending: Vec<Pending>) {
        self.counters.group(pending.len());
        let touched: BTreeSet<PartitionId> = pending.iter().map(|one| one.id).collect();
        let flushes = self.setup.flush == FlushPolicy::Always;
        for id in &touched {
            let Some(partition) = self.partitions.get_mut(id) else { continue };
            if !flushes {
                partition.advance();
            }
            // Followers fetch the data while this host makes it durable.
            if !flushes || matches!(partition.role(), Role::Leader(_)) {
                partition.announce();
            }
        }
        let failed = if flushes { self.flush(touched) } else { HashMap::new() };
        for one in pending {
            let outcome = match failed.get(&one.id) {
                Some(error) if one.outcome.is_done() => {
                    Outcome { tag: one.outcome.tag, failed: true, ..Outcome::refused(error.clone()) }
                }
                _ => one.outcome,
            };
            let reached = self.partitions.get(&one.id).map(|partition| partition.log().view().high_watermark);
            match one.end.filter(|end| outcome.is_done() && reached.is_some_and(|reached| reached < *end)) {
                Some(end) => {
                    let waiting = Waiting {
                        end,
                        since: Instant::now(),
                        until: one.until,
                        outcome,
                        response: one.response,
                    };
                    self.waiting.entry(one.id).or_default().push(waiting);
                }
                // The connection may be closed. The written data remains.
                None => drop(one.response.send(outcome)),
            }
        }
    }

    /// Makes all partitions durable, regardless of the flush policy. An error is logged and takes the
    /// partition offline.
    pub(crate) fn flush_all(&mut self) {
        self.flush(self.partitions.keys().copied().collect::<Vec<_>>());
    }

    /// Removes producers that have been idle for longer than the expiration time. Omits partitions with ids from `reserved` on,
    /// which the cluster could still assign.
    pub(crate) fn expire_producers(&mut self, expiration_ms: i64, reserved: i64) {
        let now_ms = now_ms();
        for partition in self.partitions.values_mut() {
            if super::promote::highest_producer_id(partition.log()) < Some(reserved) {
                partition.log_mut().expire_producers(now_ms, expiration_ms);
            }
        }
    }

    /// Returns the partition if it is online.
    pub(crate) fn online(&mut self, id: PartitionId) -> Result<&mut LocalPartition, ApiError> {
        let partition = self.partitions.get_mut(&id).filter(|partition| partition.log().offline().is_none());
        partition.ok_or_else(|| {
            ApiError::storage(format!("partition is offline until restart, partition=`{}`", id.index))
        })
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use uuid::Uuid;
    use verbatim_contract::{Framing, Request};
    use verbatim_policy::ExactMirroring;
    use verbatim_test_disk::SimDisk;

    use super::super::judges::NativeJudges;
    use super::*;

    fn setup() -> Setup {
        Setup {
            counters: Arc::new(crate::counters::Counters::new(1)),
            judges: Arc::new(NativeJudges(ExactMirroring)),
            check_deployed: None,
            io: Arc::new(SimDisk::default()),
            data: "/data".into(),
            node: 1,
            flush: FlushPolicy::Always,
            is_member: false,
            queue_max: 10,
            inflate_bytes_max: 1_000,
            exact_batch_bytes_max: 1_000,
            segment_bytes_min: 1_000,
            warned: Arc::default(),
        }
    }

    /// Queues a request for a deleted topic, which has no effect.
    async fn submit(appender: &Appender) -> oneshot::Receiver<Outcome> {
        let (response, answered) = oneshot::channel();
        let request = Request {
            now_ms: 0,
            acks: 1,
            api_version: 9,
            transactional: false,
            framing: Framing::Complete,
            has_tag: false,
            source_topic_matches: true,
            expected_end: 0,
            epoch_before: -1,
            source_start: 0,
            source_end: 0,
            source_epoch: -1,
            end_to: None,
            truncate_to: None,
        };
        let id = PartitionId { topic: Uuid::nil(), index: 0 };
        let until = Instant::now();
        let submission = Submission {
            id,
            request,
            client: String::new(),
            entries: Vec::new(),
            batches: Vec::new(),
            response,
            until,
        };
        appender.produce(submission).await.unwrap();
        answered
    }

    #[tokio::test]
    async fn a_call_waits_for_the_preceding_responses_but_an_update_does_not() {
        let (appender, thread) = start(0, setup()).unwrap();
        let (open, gate) = std::sync::mpsc::channel();
        let (seen, is_answered) = std::sync::mpsc::channel();
        // The thread must not begin before all jobs are queued.
        let _waits = appender.begin(move |_| gate.recv()).await.unwrap();
        let mut response = submit(&appender).await;
        let also_seen = seen.clone();
        appender.update(move |_| seen.send(response.try_recv().is_ok()).unwrap()).await.unwrap();
        let mut response = submit(&appender).await;
        let _called =
            appender.begin(move |_| also_seen.send(response.try_recv().is_ok()).unwrap()).await.unwrap();
        appender.stop().await;
        open.send(()).unwrap();
        thread.join().unwrap();
        assert_eq!(is_answered.iter().collect::<Vec<_>>(), [false, true]);
    }
}
