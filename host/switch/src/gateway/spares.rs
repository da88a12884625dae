//! Opens connections to the next cluster while a switch is prepared. Services limit the rate of new connections, and all
//! clients need theirs at the end of the hold.
//!
//! The hold waits for these connections, up to a time limit. A broker that keeps refusing them is left out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::Topics;
use verbatim_net::client::ClientError;

use crate::cluster::coordinators::{KeyType, find_coordinators};
use crate::cluster::link::ClusterLink;
use crate::gateway::gate::Gate;
use crate::ignored::Ignored as _;
use crate::records::usage::Resource;

/// The connections that are opened to one broker at a time, and the shortest time for them. A broker that delays them
/// sets the pace itself.
const TOGETHER_MAX: usize = 8;
const TOGETHER_TIME: Duration = Duration::from_millis(80);
/// The pause after a refusal, and the time without any success after which a broker is left alone.
const REFUSAL_PAUSE: Duration = Duration::from_secs(1);
const REFUSED_MAX: Duration = Duration::from_secs(10);
/// The shortest and the longest pause between two searches for wishes.
const INTERVAL: Duration = Duration::from_millis(500);
const INTERVAL_MAX: Duration = Duration::from_secs(10);
/// The longest wait of a switch for its connections.
const AWAITED_MAX: Duration = Duration::from_secs(180);
/// The age at which a connection is replaced, because a load balancer may forget it without closing it.
const AGE_MAX: Duration = Duration::from_secs(210);
/// The time after a preparation for which unused connections stay open.
const UNUSED_MAX: Duration = Duration::from_secs(90);

/// The need for one connection.
pub trait Wish: Send + Sync {
    /// Connections of one kind to one address can replace each other.
    type Kind: Clone + Ord + Send + Sync;
    type Connection: Send;

    fn address(&self) -> &str;
    fn kind(&self) -> Self::Kind;
    /// Ends when the broker has answered. It may leave a connection waiting that the operating system has accepted.
    fn open(&self) -> BoxFuture<'_, Result<Self::Connection, ClientError>>;
    fn is_open(connection: &mut Self::Connection) -> bool;
}

/// The connections that wait for a switch.
pub struct Spares<W: Wish> {
    open: Mutex<BTreeMap<String, AtBroker<W>>>,
    progress: Mutex<Progress>,
}

/// The connections to one address, each with the time at which it was opened.
type AtBroker<W> = BTreeMap<<W as Wish>::Kind, Vec<(Instant, <W as Wish>::Connection)>>;

/// The state of one preparation.
#[derive(Default)]
struct Progress {
    is_lacking: bool,
    first_lack: Option<Instant>,
    /// The time of the first refusal in a row, by address.
    refusing: BTreeMap<String, Instant>,
    abandoned: BTreeSet<String>,
}

impl<W: Wish> Default for Spares<W> {
    fn default() -> Self {
        Self { open: Mutex::default(), progress: Mutex::default() }
    }
}

impl<W: Wish> std::fmt::Debug for Spares<W> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Spares").finish_non_exhaustive()
    }
}

impl<W: Wish> Spares<W> {
    pub fn take(&self, address: &str, kind: &W::Kind) -> Option<W::Connection> {
        let mut open = self.open.lock();
        let own = open.get_mut(address)?.get_mut(kind)?;
        std::iter::from_fn(|| own.pop()).find_map(|(_, mut one)| W::is_open(&mut one).then_some(one))
    }

    pub fn count(&self, address: &str, kind: &W::Kind) -> usize {
        self.open.lock().get(address).and_then(|all| all.get(kind)).map_or(0, Vec::len)
    }

    /// Returns true while the hold should not begin.
    pub fn is_awaited(&self) -> bool {
        let progress = self.progress.lock();
        progress.is_lacking && progress.first_lack.is_some_and(|first| first.elapsed() < AWAITED_MAX)
    }

