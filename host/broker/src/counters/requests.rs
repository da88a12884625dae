//! Request counters by API.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use verbatim_net::server::{Reply, ReplyFuture};
use verbatim_protocol::ApiKey;

use super::Counters;
use super::cells::{Cell, Count, Histogram};
use super::codes::{Codes, PLACES};
use super::thread::{TIMES, nanoseconds};

/// The counters of an API.
pub(crate) struct ApiCounters {
    /// The number of requests by index of the error code.
    pub(crate) codes: [Count; PLACES],
    pub(crate) durations: Histogram<Count, { TIMES.len() }>,
    pub(crate) received: Count,
    pub(crate) sent: Count,
}

impl Default for ApiCounters {
    fn default() -> Self {
        Self {
            codes: std::array::from_fn(|_| Count::default()),
            durations: Histogram::new(&TIMES),
            received: Count::default(),
            sent: Count::default(),
        }
    }
}

impl ApiCounters {
    fn answered(&self, reply: &Reply, since: Instant) {
        for place in Codes::of(reply).places() {
            if let Some(count) = self.codes.get(place) {
                count.add(1);
            }
        }
        self.durations.record(nanoseconds(since.elapsed()));
    }
}

/// Measures a request from its receipt until its reply is ready. If the reply is dropped before, because the
/// connection is closed, the request is not counted.
pub(crate) struct Watch {
    key: ApiKey,
    since: Instant,
}

impl Watch {
    /// Starts measuring a request.
    pub(crate) fn begin(key: ApiKey) -> Self {
        Self { key, since: Instant::now() }
    }

    /// Wraps a reply, so that the request is counted when the reply is ready.
    pub(crate) fn over(self, counters: &Arc<Counters>, reply: ReplyFuture) -> ReplyFuture {
        Box::pin(Watched { reply, counters: Arc::clone(counters), watch: self })
    }
}

/// A wrapped reply. It keeps the inner future until it is dropped, because that may hold a permit for the
/// response.
struct Watched {
    reply: ReplyFuture,
    counters: Arc<Counters>,
    watch: Watch,
}

impl Future for Watched {
    type Output = Reply;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Reply> {
        let made = self.reply.as_mut().poll(context);
        if let Poll::Ready(reply) = &made {
            self.counters.api(self.watch.key, |api| api.answered(reply, self.watch.since));
        }
        made
    }
}
