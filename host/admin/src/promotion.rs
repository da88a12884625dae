//! Turns exact and direct copies into ordinary topics.

mod direct;
mod growth;
mod hosts;
mod progress;
mod request;
mod results;
mod select;
mod source;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use verbatim_mirror::inventory::Note;
use verbatim_mirror::mirror::MirrorConfig;
use verbatim_mirror::selection::Selection;
use verbatim_protocol::names::first_of;

use crate::Notify;
use crate::connect::{Bootstrap, connect};
use direct::Direct;
use hosts::Hosts;
use progress::{Progress, Rules};
pub use request::Accepted;
use request::{ALLOW_MISSING, Outcome, Refusal};
pub use results::{Promoted, Promotions};
use select::Selected;
use source::Compared;

const UNANSWERED: &str = "the host does not answer; it completes promotions that have begun when it runs again. Repeat this command then";

/// The topics to promote, and the choices of the operator.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct PromoteOptions {
    /// The topics.
    pub selection: Selection,
    /// True to change nothing.
    pub dry_run: bool,
    /// True to retry refusals that a running mirror can resolve.
    pub waits: bool,
    /// The time for which the source must not have grown.
    pub quiet: Duration,
    /// The accepted risks.
    pub accepted: Accepted,
    /// The configuration of a mirror without topics, to compare the copies with their source first.
    pub source: Option<MirrorConfig>,
}

impl PromoteOptions {
    /// Returns the defaults: no risks, and a source that has been quiet for five seconds.
    pub fn new(selection: Selection) -> Self {
        let quiet = Duration::from_secs(5);
        let accepted = Accepted::default();
        Self { selection, dry_run: false, waits: false, quiet, accepted, source: None }
    }
}

/// Promotes the selected topics of the cluster or host at `bootstrap`. It can be repeated at any time.
///
/// # Errors
/// Nothing was promoted, because a cluster does not answer or the selection is wrong. [`Promotions::into_result`] has later errors.
pub async fn promote(
    bootstrap: &Bootstrap,
    options: &PromoteOptions,
    notify: Notify<'_>,
) -> anyhow::Result<Promotions> {
    let PromoteOptions { selection, dry_run, quiet, accepted, .. } = options;
    let first = connect(bootstrap).await?;
    let mut direct = Direct::find(&first, bootstrap, selection).await?;
    let mut hosts = None;
    let (mut topics, unmatched) = match direct.as_mut().and_then(|direct| direct.selected.take()) {
        Some(selected) => (BTreeMap::new(), select::report_left_out(selected, notify)),
        None => {
            select::select(hosts.insert(Hosts::connect(first, bootstrap).await?), selection, notify).await?
        }
    };
    topics.extend(direct.iter().flat_map(|direct| direct.topics.clone()));
    let compared = match options.source.clone() {
        Some(config) => source::compare(config, selection, &mut topics, *quiet).await?,
        None => Compared::default(),
    };
    let rules =
        Rules { accepted: *accepted, dry_run: *dry_run, waits: options.waits && !dry_run, quiet: *quiet };
    let mut progress =
        Progress::new(rules, notify, &topics, refusals(&topics, &compared, accepted.missing_records, notify));
    let mut ended = Ok(());
    if let Some(direct) = &direct {
        ended = direct.promote(rules, notify, &mut progress.outcomes, &mut progress.unobserved).await;
    }
    if let Some(hosts) = &mut hosts {
        ended = ended.and(progress.run(hosts).await.context(UNANSWERED));
    }
    let Progress { outcomes, unobserved, .. } = progress;
    if !unobserved.is_empty() && options.source.is_none() {
        notify(&format!(
            "note: no running mirror confirms that nothing has reached the source of {} since its last report; --source checks this",
            first_of(&unobserved, unobserved.len())
        ));
    }
    if let Some(config) =
        options.source.as_ref().filter(|_| ended.is_ok() && !dry_run && !accepted.missing_records)
    {
        ended = check_source(config, &compared, &outcomes).await;
    }
    let metadata = match &mut hosts {
        Some(hosts) => hosts.metadata().await,
        None => direct::metadata(bootstrap).await,
    };
    let result = ended.and_then(|()| {
        ensure!(unmatched.is_empty(), "no topic matches {}", unmatched.join(", "));
        ensure!(!topics.is_empty(), "all matching topics are excluded");
        ensure!(
            outcomes.values().all(|outcome| matches!(outcome, Outcome::Done(_))),
            "not all copies were promoted"
        );
        Ok(())
    });
    Ok(Promotions { partitions: results::rows(metadata.ok(), &topics, &outcomes), result })
}

/// Checks that no record has reached the source while its copies were promoted.
async fn check_source(
    config: &MirrorConfig,
    compared: &Compared,
    outcomes: &BTreeMap<String, Outcome>,
) -> anyhow::Result<()> {
    let is_promoted =
        |copy: &str| compared.ends.contains_key(copy) && matches!(outcomes.get(copy), Some(Outcome::Done(_)));
    let now = source::source_ends(config, is_promoted)
        .await
        .context("it is unknown whether the source has grown during the promotion")?;
    let grown = now.iter().filter(|(copy, ends)| {
        compared.ends.get(*copy).is_some_and(|known| source::first_longer(ends, known).is_some())
    });
    let grown: Vec<&String> = grown.map(|(copy, _)| copy).collect();
    ensure!(
        grown.is_empty(),
        "records have reached the source of {} during the promotion; stop their producers, and compare both sides with `verbatim verify`",
        first_of(&grown, grown.len())
    );
    Ok(())
}

/// Reports the differences that the operator accepts, and refuses the copies that have others.
fn refusals(
    topics: &BTreeMap<String, Selected>,
    Compared { grown, shorter, .. }: &Compared,
    is_forced: bool,
    notify: Notify<'_>,
) -> BTreeMap<String, Outcome> {
    let accepted = topics
        .values()
        .flat_map(|selected| &selected.differences)
        .filter(|item| is_forced || item.state.is_success());
    Note::all(accepted).iter().for_each(|note| notify(&format!("note: {note}")));
    let refusal = |(topic, selected): (&String, &Selected)| {
        let refusal = if grown.contains(topic) {
            growth::refusal(topic)
        } else if let Some(index) = shorter.get(topic) {
            let text = format!(
                "the topic is no copy, and lacks records that the source has in partition {index}; mirror or exclude it, topic=`{topic}`"
            );
            Refusal { text, tokens: vec!["incomplete"], may_pass: false }
        } else {
            let lacks = Note::worst(selected.differences.iter().filter(|item| !item.state.is_success()))?;
            let text = format!(
                "the topic cannot be promoted while its copy is incomplete: {}; let the mirror complete it, or accept this with \
                     {ALLOW_MISSING}, topic=`{topic}`",
                lacks.trim_end_matches('.')
            );
            Refusal { text, tokens: vec!["incomplete"], may_pass: false }
        };
        Some((topic.clone(), Outcome::Refused(refusal)))
    };
    let undescribed = topics.iter().filter_map(|(topic, selected)| {
        let refusal = Refusal { text: selected.undescribed.clone()?, tokens: Vec::new(), may_pass: false };
        Some((topic.clone(), Outcome::Refused(refusal)))
    });
    topics.iter().filter(|_| !is_forced).filter_map(refusal).chain(undescribed).collect()
}
