//! Mirrors that run inside a host and copy into it. They are restarted when they end, and cannot bring down the host.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use verbatim_admin::connect::Side;
use verbatim_broker::Broker;
use verbatim_mirror::metrics::{MirrorMetrics, Program};
use verbatim_mirror::mirror::state::{Event, PartitionStatus, Problem};
use verbatim_mirror::mirror::{Mirror, MirrorConfig, MirrorError};
use verbatim_net::backoff::Backoff;
use verbatim_net::client::Security;

use super::super::Usage;
use super::super::mirror::{EmbeddedMirror, MEASURE_INTERVAL, MirrorOptions, StateFilter, every};

/// The initial and the maximum delay before a mirror that ended is restarted.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The time limit for stopping a mirror. Unacknowledged data is copied again after the next start.
const STOP_MAX: Duration = Duration::from_secs(10);

/// The interval between checks whether mirrors can connect to their own host, and the time limit of a check.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);
const LOOK_MAX: Duration = Duration::from_secs(5);

/// All mirrors of a host.
#[derive(Debug)]
pub(super) struct Mirrors {
    stop: CancellationToken,
    running: JoinSet<()>,
}

/// Validates the tables `[[serve.mirror]]` for a host that listens on these addresses.
pub(super) fn validated(
    tables: Vec<MirrorOptions>,
    listen: &[SocketAddr],
    security: &Security,
) -> Result<Vec<EmbeddedMirror>, Usage> {
    let own: Vec<String> =
        listen.iter().flat_map(|address| [address.to_string(), reachable(*address).to_string()]).collect();
    let mut mirrors: Vec<EmbeddedMirror> = Vec::new();
    for table in tables {
        let mut mirror = table.embedded()?;
        mirror.config.target.client.security = security.clone();
        let name = &mirror.name;
        if mirrors.iter().any(|other| other.name == *name) {
            return Err(Usage(format!("[[serve.mirror]] `{name}`: name must be unique, name=`{name}`")));
        }
        if let Some(source) = mirror.config.source.bootstrap.iter().find(|source| own.contains(source)) {
            return Err(Usage(format!(
                "[[serve.mirror]] `{name}`: source must be a different cluster than this host, source=`{source}`"
            )));
        }
        mirrors.push(mirror);
    }
    Ok(mirrors)
}

impl Mirrors {
    /// Starts mirrors that copy into this host, and adds their metrics to the host's. `advertise` is the address at
    /// which the host tells its clients to connect.
    pub(super) fn start(
        mirrors: Vec<EmbeddedMirror>,
        host: &Broker,
        advertise: Option<(String, u16)>,
    ) -> Self {
        let stop = CancellationToken::new();
        let mut running = JoinSet::new();
        let figures = host
            .metrics_addr()
            .filter(|_| !mirrors.is_empty())
            .map(|_| Arc::new(MirrorMetrics::new(Program::Host)));
        if let Some(figures) = &figures {
            host.add_metrics(Arc::<MirrorMetrics>::clone(figures));
        }
        if let Some(advertise) = advertise.filter(|_| !mirrors.is_empty()) {
            let stop = stop.clone();
            running.spawn(async move {
                stop.run_until_cancelled(watch_own_host(advertise)).await;
            });
        }
        for EmbeddedMirror { name, mut config } in mirrors {
            config.target.bootstrap = vec![reachable(host.local_addr()).to_string()];
            config.target.client.client_id.push_str(&format!("-{name}"));
            config.waits_for_clusters = true;
            let supervisor = MirrorSupervisor {
                name,
                config,
                figures: figures.clone(),
                filter: StateFilter::default(),
                failures: BTreeSet::new(),
            };
            running.spawn(supervisor.run(stop.clone()));
        }
        Self { stop, running }
    }

    /// Stops the mirrors while the host still accepts writes in flight.
    pub(super) async fn stop(mut self) {
        self.stop.cancel();
        while let Some(ended) = self.running.join_next().await {
            if let Err(error) = ended {
                tracing::error!(%error, "a mirror failed");
            }
        }
    }
}

/// Returns the address at which a host on this listening address can be reached from the same machine.
fn reachable(listen: SocketAddr) -> SocketAddr {
    let ip = match listen.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, listen.port())
}

/// Checks whether the host is reachable at its advertised address, which mirrors use like other clients. Logs when it
/// becomes unreachable, when the reason changes, and when it is reachable again.
async fn watch_own_host((host, port): (String, u16)) {
    let address = format!("{host}:{port}");
    let mut unreachable = None;
    let mut looks = every(LOOK_INTERVAL);
    loop {
        looks.tick().await;
        let connected = tokio::time::timeout(LOOK_MAX, TcpStream::connect((host.as_str(), port))).await;
        let reason = match connected {
            Ok(Ok(_)) => None,
            Ok(Err(error)) => Some(error.to_string()),
            Err(_) => Some(format!("no connection within {LOOK_MAX:?}")),
        };
        match &reason {
            _ if reason == unreachable => {}
            Some(reason) => tracing::warn!(
                advertise = address,
                reason,
                "mirrors cannot connect to their own host at its advertised address: advertise an address that is also reachable from this machine"
            ),
            None => tracing::info!(advertise = address, "mirrors can connect to their own host again"),
        }
        unreachable = reason;
    }
}

