//! Copies ACLs and quotas, and reports users that the target lacks.
//!
//! Each round compares both clusters. Kafka does not record the creator of an entry, so a mirror remembers its own
//! entries while it runs. It changes and deletes only those, and reports other differences.

mod acls;
mod quotas;
mod report;
mod users;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verbatim_client::cluster::{Acl, Cluster, ClusterError, Quota, TopicSettings, id_text};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::topic_properties::{EXACT, SOURCE_TOPIC_ID};

use super::config::MirrorConfig;
use super::context::MirrorContext;
use super::error::MirrorError;
use super::partition_error::Side;
use super::topic::Topic;
use crate::direct::Additions;
use crate::direct::claims::Claims;
use crate::inventory::{Item, Kind, State};
use crate::selection::{Patterns, Selection};
use crate::verify::Both;
use report::{Failure, Findings};
pub use report::{SecurityAction, SecurityChange};

/// The maximum number of changes in one request.
const CHANGES_MAX: usize = 500;

/// The names of copies, by the names of their topics at the source.
pub(super) type Names = BTreeMap<String, String>;

/// The clusters and options of one round.
struct Round<'a> {
    config: &'a MirrorConfig,
    source: &'a Cluster,
    target: &'a Cluster,
    /// The state of direct copies, whose protection is not among the differences.
    claims: Option<Claims>,
    /// True to change nothing.
    only_check: bool,
    selection: Selection,
    groups: Patterns,
}

impl<'a> Round<'a> {
    fn new(config: &'a MirrorConfig, Both { source, target }: Both<&'a Cluster>, only_check: bool) -> Self {
        Self {
            config,
            source,
            target,
            claims: None,
            only_check,
            selection: config.selection(),
            groups: Patterns::new(&config.groups),
        }
    }
}

/// The memory of a running mirror about security settings.
#[derive(Default)]
pub(super) struct Security {
    /// The ACLs that this mirror created.
    acls: BTreeSet<Acl>,
    /// The quotas that this mirror set, with their values.
    quotas: BTreeMap<Quota, f64>,
    /// The copies that received all their ACLs in the last round.
    protected: BTreeSet<String>,
}

/// The prediction of a dry run.
#[derive(Default)]
pub(super) struct Planned {
    pub(super) changes: Vec<SecurityChange>,
    pub(super) items: Vec<Item>,
    pub(super) additions: Additions,
    /// The first error that prevents a whole kind.
    pub(super) error: Option<MirrorError>,
}

/// Checks that ACLs can be read and changed, if they are to be copied.
pub(super) async fn check_acls(config: &MirrorConfig, clusters: Both<&Cluster>) -> Result<(), MirrorError> {
    if config.acls {
        let round = Round::new(config, clusters, true);
        acls::copy(&round, &Names::new(), &mut BTreeSet::new(), &mut Findings::default())
            .await
            .map_err(|failure| failure.error)?;
    }
    Ok(())
}

/// Returns the changes that a new mirror would make for these topics.
pub(super) async fn plan(config: &MirrorConfig, clusters: Both<&Cluster>, topics: &Names) -> Planned {
    first_round(config, (clusters, None), topics, true).await
}

/// Makes these changes, or only checks them. Without `claims`, it reads the whole state of direct copies.
pub(super) async fn first_round(
    config: &MirrorConfig,
    (clusters, claims): (Both<&Cluster>, Option<Claims>),
    topics: &Names,
    only_check: bool,
) -> Planned {
    let claims = claims.or_else(|| config.target_config.direct().map(|_| Claims::new(&config.target)));
    let round = Round { claims, ..Round::new(config, clusters, only_check) };
    let mut planned = Planned::default();
    let mut own_quotas = BTreeMap::new();
    for kind in requested(config) {
        let mut findings = Findings::default();
        let result = match kind {
            Kind::Acl => {
                acls::copy(&round, topics, &mut planned.additions.acls, &mut findings).await.map(drop)
            }
            Kind::Quota => quotas::copy(&round, &mut own_quotas, &mut findings).await,
            _ => users::compare(&round, &mut findings).await,
        };
        planned.items.extend(findings.items(kind, only_check));
        planned.changes.extend(findings.changes);
        if let Err(failure) = result {
            planned.items.push(failure.item(kind));
            planned.error.get_or_insert(failure.error);
        }
    }
    planned.additions.quotas = own_quotas.into_keys().collect();
    planned
}

fn requested(config: &MirrorConfig) -> impl Iterator<Item = Kind> + use<> {
    let all = [(Kind::Acl, config.acls), (Kind::Quota, config.quotas), (Kind::User, config.users)];
    all.into_iter().filter_map(|(kind, is_requested)| is_requested.then_some(kind))
}

