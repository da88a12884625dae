//! Decides whether an application will work at the other cluster. Makes no request.

mod libraries;
pub(crate) mod requests;
pub(crate) mod settings;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use serde::{Deserialize, Serialize};
use verbatim_protocol::ApiKey;

use self::libraries::{Negotiation, negotiation};
pub use self::libraries::{is_librdkafka, learns_again};
pub use self::requests::{MEMBER_EPOCHS_FROM, api_name, complete_from};
use crate::cluster::limits::Limits;
use crate::records::demands::{Need, Seen};

const TOGETHER_MS: i64 = 1_000;
const JOINING: [ApiKey; 4] =
    [ApiKey::FindCoordinator, ApiKey::JoinGroup, ApiKey::SyncGroup, ApiKey::OffsetFetch];

/// The worst of an application's concerns is its verdict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    #[default]
    Works,
    Unknown,
    WillFail,
}

/// A reason for a verdict.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Concern {
    pub application: String,
    pub verdict: Verdict,
    /// A clause without the application's name, such as "it commits with version 1 of OffsetCommit, which the target lacks".
    pub reason: String,
    /// A clause in the imperative.
    pub remedy: String,
}

/// All that is known about an application's future at the other cluster.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Assessment {
    pub application: String,
    pub verdict: Verdict,
    /// The names and releases that its clients have given.
    pub libraries: BTreeSet<String>,
    /// The worst comes first.
    pub concerns: Vec<Concern>,
}

/// The cluster that applications leave, and the one that they move to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clusters {
    pub(crate) source: Limits,
    pub(crate) target: Limits,
    /// The configs that the operator has chosen for the copies. They keep the source's other limits.
    pub(crate) chosen: BTreeMap<String, String>,
}

/// A concern without its application.
#[derive(Clone, Debug)]
pub(crate) struct Doubt {
    verdict: Verdict,
    reason: String,
    remedy: String,
}

impl Doubt {
    pub(crate) fn failure(reason: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { verdict: Verdict::WillFail, reason: reason.into(), remedy: remedy.into() }
    }

    fn unknown(reason: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { verdict: Verdict::Unknown, ..Self::failure(reason, remedy) }
    }

    pub(crate) fn about(self, application: &str) -> Concern {
        let Self { verdict, reason, remedy } = self;
        Concern { application: application.to_owned(), verdict, reason, remedy }
    }
}

impl Assessment {
    /// Adds a concern, unless it is known.
    pub fn add(&mut self, concern: Concern) {
        if self.concerns.iter().any(|known| known.reason == concern.reason) {
            return;
        }
        self.verdict = self.verdict.max(concern.verdict);
        let place = self.concerns.partition_point(|known| known.verdict >= concern.verdict);
        self.concerns.insert(place, concern);
    }
}

/// Assesses these applications and all that have needs.
pub(crate) fn assess(
    applications: &BTreeSet<String>,
    needs: &[Seen],
    clusters: &Clusters,
) -> Vec<Assessment> {
    let mut by_application = BTreeMap::from_iter(applications.iter().map(|name| (name.as_str(), Vec::new())));
    needs.iter().for_each(|seen| by_application.entry(&seen.demand.application).or_default().push(seen));
    by_application.into_iter().map(|(name, own)| of_application(name, &own, clusters)).collect()
}

fn of_application(name: &str, needs: &[&Seen], clusters: &Clusters) -> Assessment {
    let joining = needs_for_joining(needs);
    let (present, former): (Vec<&Seen>, Vec<&Seen>) = needs.iter().partition(|seen| {
        seen.is_current || seen.is_recent && !is_replaced(seen, needs) || joining.contains(&seen.demand.need)
    });
    let libraries =
        present.iter().filter_map(|seen| seen.demand.library.clone()).filter(|name| !name.is_empty());
    let mut found =
        Assessment { application: name.to_owned(), libraries: libraries.collect(), ..Assessment::default() };
    let names = asking_once(needs);
    let mut doubts = once_each(&present, &names, clusters);
    // A client that has gone may have been upgraded, or may be a job that runs again.
    for (kind, doubt) in once_each(&former, &names, clusters) {
        let reason = format!("a client that is not connected now may return: {}", doubt.reason);
        doubts.entry(kind).or_insert_with(|| Doubt::unknown(reason, format!("if it does, {}", doubt.remedy)));
    }
    doubts.into_values().chain(of_unseen(needs, clusters)).for_each(|doubt| found.add(doubt.about(name)));
    found
}

/// Returns true if the application has since done the same in another way, as after an upgrade.
fn is_replaced(ended: &Seen, needs: &[&Seen]) -> bool {
    let purpose = |seen: &Seen| match seen.demand.need {
        Need::Request { key, .. } => (discriminant(&seen.demand.need), requests::purpose(key)),
        _ => (discriminant(&seen.demand.need), 0),
    };
    let replaces = |later: &Seen| match ended.demand.need {
        // No other need shows that these have ended.
        Need::Zstd | Need::Batch { .. } => sends(later, ApiKey::Produce),
        Need::MetadataBytes(_) => sends(later, ApiKey::OffsetCommit),
        _ => purpose(later) == purpose(ended),
    };
    // The needs of one connection end together, but not in the same millisecond.
    let is_later = |other: &Seen| other.is_current || other.at_ms > ended.at_ms.saturating_add(TOGETHER_MS);
    needs.iter().any(|other| is_later(other) && replaces(other))
}

