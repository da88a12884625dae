//! Finds the topics that the patterns of a deployment or removal mean.

use regex::Regex;
use verbatim_broker::patterns::{Expression, Pattern, Scope, is_internal, reaches};
use verbatim_mirror::inventory::Note;
use verbatim_mirror::selection::Selection;
use verbatim_modules::site::Site;
use verbatim_modules::{DeployError, Requester, Topics};

use super::super::values;

/// What the patterns of a command mean for topics that do not exist yet.
#[derive(Clone, Copy)]
pub(super) enum Future<'a> {
    Ignored,
    Covered,
    /// They concern the kept patterns of this module.
    Kept(&'a str),
}

/// Returns the selected topics, and the scope for future ones if it has an effect. Reports the topics that are left out.
pub(super) fn select(
    (texts, exclude): (&[String], &[String]),
    future: Future<'_>,
    topics: &dyn Topics,
    requester: &dyn Requester,
) -> Result<(Vec<String>, Scope), DeployError> {
    // A direct mirror refuses any topic, and explains why.
    let Some(site) = topics.site().filter(|_| !texts.is_empty()) else {
        return Ok((texts.to_vec(), Scope::default()));
    };
    let patterns = parse("topics", texts)?;
    let exclude = parse("exclude", exclude)?;
    let eligible = site.properties();
    let all = topics.host().map(|host| host.cluster_topics());
    let mut selected = Selection::new(&patterns, &exclude)
        .select_eligible(&eligible.keys().map(String::as_str).collect(), &all.unwrap_or_default());
    selected.warnings.into_iter().for_each(|warning| requester.report(warning));
    Note::all(&selected.excluded.items).iter().for_each(|note| requester.report(format!("note: {note}")));
    let kept = site.patterns();
    let is_covered = matches!(future, Future::Covered);
    let kept = if let Future::Kept(name) = future { Vec::from_iter(kept.of(name)) } else { Vec::new() };
    let mut scope = Scope::default();
    if is_covered || !kept.is_empty() {
        scope = Scope { topics: expressions(&patterns)?, exclude: expressions(&exclude)? };
        // A topic that only looks like the one that is meant must stay as it is.
        let is_spared = |topic: &&String| {
            scope.matches(topic) && !is_internal(topic) && !selected.topics.contains(*topic)
        };
        let spared =
            Vec::from_iter(eligible.keys().filter(is_spared).map(|topic| Expression::exactly(topic)));
        scope.exclude.extend(spared);
        selected.topics.retain(|topic| {
            if is_covered { is_reached(topic, &scope, requester) } else { scope.matches(topic) }
        });
    }
    if matches!(future, Future::Ignored) {
        let named = Vec::from_iter(Selection::new(&patterns, &[]).names());
        for topic in selected.topics.extract_if(.., |topic| is_internal(topic) && !named.contains(topic)) {
            requester.report(format!("note: {topic} is left out: only its exact name selects it"));
        }
    }
    let is_meant = |one: &&Expression| is_covered || kept.iter().any(|kept| names(one, kept));
    let meant = Vec::from_iter(scope.topics.iter().filter(is_meant).map(ToString::to_string));
    for text in selected.unmatched.iter().filter(|_| is_covered) {
        requester.report(format!("note: no topic matches `{text}` yet"));
    }
    selected.unmatched.retain(|text| !meant.contains(text) && !meant.contains(&format!("^(?:{text})$")));
    // Without topics, a removal would concern the module itself.
    if selected.unmatched.is_empty() && !(selected.topics.is_empty() && meant.is_empty()) {
        return Ok((Vec::from_iter(selected.topics), scope));
    }
    Err(match selected.unmatched.is_empty() {
        true => unmatched(" without being left out", &texts.join(","), site),
        false => unmatched("", &selected.unmatched.join(","), site),
    })
}

fn parse(field: &str, texts: &[String]) -> Result<Vec<Regex>, DeployError> {
    values::patterns("module", field, texts).map_err(|error| DeployError::Invalid(error.0))
}

fn expressions(patterns: &[Regex]) -> Result<Vec<Expression>, DeployError> {
    patterns.iter().map(|pattern| pattern.to_string().try_into().map_err(DeployError::Invalid)).collect()
}

/// Returns true if a removal certainly concerns a kept pattern. Otherwise it must match a topic, so that a typing error is noticed.
fn names(removed: &Expression, kept: &Pattern) -> bool {
    removed.contains(&kept.topics) || kept.topics.contains(removed)
}

/// Leaves out a topic that the kept pattern would not cover either.
fn is_reached(topic: &str, scope: &Scope, requester: &dyn Requester) -> bool {
    let is_reached = scope.topics.iter().any(|one| reaches(one, topic));
    if !is_reached {
        requester.report(format!(
            "note: {topic} is left out: with --future-topics, only its exact name selects it"
        ));
    }
    is_reached
}

fn unmatched(left_out: &str, texts: &str, site: &dyn Site) -> DeployError {
    let kind = match (site.forwards(), site.is_in_cluster()) {
        (true, _) => "; a gateway knows the topics that the user of its --command-config may describe",
        (false, true) => "; in a cluster, modules judge only copies",
        (false, false) => "",
    };
    DeployError::Invalid(format!("no topic matches the regular expression{left_out}{kind}, topics=`{texts}`"))
}
