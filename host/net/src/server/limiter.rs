//! Limits the number of connections in total and per IP address.
//!
//! If a limit is reached, a new connection replaces the oldest one that has not sent a request yet. Normal
//! clients send a request immediately, so this affects clients that only occupy connections. Each listener can always
//! have a tenth of the total, so that clients cannot keep other brokers out. Optionally, the connection that has been idle for the
//! longest time is replaced as well.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// The reason why a connection is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refused {
    #[error("the maximum number of connections is reached, connections_max=`{0}`")]
    All(usize),
    #[error("the maximum number of connections from this address is reached, connections_per_ip_max=`{0}`")]
    FromAddress(usize),
}

/// Counts the open connections.
#[derive(Debug)]
pub(super) struct ConnectionLimiter {
    all_max: usize,
    per_ip_max: usize,
    inside: Mutex<Inside>,
}

#[derive(Debug, Default)]
struct Inside {
    all: usize,
    by_ip: HashMap<IpAddr, usize>,
    by_listener: HashMap<usize, usize>,
    /// Connections that have not sent a request yet, in the order of their arrival.
    silent: BTreeMap<u64, Arc<Slot>>,
    /// The other connections, if they can be replaced.
    spoken: HashMap<u64, Arc<Slot>>,
    /// The time without a request after which they can.
    replaced_after: Option<Duration>,
    next: u64,
}

#[derive(Debug)]
struct Slot {
    ip: Option<IpAddr>,
    listener: usize,
    number: u64,
    /// The time of the last request.
    used: Mutex<Instant>,
    lost: AtomicBool,
    replaced: Notify,
}

/// The permission for a connection, released on drop.
#[derive(Debug)]
pub(super) struct Ticket {
    limiter: Arc<ConnectionLimiter>,
    place: Arc<Slot>,
}

impl ConnectionLimiter {
    pub(super) fn new(all_max: usize, per_ip_max: usize) -> Self {
        Self { all_max, per_ip_max, inside: Mutex::default() }
    }

    /// Sets the time without a request after which a connection can be replaced by a new one.
    pub(super) fn replace_idle(&self, after: Option<Duration>) {
        self.inside().replaced_after = after;
    }

    /// Admits a connection. Replaces another one without a request if necessary. Without an address, only the total applies.
    pub(super) fn enter(
        self: &Arc<Self>,
        ip: impl Into<Option<IpAddr>>,
        listener: usize,
    ) -> Result<Ticket, Refused> {
        // An IPv4 client may have an IPv4-mapped IPv6 address on a dual-stack socket.
        let ip = ip.into().map(|ip| ip.to_canonical());
        let mut inside = self.inside();
        if ip.and_then(|ip| inside.by_ip.get(&ip)).is_some_and(|count| *count >= self.per_ip_max) {
            inside.replace_one(|place| place.ip == ip).ok_or(Refused::FromAddress(self.per_ip_max))?;
        }
        let has_share = inside.by_listener.get(&listener).copied().unwrap_or(0) >= self.all_max / 10;
        if inside.all >= self.all_max && has_share {
            inside
                .replace_one(|_| true)
                .or_else(|| inside.replace_idlest())
                .ok_or(Refused::All(self.all_max))?;
        }
        let place = Arc::new(Slot {
            ip,
            listener,
            number: inside.next,
            used: Mutex::new(Instant::now()),
            lost: AtomicBool::new(false),
            replaced: Notify::new(),
        });
        inside.next = inside.next.wrapping_add(1);
        inside.all = inside.all.saturating_add(1);
        if let Some(ip) = ip {
            let count = inside.by_ip.entry(ip).or_default();
            *count = count.saturating_add(1);
        }
        let count = inside.by_listener.entry(listener).or_default();
        *count = count.saturating_add(1);
        inside.silent.insert(place.number, Arc::clone(&place));
        drop(inside);
        Ok(Ticket { limiter: Arc::clone(self), place })
    }

    fn inside(&self) -> MutexGuard<'_, Inside> {
        self.inside.lock()
    }
}

impl Inside {
    /// Closes the oldest connection without a request that meets the condition.
    fn replace_one(&mut self, wanted: impl Fn(&Slot) -> bool) -> Option<()> {
        let place = Arc::clone(self.silent.values().find(|place| wanted(place))?);
        self.leave(&place);
        place.replaced.notify_one();
        Some(())
    }