    /// Waits for the next preparation, and fulfils the wishes until it ends.
    pub async fn provide<'a>(&self, gate: &Gate, wishes: impl Fn() -> BoxFuture<'a, Vec<W>>) {
        *self.progress.lock() = Progress::default();
        if timeout(UNUSED_MAX, gate.until_preparing(true)).await.is_err() {
            self.open.lock().clear();
            gate.until_preparing(true).await;
        }
        tokio::select! {
            biased;
            () = gate.until_preparing(false) => {}
            never = self.keep_filling(wishes) => match never {},
        }
    }

    async fn keep_filling<'a>(&self, wishes: impl Fn() -> BoxFuture<'a, Vec<W>>) -> ! {
        loop {
            let begun = Instant::now();
            let wishes = wishes().await;
            // Finding the wishes takes requests, which must not keep a large cluster busy. During an outage, they can
            // take minutes, which says nothing about their cost.
            let pause = (4 * begun.elapsed()).clamp(INTERVAL, INTERVAL_MAX);
            self.fill(&wishes).await;
            sleep(pause).await;
        }
    }

    async fn fill(&self, wishes: &[W]) {
        let lacking = self.lacking(wishes);
        let begun = Instant::now();
        self.note_lack(!lacking.is_empty());
        join_all(Vec::from_iter(lacking.iter().map(|(address, all)| self.fill_at(address, all)))).await;
        // After a longer time, there may be further wishes.
        if begun.elapsed() < INTERVAL {
            self.note_lack(false);
        }
    }

    fn note_lack(&self, is_lacking: bool) {
        let mut progress = self.progress.lock();
        progress.is_lacking = is_lacking;
        progress.first_lack = progress.first_lack.or(is_lacking.then(Instant::now));
    }

    /// Returns the wishes without a connection, by address.
    fn lacking<'w>(&self, wishes: &'w [W]) -> BTreeMap<&'w str, Vec<&'w W>> {
        for all in self.open.lock().values_mut().flat_map(BTreeMap::values_mut) {
            all.retain_mut(|(opened, one)| opened.elapsed() < AGE_MAX && W::is_open(one));
        }
        let abandoned = self.progress.lock().abandoned.clone();
        let mut wanted = BTreeMap::<_, usize>::new();
        let mut lacking = BTreeMap::<_, Vec<_>>::new();
        for wish in wishes.iter().filter(|wish| !abandoned.contains(wish.address())) {
            let count = wanted.entry((wish.address(), wish.kind())).or_default();
            *count += 1;
            if *count > self.count(wish.address(), &wish.kind()) {
                lacking.entry(wish.address()).or_default().push(wish);
            }
        }
        lacking
    }

    async fn fill_at(&self, address: &str, wishes: &[&W]) {
        for some in wishes.chunks(TOGETHER_MAX) {
            let begun = Instant::now();
            let results = join_all(Vec::from_iter(some.iter().map(|wish| self.open_one(wish)))).await;
            let Some(error) = results.into_iter().find_map(Result::err) else {
                sleep_until(begun + TOGETHER_TIME).await;
                continue;
            };
            let first = *self.progress.lock().refusing.entry(address.to_owned()).or_insert_with(Instant::now);
            if first.elapsed() > REFUSED_MAX {
                return self.abandon(address, &error);
            }
            sleep(REFUSAL_PAUSE).await;
        }
    }

    async fn open_one(&self, wish: &W) -> Result<(), ClientError> {
        let spare = (Instant::now(), wish.open().await?);
        self.open
            .lock()
            .entry(wish.address().to_owned())
            .or_default()
            .entry(wish.kind())
            .or_default()
            .push(spare);
        self.progress.lock().refusing.remove(wish.address());
        Ok(())
    }

    /// Closes the connections to a broker. It may limit their number, and wishes include some that no client will need.
    fn abandon(&self, address: &str, error: &ClientError) {
        tracing::warn!(address, %error, "a broker accepts no further connections, so clients connect to it only after the hold");
        self.progress.lock().abandoned.insert(address.to_owned());
        self.open.lock().remove(address);
    }
}