impl Security {
    /// Returns true if a copy has all its ACLs.
    pub(super) fn protects(&self, topic: &Topic) -> bool {
        self.protected.contains(&topic.copy)
    }

    /// Copies the configs once and reports the results. A failure of one kind does not affect the others.
    pub(super) async fn copy(
        &mut self,
        context: &MirrorContext,
        topics: &[Arc<Topic>],
    ) -> Result<(), MirrorError> {
        let MirrorContext { config, source, target, registry, .. } = context;
        let claims = context.admin.direct().map(|direct| direct.claims.clone());
        let round = Round { claims, ..Round::new(config, Both { source, target }, false) };
        let mut results = Vec::new();
        for kind in requested(config) {
            let mut findings = Findings::default();
            let result = match kind {
                Kind::Acl => self.copy_acls(&round, topics, &mut findings).await,
                Kind::Quota => quotas::copy(&round, &mut self.quotas, &mut findings).await,
                _ => users::compare(&round, &mut findings).await,
            };
            results.push(report::publish(registry, kind, &findings, result));
        }
        results.into_iter().collect()
    }

    async fn copy_acls(
        &mut self,
        round: &Round<'_>,
        topics: &[Arc<Topic>],
        findings: &mut Findings,
    ) -> Result<(), Failure> {
        self.protected.clear();
        let names = still_copies(round, topics).await.map_err(failed(
            acls::OPTION,
            Side::Target,
            "DescribeConfigs",
        ))?;
        let refused = acls::copy(round, &names, &mut self.acls, findings).await?;
        let is_refused = |copy: &String| refused.iter().any(|(acl, _)| acls::covers(acl, Acl::TOPIC, copy));
        self.protected = names.into_values().filter(|copy| !is_refused(copy)).collect();
        match refused.into_iter().next() {
            Some((_, reason)) => Err(Failure {
                state: State::Failed,
                error: MirrorError::Security { option: acls::OPTION, reason },
            }),
            None => Ok(()),
        }
    }
}

/// Omits the topics whose copies were promoted, deleted or replaced. The source no longer decides about their ACLs.
async fn still_copies(round: &Round<'_>, topics: &[Arc<Topic>]) -> Result<Names, ClusterError> {
    let (exact, ids) = match &round.claims {
        None => (round.target.property(EXACT).await?, round.target.property(SOURCE_TOPIC_ID).await?),
        Some(claims) => {
            let names: Vec<&str> = topics.iter().map(|topic| topic.copy.as_str()).collect();
            let all = claims.configs(&names).await?;
            let property = |key| {
                let value = |(name, found): (&String, &Result<TopicSettings, _>)| {
                    Some((name.clone(), found.as_ref().ok()?.value(key)?.to_owned()))
                };
                all.iter().filter_map(value).collect()
            };
            (property(EXACT), property(SOURCE_TOPIC_ID))
        }
    };
    let unknown = id_text(uuid::Uuid::nil());
    let copies = topics.iter().filter(|topic| {
        let is_same = |id: &String| topic.id.is_nil() || *id == unknown || *id == id_text(topic.id);
        exact.get(&topic.copy).is_some_and(|value| value == "true")
            && ids.get(&topic.copy).is_some_and(is_same)
    });
    Ok(copies.map(|topic| (topic.name.clone(), topic.copy.clone())).collect())
}

/// Returns a function that explains the failure of a request, which needs this operation on the cluster.
fn failed(option: &'static str, side: Side, operation: &'static str) -> impl Fn(ClusterError) -> Failure {
    let (side, enable) = match side {
        Side::Source => ("source", ""),
        Side::Target => ("target", "start the host with --authorizer, or "),
    };
    move |error| {
        let reason = match &error {
            ClusterError::Refused { code, .. } if *code == ErrorCode::SecurityDisabled.number() => {
                format!("the {side} has no authorizer; remedy: {enable}omit {option}")
            }
            ClusterError::Refused { what, code }
                if *code == ErrorCode::ClusterAuthorizationFailed.number() =>
            {
                format!(
                    "the {side} does not permit {what}; remedy: grant the mirror's user {operation} on the cluster there"
                )
            }
            ClusterError::Unsupported(_) => format!("{side}: {error}; remedy: upgrade it, or omit {option}"),
            _ => format!("{side}: {}", error.explained()),
        };
        Failure {
            state: Item::failed(Kind::Acl, "", side, &error).state,
            error: MirrorError::Security { option, reason },
        }
    }
}