/// Returns what a running member has needed to join its group, because libraries close those connections. Leaves out a step
/// that was seen in several forms, of which some may be outdated.
fn needs_for_joining(needs: &[&Seen]) -> BTreeSet<Need> {
    if !needs.iter().any(|seen| seen.is_current && sends(seen, ApiKey::Heartbeat)) {
        return BTreeSet::new();
    }
    let forms = |is_step: &dyn Fn(&Seen) -> bool| {
        BTreeSet::from_iter(needs.iter().filter(|seen| is_step(seen)).map(|seen| seen.demand.need))
    };
    let requests = JOINING.map(|api| forms(&|seen| sends(seen, api)));
    let sessions = forms(&|seen| matches!(seen.demand.need, Need::SessionMs(_)));
    requests.into_iter().chain([sessions]).filter(|forms| forms.len() == 1).flatten().collect()
}

fn sends(seen: &Seen, api: ApiKey) -> bool {
    matches!(seen.demand.need, Need::Request { key, .. } if key == api.number())
}

/// Returns the libraries that ask for the versions only once, by client id. Their further connections have no name.
fn asking_once<'a>(needs: &[&'a Seen]) -> BTreeMap<&'a str, &'a str> {
    let named =
        needs.iter().filter_map(|seen| Some((seen.client_id.as_str(), seen.demand.library.as_deref()?)));
    named.filter(|(_, name)| negotiation(Some(name)) == Negotiation::Once).collect()
}

/// Returns the worst doubt about each need. All sizes of batches count as one.
fn once_each(needs: &[&Seen], names: &BTreeMap<&str, &str>, clusters: &Clusters) -> BTreeMap<Need, Doubt> {
    let mut all = BTreeMap::<Need, Doubt>::new();
    for seen in needs {
        let library = seen.demand.library.as_deref().or(names.get(seen.client_id.as_str()).copied());
        let Some(doubt) = of_need(seen, library, clusters) else { continue };
        let kind = match seen.demand.need {
            Need::Batch { .. } => Need::Batch { bytes: 0, has_several: false },
            other => other,
        };
        if all.get(&kind).is_none_or(|known| known.verdict < doubt.verdict) {
            all.insert(kind, doubt);
        }
    }
    all
}

fn of_need(seen: &Seen, library: Option<&str>, clusters: &Clusters) -> Option<Doubt> {
    match seen.demand.need {
        Need::Request { key, version } => {
            let mut doubt = requests::judge(key, version, library, clusters)?;
            // The programs of one login may have different libraries.
            let has_own_name =
                !seen.client_id.is_empty() && !seen.client_id.starts_with(&seen.demand.application);
            if has_own_name
                && clusters.target.versions.contains_key(&key)
                && !clusters.target.has(key, version)
            {
                doubt.reason = format!("{} (client id {})", doubt.reason, seen.client_id);
            }
            Some(doubt)
        }
        Need::SessionMs(ms) => settings::of_session(ms, clusters),
        Need::TransactionMs(ms) => settings::of_transaction(ms, clusters),
        Need::Batch { bytes, has_several } => settings::of_batch(bytes, has_several, library, clusters),
        Need::Scram => settings::of_scram(library, clusters),
        Need::MetadataBytes(bytes) => settings::of_metadata(bytes, clusters),
        Need::CreatedTopic => settings::of_created_topic(clusters),
        Need::Zstd => settings::of_zstd(clusters),
        // It lengthens the hold, and says nothing about the other cluster.
        Need::ThrottledSeconds(_) => None,
        Need::Further => Some(Doubt::unknown(
            "the gateways could not note all its needs",
            "give its programs logins or client ids of their own, and upgrade the command if it is older than the gateways",
        )),
    }
}

/// Returns the doubts about what an application needs, but has not asked for since the gateways watch it.
fn of_unseen(needs: &[&Seen], clusters: &Clusters) -> Vec<Doubt> {
    if needs.is_empty() {
        let remedy = "let it run through gateways of this release, and repeat the plan";
        return vec![Doubt::unknown("no gateway has noted its requests", remedy)];
    }
    let sending = |api: ApiKey| needs.iter().find(|seen| sends(seen, api));
    let of_timestamps = sending(ApiKey::Produce).and_then(|_| settings::of_timestamps(clusters));
    let Some(member) = sending(ApiKey::Heartbeat) else { return Vec::from_iter(of_timestamps) };
    let library = member.demand.library.as_deref();
    let of_commits =
        requests::of_unseen_commits(library, clusters).filter(|_| sending(ApiKey::OffsetCommit).is_none());
    let of_session = settings::of_unseen_session(clusters).filter(|_| sending(ApiKey::JoinGroup).is_none());
    of_commits.into_iter().chain(of_session).chain(of_timestamps).collect()
}
