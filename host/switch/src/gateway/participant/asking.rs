//! Asks the other cluster, with the login of each application, for all that the application has used.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use tokio::time::Instant;
use verbatim_client::cluster::ClusterError;
use verbatim_net::client::Security;

use super::login::{CONCURRENT_MAX, Login, client};
use crate::applications::{ANONYMOUS, printable};
use crate::cluster::link::ClusterLink;
use crate::cluster::permissions::ask;
use crate::ignored::Ignored as _;
use crate::records::placement::Placement;
use crate::records::replies::{Need, Needs, Replies, User};

/// Limits the size of the names in the replies, which must fit into one record.
const BYTES_MAX: usize = 200_000;
const BYTES_PER_NEED: usize = 40;
/// The pause between two looks at the accesses, as a multiple of the time that one takes.
const PAUSE_FACTOR: u32 = 100;

pub(super) struct Asking<'a> {
    pub(super) here: &'a ClusterLink,
    pub(super) there: &'a ClusterLink,
    needs: Needs,
    next_look: Instant,
}

impl<'a> Asking<'a> {
    pub(super) fn new(here: &'a ClusterLink, there: &'a ClusterLink) -> Self {
        Self { here, there, needs: Needs::new(), next_look: Instant::now() }
    }

    /// Reads the accesses again, if that is due or urgent. Returns true if they have changed.
    pub(super) fn has_new_needs(&mut self, is_urgent: bool) -> bool {
        let begun = Instant::now();
        if begun < self.next_look && !is_urgent {
            return false;
        }
        let before = std::mem::replace(&mut self.needs, self.here.observation().needs());
        self.next_look = begun + begun.elapsed() * PAUSE_FACTOR;
        before != self.needs
    }

    /// Returns the replies to the applications that have a login.
    pub(super) async fn ask_all(&self, logins: &[Login], placement: &Placement) -> BTreeMap<String, Replies> {
        let named = BTreeMap::from_iter(logins.iter().map(|login| (printable(&login.principal), login)));
        // Without logins, applications are named by their client ids.
        let common = named.get(ANONYMOUS).map(|login| (*login).clone()).or_else(|| self.anonymous());
        let applications =
            Vec::from_iter(self.needs.iter().filter_map(|(name, needs)| {
                Some((name, needs, named.get(name).copied().or(common.as_ref())?))
            }));
        let mut all = BTreeMap::new();
        for some in applications.chunks(CONCURRENT_MAX) {
            let asked =
                Vec::from_iter(some.iter().map(|(_, needs, login)| self.ask(login, needs, placement)));
            let found = some.iter().zip(join_all(asked).await);
            all.extend(found.filter_map(|((name, ..), replies)| Some(((*name).clone(), replies?))));
        }
        shorten(&mut all);
        all
    }

    /// Returns the login of all clients, if the other cluster needs none.
    fn anonymous(&self) -> Option<Login> {
        let [here, there] = [self.here, self.there].map(|link| {
            let own = &link.cluster.config().client.security;
            own.is_anonymous().then(|| own.clone()).ok_or_else(|| "its client is not connected".to_owned())
        });
        there.is_ok().then(|| Login { principal: ANONYMOUS.to_owned(), here, there })
    }

    /// Returns `None` if a cluster does not answer.
    async fn ask(&self, login: &Login, needs: &BTreeSet<Need>, placement: &Placement) -> Option<Replies> {
        let users = [user(login, &login.here, &login.there), user(login, &login.there, &login.here)];
        let mut replies = Replies { users, asked: needs.len(), ..Replies::default() };
        let (away, at_home): (Vec<_>, Vec<_>) =
            needs.iter().partition(|need| self.here.owner(placement, need.resource(), &need.name).is_away);
        let sides = [(self.here, &login.here), (self.there, &login.there)];
        for (needs, [owner, other]) in [(at_home, sides), (away, [sides[1], sides[0]])] {
            if let Some(why) = other.1.as_ref().err().filter(|_| !needs.is_empty()) {
                replies.refusal = Some(why.clone());
            }
            match compare(owner, other, &needs, &mut replies).await {
                Err(error @ ClusterError::Denied(_)) => replies.refusal = Some(error.cause()),
                result => result.ok()?,
            }
        }
        Some(replies)
    }
}

type Side<'a> = (&'a ClusterLink, &'a Result<Security, String>);

async fn compare(
    owner: Side<'_>,
    other: Side<'_>,
    needs: &[&Need],
    replies: &mut Replies,
) -> Result<(), ClusterError> {
    let mut denied = Vec::new();
    for (need, reply) in needs.iter().copied().zip(ask_as(other, needs).await?) {
        match reply {
            Some(true) => {}
            Some(false) => denied.push(need),
            None => _ = replies.untold.insert(need.clone()),
        }
    }
    // The application has used them there, so they count unless the owner denies them now.
    let mut before = ask_as(owner, &denied)
        .await
        .ignored("it is unknown whether a denied permission is still needed")
        .unwrap_or_default()
        .into_iter();
    for need in denied {
        let list =
            if before.next() == Some(Some(false)) { &mut replies.needless } else { &mut replies.denied };
        list.insert(need.clone());
    }
    Ok(())
}

async fn ask_as((link, security): Side<'_>, needs: &[&Need]) -> Result<Vec<Option<bool>>, ClusterError> {
    match security {
        Ok(security) if !needs.is_empty() => ask(&client(link, security), needs).await,
        _ => Ok(Vec::new()),
    }
}

/// Returns the name by which the ACLs of one cluster know a login, given its settings for both.
fn user(login: &Login, own: &Result<Security, String>, other: &Result<Security, String>) -> Option<User> {
    let own = own.as_ref().ok()?;
    let certain = own.user().or_else(|| own.is_anonymous().then(|| ANONYMOUS.to_owned()));
    // A certificate, a ticket or a token probably has the same name wherever it is the way to log in.
    let is_alike =
        other.as_ref().is_ok_and(|other| other.user().is_none() && other.protocol() == own.protocol());
    let is_guess = certain.is_none();
    let name = certain.or_else(|| is_alike.then(|| login.principal.clone()))?;
    Some(User { principal: format!("User:{name}"), is_guess })
}

/// Drops the needs that do not fit into a report. The command then reads the ACLs for them.
fn shorten(all: &mut BTreeMap<String, Replies>) {
    let share = BYTES_MAX / all.len().max(1);
    for replies in all.values_mut() {
        let mut bytes = 0;
        for list in [&mut replies.denied, &mut replies.needless, &mut replies.untold] {
            list.retain(|need| {
                bytes += need.name.len() + BYTES_PER_NEED;
                bytes <= share
            });
        }
        if bytes > share {
            replies.asked = 0;
        }
    }
}
