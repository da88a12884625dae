//! Lets concurrent callers, each with a question about one topic or partition, share a request.
//!
//! A request is always sent after its questions were asked, so its response is as recent as that to a request of their own.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::Partition;
use verbatim_protocol::messages::create_topics_request::CreatableTopic;

/// The number of topics or partitions that are worth asking about at the same time.
pub(crate) const CALLERS_MAX: usize = 2_048;
/// The number of requests in flight.
const REQUESTS_MAX: usize = 2;
/// The limits of a request, except for its first question. A controller refuses a whole request with too many partitions.
const QUESTIONS_MAX: usize = 250;
const PARTITIONS_MAX: i32 = 2_000;

/// A part of a request.
pub(crate) trait Question: Clone {
    /// Returns the topic and the partition. Brokers refuse a request that has them twice.
    fn subject(&self) -> (&str, Option<i32>);

    /// Returns the number of partitions that count against the limit of a request.
    fn partitions(&self) -> i32 {
        1
    }
}

impl Question for String {
    fn subject(&self) -> (&str, Option<i32>) {
        (self, None)
    }
}

impl Question for Partition {
    fn subject(&self) -> (&str, Option<i32>) {
        (&self.topic, Some(self.index))
    }
}

impl Question for CreatableTopic {
    fn subject(&self) -> (&str, Option<i32>) {
        (self.name.as_str(), None)
    }

    fn partitions(&self) -> i32 {
        self.num_partitions.max(1)
    }
}

/// A subject with further parameters.
impl<Q: Question, P: Clone> Question for (Q, P) {
    fn subject(&self) -> (&str, Option<i32>) {
        self.0.subject()
    }
}

/// The questions of one kind to one cluster. `R` is the response to a whole request.
pub(crate) struct Combiner<Q, R> {
    waiting: Mutex<VecDeque<Waiting<Q, R>>>,
    turns: Semaphore,
}

struct Waiting<Q, R> {
    question: Q,
    /// Tells the caller that a request has the question.
    taken: oneshot::Sender<oneshot::Receiver<Arc<R>>>,
}

impl<Q, R> Default for Combiner<Q, R> {
    fn default() -> Self {
        Self { waiting: Mutex::default(), turns: Semaphore::new(REQUESTS_MAX) }
    }
}

impl<Q, R> std::fmt::Debug for Combiner<Q, R> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Combiner").finish_non_exhaustive()
    }
}

/// A function that sends questions with one request.
pub(crate) type Sending<'a, 'b, Q, R> = &'b (dyn Fn(Vec<Q>) -> BoxFuture<'a, R> + Sync);

impl<Q: Question, R> Combiner<Q, R> {
    /// Returns the response to a request with this question. Any of the callers sends it, so all must pass the same function.
    pub(crate) async fn ask(&self, question: Q, send: Sending<'_, '_, Q, R>) -> Arc<R> {
        loop {
            if let Some(response) = self.ask_once(question.clone(), send).await {
                return response;
            }
        }
    }

    /// Returns `None` if the caller that has sent the request was dropped.
    async fn ask_once(&self, question: Q, send: Sending<'_, '_, Q, R>) -> Option<Arc<R>> {
        let (taken, mut pending) = oneshot::channel();
        self.waiting.lock().push_back(Waiting { question, taken });
        loop {
            tokio::select! {
                biased;
                response = &mut pending => return response.ok()?.await.ok(),
                _turn = self.turns.acquire() => self.send_next(send).await,
            }
        }
    }

    async fn send_next(&self, send: Sending<'_, '_, Q, R>) {
        // Yield, so that the callers that have just got a response join this request.
        tokio::task::yield_now().await;
        let taken = take(&mut self.waiting.lock());
        let mut questions = Vec::new();
        let mut callers = Vec::new();
        for Waiting { question, taken } in taken {
            let (caller, response) = oneshot::channel();
            if taken.send(response).is_ok() {
                questions.push(question);
                callers.push(caller);
            }
        }
        if !questions.is_empty() {
            let response = Arc::new(send(questions).await);
            callers.into_iter().for_each(|caller| _ = caller.send(Arc::clone(&response)));
        }
    }
}

/// Removes the questions of the next request.
fn take<Q: Question, R>(waiting: &mut VecDeque<Waiting<Q, R>>) -> Vec<Waiting<Q, R>> {
    let count = fitting(waiting.iter().map(|one| &one.question));
    waiting.drain(..count).collect()
}

/// Returns how many of the first questions fit into one request.
fn fitting<'a, Q: Question + 'a>(questions: impl Iterator<Item = &'a Q>) -> usize {
    let mut subjects = BTreeSet::new();
    let mut partitions = 0_i32;
    let fitting = questions.take(QUESTIONS_MAX).take_while(|question| {
        partitions = partitions.saturating_add(question.partitions());
        (subjects.is_empty() || partitions <= PARTITIONS_MAX) && subjects.insert(question.subject())
    });
    fitting.count()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::future::join_all;
    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::requests::topic;

    const ROUND_TRIP: Duration = Duration::from_millis(25);

    /// Responds with the questions.
    fn echo(questions: Vec<String>) -> BoxFuture<'static, Vec<String>> {
        Box::pin(async {
            sleep(ROUND_TRIP).await;
            questions
        })
    }

    #[test]
    fn a_request_has_each_topic_once_and_a_limited_size() {
        let cases: [(&[(&str, i32)], usize); 5] = [
            (&[], 0),
            (&[("a", 1), ("b", -1)], 2),
            (&[("a", 1), ("b", 1), ("a", 1)], 2),
            (&[("a", i32::MAX), ("b", 1)], 1),
            (&[("a", 1_000), ("b", 1_000), ("c", 1)], 2),
        ];
        for (topics, expected) in cases {
            let questions = Vec::from_iter(topics.iter().map(|(name, count)| topic(name, *count, None, [])));
            assert_eq!(fitting(questions.iter()), expected, "{topics:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn many_questions_share_few_requests() {
        let combiner = Combiner::default();
        let names = Vec::from_iter((0..2_000).map(|number| number.to_string()));
        let responses = join_all(names.iter().map(|name| combiner.ask(name.clone(), &echo))).await;
        assert!(names.iter().zip(&responses).all(|(name, response)| response.contains(name)));
        let requests = BTreeSet::from_iter(responses.iter().map(Arc::as_ptr)).len();
        assert!((8..=12).contains(&requests), "{requests} requests");
    }

    #[tokio::test(start_paused = true)]
    async fn a_question_is_asked_again_if_its_sender_is_dropped() {
        let combiner = Combiner::default();
        let dropped = timeout(ROUND_TRIP / 2, combiner.ask("first".to_owned(), &echo));
        let (dropped, response) = tokio::join!(biased; dropped, combiner.ask("second".to_owned(), &echo));
        assert!(dropped.is_err());
        assert_eq!(*response, ["second"]);
    }
}
