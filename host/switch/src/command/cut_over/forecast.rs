//! Predicts the pause of writes from the distance of both clusters, and from the time that the source needs to describe the topics.

use std::time::Duration;

use tokio::time::Instant;
use verbatim_client::cluster::Topics;

use super::Scope;
use crate::cluster::link::ClusterLink;

/// The consecutive round trips of a hold to the source and to the target, and the intervals of those who wait.
const ROUND_TRIPS: [u32; 2] = [30, 65];
/// The same without topics to seal and promote.
const ROUND_TRIPS_OF_READERS: [u32; 2] = [30, 20];
const INTERVALS: Duration = Duration::from_millis(250);
/// The work of a hold for the partitions and topics, as a multiple of that for describing them once.
const DESCRIPTIONS: u32 = 10;
/// The fastest of these tries counts, so that no busy moment refuses a migration.
const TRIES: usize = 5;

#[derive(Debug)]
pub(super) struct Forecast {
    /// To the source and to the target.
    round_trips: [Duration; 2],
    /// The time for describing this number of topics.
    description: Duration,
    topics: usize,
}

impl Forecast {
    pub(super) async fn measure(
        source: &ClusterLink,
        target: &ClusterLink,
        scope: &Scope,
    ) -> anyhow::Result<Self> {
        let (near, far) = tokio::try_join!(describe(source, &[]), describe(target, &[]))?;
        let description = describe(source, &Vec::from_iter(scope.topics.iter().cloned())).await?;
        let measured = Self {
            round_trips: [near, far],
            description: description.saturating_sub(near),
            topics: scope.topics.len(),
        };
        tracing::debug!(?measured, "the clusters were measured");
        Ok(measured)
    }

    /// Returns the times for the distance of the source and of the target, and for this number of topics.
    fn parts(&self, topics: usize) -> [Duration; 3] {
        let [to_source, to_target] = if topics == 0 { ROUND_TRIPS_OF_READERS } else { ROUND_TRIPS };
        let ([source, target], share) = (self.round_trips, topics as f64 / self.topics.max(1) as f64);
        let description = if self.topics == 0 { Duration::ZERO } else { self.description.mul_f64(share) };
        [source * to_source, target * to_target, description * DESCRIPTIONS]
    }

    pub(super) fn pause(&self, topics: usize) -> Duration {
        self.parts(topics).into_iter().sum::<Duration>() + INTERVALS
    }

    /// Describes a pause that would exceed the `hold`. That is shorter than the `accepted` one if a session limits it.
    pub(super) fn problem(&self, hold: Duration, accepted: Duration) -> Option<String> {
        let ([source, target, size], pause) = (self.parts(self.topics), self.pause(self.topics));
        let longer = if hold < accepted {
            "raise the shortest session.timeout.ms of the consumers"
        } else {
            "raise --hold-ms"
        };
        let less = match source.max(target) {
            distance if distance < size => "move the topics that no gateway serves first",
            _ if source < target => "run the command nearer to the target",
            _ => "run the command nearer to the source",
        };
        (pause > hold).then(|| format!(
            "the cut-over would pause writes for about {pause:.1?}, which exceeds the hold of {hold:?}: {source:.1?} for the distance \
             of the source, {target:.1?} for that of the target, and {size:.1?} for the topics; {longer}, or {less}"
        ))
    }
}

/// Returns the shortest time in which a cluster names the leaders and configs of these topics.
async fn describe(site: &ClusterLink, topics: &[String]) -> anyhow::Result<Duration> {
    let (names, mut shortest) = (Vec::from_iter(topics.iter().map(String::as_str)), Duration::MAX);
    for _ in 0..TRIES {
        let begun = Instant::now();
        site.with_address(tokio::try_join!(
            site.cluster.topics(Topics::Named(topics)),
            site.cluster.settings(None, &names)
        ))?;
        shortest = shortest.min(begun.elapsed());
    }
    Ok(shortest)
}
