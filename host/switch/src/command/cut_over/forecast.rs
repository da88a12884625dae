//! Predicts the pause of writes from the distance of both clusters, the time that the source needs to describe the topics, and the clients.
//!
//! It reports a problem if the pause would exceed the hold. `quotas` adds the delays of quotas to the prediction.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;
use verbatim_client::cluster::Topics;

use super::Scope;
use crate::cluster::link::ClusterLink;
use crate::command::survey::Survey;
use crate::records::report::Report;

/// The numbers of consecutive round trips to the source and to the target during a hold.
const ROUND_TRIPS: [u32; 2] = [18, 22];
/// The same without topics to seal and promote.
const ROUND_TRIPS_OF_READERS: [u32; 2] = [14, 10];
/// The additional round trips for removing the ACLs that protect copies, and for ending and copying transactions.
const ROUND_TRIPS_OF_ACLS: u32 = 8;
const ROUND_TRIPS_OF_TRANSACTIONS: u32 = 10;
/// The time after the hold in which a gateway and the new brokers take over one client.
const PER_CLIENT: Duration = Duration::from_millis(4);
/// The time for copying the last records of one partition, and for sealing it.
const PER_PARTITION: Duration = Duration::from_micros(130);
const INTERVALS: Duration = Duration::from_millis(250);
/// The work of a hold for the partitions and topics, as a multiple of that for describing them once.
const DESCRIPTIONS: u32 = 10;
/// The fastest try counts, so that a briefly busy broker does not make the plan refuse a migration.
const TRIES: usize = 5;

#[derive(Debug)]
pub(super) struct Forecast {
    /// To the source and to the target.
    round_trips: [Duration; 2],
    /// The time for describing this number of topics.
    description: Duration,
    topics: usize,
    partitions: u32,
    has_acls: bool,
    has_transactions: bool,
    /// The moving producers and members at each gateway.
    clients: u32,
}

impl Forecast {
    pub(super) async fn measure(
        source: &ClusterLink,
        target: &ClusterLink,
        scope: &Scope,
        (survey, reports): (&Survey, &[Report]),
    ) -> anyhow::Result<Self> {
        let (near, far) = tokio::try_join!(describe(source, &[]), describe(target, &[]))?;
        let description = describe(source, &Vec::from_iter(scope.topics.iter().cloned())).await?;
        let members: usize = survey.groups.iter().map(|found| found.group.members.len()).sum();
        let producers = BTreeSet::from_iter(survey.producers.iter().map(|(_, producer)| producer.id));
        // Brokers also remember producers that have ended.
        let connections = reports.iter().map(|report| report.connections).max().unwrap_or(0);
        let clients = connections.min(((members + producers.len()) / reports.len().max(1)) as u64);
        let partitions: usize = survey.topics.iter().map(|topic| topic.partitions.len()).sum();
        let measured = Self {
            round_trips: [near, far],
            description: description.saturating_sub(near),
            topics: scope.topics.len(),
            partitions: partitions.try_into().unwrap_or(u32::MAX),
            has_acls: target.cluster.acls().await.is_ok(),
            has_transactions: !survey.transactions.is_empty(),
            clients: clients.try_into().unwrap_or(u32::MAX),
        };
        tracing::debug!(?measured, "the clusters were measured");
        Ok(measured)
    }

    /// Returns the times for the distance of the source and of the target, and for this number of topics.
    fn parts(&self, topics: usize) -> [Duration; 3] {
        let [to_source, to_target] = if topics == 0 { ROUND_TRIPS_OF_READERS } else { ROUND_TRIPS };
        let to_target = to_target + ROUND_TRIPS_OF_ACLS * u32::from(self.has_acls && topics > 0);
        let [source, target] = self.round_trips;
        let description = if self.topics == 0 {
            Duration::ZERO
        } else {
            self.description.mul_f64(topics as f64 / self.topics as f64)
        };
        [source * to_source, target * to_target, description * DESCRIPTIONS]
    }

    /// Returns the longest wait of a write.
    pub(super) fn pause(&self, topics: usize) -> Duration {
        let transactions = self.round_trips.iter().sum::<Duration>()
            * ROUND_TRIPS_OF_TRANSACTIONS
            * u32::from(self.has_transactions);
        self.hold(topics)
            + transactions
            + (PER_CLIENT * self.clients + PER_PARTITION * self.partitions)
                .mul_f64(topics.min(self.topics) as f64 / self.topics.max(1) as f64)
    }

    /// Returns the part of the pause that certainly counts against the time limit of the hold.
    fn hold(&self, topics: usize) -> Duration {
        self.parts(topics).into_iter().sum::<Duration>() + INTERVALS
    }

    /// Describes a pause that would exceed the `hold`. That is shorter than the `accepted` one if a session limits it.
    pub(super) fn problem(&self, hold: Duration, accepted: Duration) -> Option<String> {
        let [source, target, size] = self.parts(self.topics);
        let pause = self.hold(self.topics);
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
async fn describe(link: &ClusterLink, topics: &[String]) -> anyhow::Result<Duration> {
    let names = Vec::from_iter(topics.iter().map(String::as_str));
    let mut shortest = Duration::MAX;
    for _ in 0..TRIES {
        let begun = Instant::now();
        link.with_address(tokio::try_join!(
            link.cluster.topics(Topics::Named(topics)),
            link.cluster.settings(None, &names)
        ))?;
        shortest = shortest.min(begun.elapsed());
    }
    Ok(shortest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pauses_of_the_benchmark_are_predicted_within_a_factor_of_two() {
        // What `make bench BENCH=pause` has measured, with times in milliseconds.
        for (round_trips, description, topics, partitions, clients, real) in [
            ([1, 1], 28, 20, 200, 40, 700),
            ([42, 0], 4, 20, 200, 40, 900),
            ([0, 42], 9, 20, 200, 40, 1_200),
            ([0, 103], 6, 20, 200, 40, 2_300),
            ([1, 1], 61, 200, 2_000, 400, 1_700),
            ([1, 0], 29, 20, 10_000, 40, 2_400),
        ] {
            let forecast = Forecast {
                round_trips: round_trips.map(Duration::from_millis),
                description: Duration::from_millis(description),
                topics,
                partitions,
                has_acls: false,
                has_transactions: false,
                clients,
            };
            assert!((real / 2..real * 2).contains(&forecast.pause(topics).as_millis()), "{forecast:?}");
        }
    }
}