impl ClusterLink {
    /// Returns the leaders of these topics, or the coordinators of these groups or transactional ids, as far as they are known.
    pub async fn brokers_of(&self, resource: Resource, names: &[String]) -> BTreeMap<String, BTreeSet<i32>> {
        let kind = match resource {
            _ if names.is_empty() => return BTreeMap::new(),
            Resource::Group => KeyType::Group,
            Resource::TransactionalId => KeyType::Transaction,
            _ => {
                let topics = self
                    .cluster
                    .topics(Topics::Named(names))
                    .await
                    .ignored("no connections to the next leaders are opened before the hold")
                    .unwrap_or_default()
                    .into_iter();
                return topics
                    .map(|topic| (topic.name, topic.partitions.iter().map(|one| one.leader).collect()))
                    .collect();
            }
        };
        let found = find_coordinators(&self.cluster, kind, names)
            .await
            .ignored("no connections to the next coordinators are opened before the hold")
            .unwrap_or_default()
            .into_iter();
        found
            .filter(|one| one.error_code == 0)
            .map(|one| (one.key.to_string(), [one.node_id.0].into()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    /// A broker that refuses connections beyond four a second, and beyond a number.
    struct Limited {
        number_max: usize,
        accepted: Mutex<Vec<Instant>>,
    }

    impl Wish for Arc<Limited> {
        type Kind = ();
        type Connection = ();

        fn address(&self) -> &str {
            "broker"
        }

        fn kind(&self) {}

        fn open(&self) -> BoxFuture<'_, Result<(), ClientError>> {
            let mut accepted = self.accepted.lock();
            let recent = accepted.iter().filter(|at| at.elapsed() < Duration::from_secs(1)).count();
            let has_room = recent < 4 && accepted.len() < self.number_max;
            accepted.extend(has_room.then(Instant::now));
            Box::pin(
                async move { has_room.then_some(()).ok_or(ClientError::Closed { reason: String::new() }) },
            )
        }

        fn is_open((): &mut ()) -> bool {
            true
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_during_the_search_for_wishes_is_not_followed_by_a_longer_pause() {
        const OUTAGE: Duration = Duration::from_secs(40);
        let broker = Arc::new(Limited { number_max: usize::MAX, accepted: Mutex::default() });
        let spares = Spares::default();
        let back = Instant::now() + OUTAGE;
        let filling = spares.keep_filling(|| {
            Box::pin(async {
                sleep_until(back).await;
                vec![Arc::clone(&broker); 6]
            })
        });
        assert!(timeout(OUTAGE + 2 * INTERVAL_MAX, filling).await.is_err());
        assert_eq!(spares.count("broker", &()), 6);
        assert!(!spares.is_awaited());
    }

    #[tokio::test(start_paused = true)]
    async fn a_switch_waits_while_a_broker_accepts_connections_but_not_for_ever() {
        for (wished, number_max, kept, seconds) in [
            (100, usize::MAX, 100..101, 24..40),
            (100, 20, 0..1, 15..25),
            (1_000, usize::MAX, 500..1_000, 180..183),
        ] {
            let broker = Arc::new(Limited { number_max, accepted: Mutex::default() });
            let spares = Spares::default();
            let begun = Instant::now();
            let ready = async {
                sleep(INTERVAL).await;
                while spares.is_awaited() {
                    sleep(INTERVAL).await;
                }
            };
            tokio::select! {
                () = ready => {}
                never = spares.keep_filling(|| Box::pin(std::future::ready(vec![Arc::clone(&broker); wished]))) => match never {},
            }
            let taken = std::iter::from_fn(|| spares.take("broker", &())).count();
            assert!(
                kept.contains(&taken) && seconds.contains(&begun.elapsed().as_secs()),
                "{taken} {:?}",
                begun.elapsed()
            );
        }
    }
}
