//! `verbatim gateway --accept-lost-state` and `--fail-over-from`, which let the gateways serve again and exit.

use anyhow::Context as _;
use serde_json::json;
use verbatim_admin::connect::{Side, reach};
use verbatim_gateway::Role;
use verbatim_gateway::{Assurances, Config, FailedOver, Losses, Recovered};
use verbatim_monitor::quoted;
use verbatim_protocol::names::all_of;

use super::super::output::{Output, table};
use super::super::remedies::Invocation;
use super::super::text::counted;
use super::super::values::address::brokers;
use super::super::values::{missing, wrong};
use super::options::{PLACE, target_side};

const OPTION: &str = "fail-over-from";

pub(super) async fn accept_loss(config: &Config, output: Output) -> anyhow::Result<()> {
    reach(&config.cluster.own, Side::CLUSTER).await?;
    let Recovered { cluster, topics } =
        verbatim_gateway::accept_loss(config).await.context("cannot accept the lost state")?;
    let text = format!(
        "gateways may serve {cluster} again, and {}; start one for it that no client can reach, deploy any missing rules, and then start the others",
        rules(&topics)
    );
    output.write("accepted", &json!({ "cluster": cluster, "topics": topics }), || text)
}

/// Gives up a cluster. The array has the arguments with which other commands log in at the first cluster, and at the target.
pub(super) async fn fail_over(
    config: &Config,
    [of_first, of_target]: [Vec<String>; 2],
    (lost, assurances): (&str, Assurances),
    is_dry_run: bool,
    output: Output,
) -> anyhow::Result<()> {
    let target = config
        .target
        .as_ref()
        .ok_or_else(|| missing(PLACE, "target", "a fail-over needs both clusters of the gateways"))?;
    let named = Vec::from_iter(brokers(PLACE, OPTION, lost)?.iter().map(ToString::to_string));
    let (clusters, role, side) = match [&config.cluster, target]
        .map(|one| named.iter().all(|address| one.own.bootstrap.contains(address)))
    {
        [true, _] => ([&config.cluster, target], Role::Target, target_side()),
        [_, true] => ([target, &config.cluster], Role::Bootstrap, Side::CLUSTER),
        _ => return Err(wrong(PLACE, OPTION, lost, "an address in --bootstrap-server or in --target").into()),
    };
    reach(&clusters[1].own, side).await?;
    let mut of_survivor = if role == Role::Target { of_target } else { of_first };
    of_survivor.extend(["--bootstrap-server".to_owned(), clusters[1].own.bootstrap.join(",")]);
    tracing::info!("checking that {lost} is lost, and waiting up to 40 seconds for the gateways' reports");
    let (Recovered { cluster, topics }, result, is_followed) =
        verbatim_gateway::fail_over(clusters, role, assurances, is_dry_run)
            .await
            .context("cannot fail over")
            .map_err(|error| Invocation::own().with_copies_at(of_survivor).fail(error, output))?;
    let mut lines = match &result {
        FailedOver::Resumed => vec![format!("No client has used {lost}, so nothing is lost.")],
        FailedOver::Switched(losses) => describe(losses, &cluster),
    };
    lines.push(match is_dry_run {
        true => format!("Nothing was changed. Without --dry-run, the gateways will serve {cluster}."),
        false if is_followed => format!("The gateways now serve {cluster}, where {}.", rules(&topics)),
        false => format!(
            "No gateway has followed yet: start the gateways, and upgrade any of an earlier release. They will serve {cluster}, where {}.",
            rules(&topics)
        ),
    });
    let topics = (!is_dry_run).then_some(topics);
    let fields = json!({ "cluster": cluster, "dry_run": is_dry_run, "is_followed": is_followed, "topics_with_rules": topics, "result": result });
    output.write("failed-over", &fields, || lines)
}

fn rules(topics: &[String]) -> String {
    match topics.len() {
        0 => "no topic has a rule".to_owned(),
        _ => format!("only these topics have rules: {}", all_of(topics)),
    }
}

fn describe(losses: &Losses, cluster: &str) -> Vec<String> {
    let mut rows = vec![Vec::from(["PARTITION", "LOST OFFSETS", "NEW RECORDS FROM"].map(str::to_owned))];
    rows.extend(losses.offsets.iter().map(|one| {
        let lost =
            if one.to > one.from { format!("{} to {}", one.from, one.to - 1) } else { "unknown".to_owned() };
        vec![format!("{}-{}", one.topic, one.partition), lost, one.next.to_string()]
    }));
    let mut lines = if losses.offsets.is_empty() { Vec::new() } else { table(&rows) };
    let lost = counted(losses.offsets.iter().map(|one| one.to.abs_diff(one.from)).sum(), "offset");
    lines.push(match losses.is_exact {
        true => format!("{cluster} lacks the records of {lost} that clients or the mirror have seen."),
        false => format!("{cluster} lacks the records of at least {lost}. Not all gateways have reported, so more may be lost, also the last change of a rule."),
    });
    let reused = losses.offsets.iter().filter(|one| one.is_reused()).map(|one| one.topic.clone()).collect();
    let lists = [
        (
            &reused,
            "New records of these topics get offsets that lost ones have had; restart their readers, and reset any offsets that they store outside of Kafka",
        ),
        (
            &losses.groups_ahead,
            "These groups have commits beyond the end of a topic, and would skip its new records; stop their members, reset them to the earliest offset of that topic, and start them again",
        ),
        (
            &losses.outdated_groups,
            "These groups continue at the commits that were copied last, and may read records twice",
        ),
        (
            &losses.empty_topics,
            "These topics have no copy, and lose all their records; their empty placeholders take their place, so check the configs of these",
        ),
        (
            &losses.missing_topics,
            "These topics have no copy, and are lost entirely; Kafka Streams creates its own ones again; create the others before the fail-over, or else restart their applications after you have",
        ),
        (
            &losses.missing_partitions,
            "These partitions have no copy; add them before the fail-over, or else restart their consumers after you have",
        ),
        (
            &losses.groups_without_commits,
            "These groups lack commits there, so their consumers continue at auto.offset.reset in these partitions",
        ),
        (
            &losses.unpromoted,
            "These copies must first be promoted, with `verbatim promote --allow-missing-records`",
        ),
        (
            &losses.unused_copies,
            "No client has used these copies; promote those of the lost cluster before anyone writes to them",
        ),
    ];
    for (names, text) in lists.into_iter().filter(|(names, _)| !names.is_empty()) {
        lines.push(format!("{text}: {}", all_of(names)));
    }
    if !losses.unpromoted.is_empty() {
        let topics = Vec::from_iter(losses.unpromoted.iter().map(|topic| quoted(&topic.replace('.', r"\."))))
            .join(" ");
        lines.push("To promote them, run this with your --command-config for that cluster:".to_owned());
        lines.push(format!(
            "verbatim promote --allow-missing-records --bootstrap-server {} {topics}",
            quoted(cluster)
        ));
    }
    lines
}