/// Runs one mirror and restarts it when it ends.
struct MirrorSupervisor {
    name: String,
    config: MirrorConfig,
    figures: Option<Arc<MirrorMetrics>>,
    filter: StateFilter,
    /// The reasons of failures since the mirror last worked. Each one is logged once.
    failures: BTreeSet<String>,
}

impl MirrorSupervisor {
    async fn run(mut self, stop: CancellationToken) {
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        loop {
            let began = Instant::now();
            let Some(reason) = self.mirror(&stop).await else { return };
            if began.elapsed() > PAUSE_MAX {
                backoff.succeed();
            }
            if self.failures.insert(reason.clone()) {
                tracing::warn!(
                    mirror = self.name,
                    reason,
                    "the mirror failed and will be restarted until it succeeds"
                );
            }
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(backoff.fail()) => {}
            }
        }
    }

    /// Runs the mirror until the host stops. If the mirror ends by itself, returns the reason.
    async fn mirror(&mut self, stop: &CancellationToken) -> Option<String> {
        if self.failures.is_empty() {
            let source = self.config.source.bootstrap.join(",");
            tracing::info!(mirror = self.name, source, "starting the mirror");
        }
        let mut mirror = Mirror::start(self.config.clone());
        let mut measures = every(MEASURE_INTERVAL);
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => {
                    self.stop(mirror).await;
                    return None;
                }
                _ = measures.tick() => if let Some(figures) = &self.figures {
                    figures.set(&self.name, &mirror);
                },
                event = mirror.event() => match event {
                    Some(event) => {
                        // A note may only say that something fails.
                        if !matches!(event, Event::Note(_)) {
                            self.works();
                        }
                        self.log_event(&event);
                    }
                    None => break,
                }
            }
        }
        let ended = mirror.ended().await.err();
        let reason = ended.map_or_else(
            || "the mirror ended".to_owned(),
            |error| match error {
                MirrorError::Target(_) => Side::HOST.explain(error),
                _ => Side::explain_mirror(&error),
            },
        );
        if let Some(figures) = &self.figures {
            figures.set_failure(&self.name, Some(reason.clone()));
        }
        Some(reason)
    }

    async fn stop(&self, mirror: Mirror) {
        match tokio::time::timeout(STOP_MAX, mirror.stop()).await {
            Ok(_) => tracing::info!(mirror = self.name, "stopped the mirror"),
            Err(_) => tracing::warn!(mirror = self.name, "the mirror did not stop in time and was abandoned"),
        }
    }

    /// Records that the mirror works, also after earlier failures.
    fn works(&mut self) {
        if !std::mem::take(&mut self.failures).is_empty() {
            tracing::info!(mirror = self.name, "the mirror works again");
            self.figures.iter().for_each(|figures| figures.set_failure(&self.name, None));
        }
    }

    fn log_event(&mut self, event: &Event) {
        let mirror = self.name.as_str();
        match event {
            Event::State(status) if self.filter.is_notable(status) => log_state(mirror, status),
            Event::State(_) => {}
            Event::Problem(Problem { state, reason, remedy, partitions, first, .. }) => {
                let remedy = remedy.as_deref();
                let first = first.join(", ");
                tracing::warn!(mirror, %state, partitions, first, reason, remedy, "partitions are not mirrored");
            }
            Event::Solved(Problem { state, partitions, seconds, .. }) => {
                tracing::info!(mirror, %state, partitions, seconds, "partitions are mirrored again");
            }
            Event::Note(note) => {
                tracing::warn!(mirror, topic = note.topic, note = note.text, "note on a topic")
            }
            Event::Topic(done) => {
                tracing::info!(mirror, topic = done.topic, done = done.text, "changed a topic")
            }
        }
    }
}

fn log_state(mirror: &str, status: &PartitionStatus) {
    let PartitionStatus { topic, partition, state, end, .. } = status;
    let copy = Some(&status.target_topic).filter(|copy| *copy != topic);
    tracing::info!(mirror, topic, copy, partition, %state, end, "partition state changed");
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn tables_are_validated_together() {
        let table = |name: &str, source: &str| -> MirrorOptions {
            toml::from_str(&format!("name = '{name}'\nsource = '{source}'\ntopics = ['.*']")).unwrap()
        };
        let listen = ["0.0.0.0:9092".parse().unwrap()];
        let good =
            validated(vec![table("a", "other:1"), table("b", "other:1")], &listen, &Security::default())
                .unwrap();
        assert_eq!(good.len(), 2);
        for (tables, expected) in [
            (vec![table("a", "other:1"), table("a", "other:2")], "[[serve.mirror]] `a`: name must be unique"),
            (vec![table("a", "127.0.0.1:9092")], "source must be a different cluster than this host"),
            (vec![table("a", "0.0.0.0:9092")], "source=`0.0.0.0:9092`"),
            (vec![table("a", "x")], "[[serve.mirror]] `a`: source must be HOST:PORT"),
        ] {
            let error = validated(tables, &listen, &Security::default()).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_host_on_all_addresses_is_reached_over_loopback() {
        for (listen, reached) in
            [("0.0.0.0:1", "127.0.0.1:1"), ("[::]:2", "[::1]:2"), ("127.0.0.2:3", "127.0.0.2:3")]
        {
            assert_eq!(reachable(listen.parse().unwrap()).to_string(), reached);
        }
    }
}