    /// Closes the connection that has gone longest without a request, if this is long enough.
    fn replace_idlest(&mut self) -> Option<()> {
        let after = self.replaced_after?;
        let idlest = self.spoken.values().min_by_key(|place| *place.used());
        let place = Arc::clone(idlest.filter(|place| place.used().elapsed() >= after)?);
        self.leave(&place);
        place.replaced.notify_one();
        Some(())
    }

    fn leave(&mut self, place: &Slot) {
        if place.lost.swap(true, Ordering::Relaxed) {
            return;
        }
        self.silent.remove(&place.number);
        self.spoken.remove(&place.number);
        self.all = self.all.saturating_sub(1);
        self.by_listener.entry(place.listener).and_modify(|count| *count = count.saturating_sub(1));
        if let Some(ip) = place.ip
            && let Some(count) = self.by_ip.get_mut(&ip)
        {
            *count = count.saturating_sub(1);
            if *count == 0 {
                self.by_ip.remove(&ip);
            }
        }
    }
}

impl Slot {
    fn used(&self) -> MutexGuard<'_, Instant> {
        self.used.lock()
    }
}

impl Ticket {
    /// Records that the connection has sent its first request, so that it can no longer be replaced at once.
    pub(super) fn spoke(&self) {
        self.used();
        let mut inside = self.limiter.inside();
        if let Some(place) =
            inside.silent.remove(&self.place.number).filter(|_| inside.replaced_after.is_some())
        {
            inside.spoken.insert(place.number, place);
        }
    }

    /// Records the time of a request.
    pub(super) fn used(&self) {
        *self.place.used() = Instant::now();
    }

    /// Completes when the connection is replaced by another one.
    pub(super) async fn lost(&self) {
        self.place.replaced.notified().await;
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.limiter.inside().leave(&self.place);
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn ip(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[tokio::test]
    async fn the_oldest_idle_connection_is_replaced_but_no_active_one() {
        let limiter = Arc::new(ConnectionLimiter::new(3, 9));
        let [spoken, old, young] = [1, 2, 3].map(|last| limiter.enter(ip(last), 0).unwrap());
        spoken.spoke();
        let new = limiter.enter(ip(4), 0).unwrap();
        old.lost().await;
        drop(old);
        assert_eq!(limiter.inside().all, 3, "a place is given up once");
        young.spoke();
        new.spoke();
        assert_eq!(limiter.enter(ip(5), 0).unwrap_err(), Refused::All(3));
        drop(young);
        assert!(limiter.enter(ip(5), 0).is_ok());
    }

    #[tokio::test]
    async fn the_idlest_connection_is_replaced_if_this_is_enabled() {
        let limiter = Arc::new(ConnectionLimiter::new(2, 9));
        limiter.replace_idle(Some(Duration::MAX));
        let [follower, idle] = [1, 2].map(|last| limiter.enter(ip(last), 0).inspect(Ticket::spoke).unwrap());
        assert_eq!(limiter.enter(ip(3), 0).unwrap_err(), Refused::All(2));
        limiter.replace_idle(Some(Duration::from_millis(1)));
        tokio::time::sleep(Duration::from_millis(2)).await;
        follower.used();
        let new = limiter.enter(ip(3), 0).unwrap();
        idle.lost().await;
        drop((follower, idle, new));
        let inside = limiter.inside();
        assert_eq!((inside.all, inside.spoken.len()), (0, 0));
    }

    #[test]
    fn each_listener_keeps_a_share() {
        let limiter = Arc::new(ConnectionLimiter::new(10, 99));
        let enter = |listener| limiter.enter(ip(1), listener).inspect(Ticket::spoke).ok();
        let all = [0, 1].map(|listener| std::iter::from_fn(|| enter(listener)).collect::<Vec<_>>());
        assert_eq!(all.map(|tickets| tickets.len()), [10, 1]);
    }

    #[test]
    fn an_address_only_replaces_its_own_connections_and_is_forgotten() {
        let limiter = Arc::new(ConnectionLimiter::new(9, 2));
        let others = [1, 1].map(|last| limiter.enter(ip(last), 0).unwrap());
        for ticket in &others {
            ticket.spoke();
        }
        let silent = limiter.enter(ip(2), 0).unwrap();
        assert_eq!(limiter.enter(ip(1), 0).unwrap_err(), Refused::FromAddress(2));
        let mapped: IpAddr = "::ffff:10.0.0.1".parse().unwrap();
        assert_eq!(limiter.enter(mapped, 0).unwrap_err(), Refused::FromAddress(2));
        drop((others, silent));
        let inside = limiter.inside();
        assert_eq!((inside.all, inside.by_ip.len(), inside.silent.len()), (0, 0, 0));
    }
}
