//! Restrictions of single services that a plan must name before anything is copied.

use super::scene::{Kind, Scene};
use super::topics;
use anyhow::ensure;
use verbatim_protocol::{ApiKey, ErrorCode};
use verbatim_tests::migration::Migrating;
use verbatim_tests::parts::Part;
use verbatim_tests::service::{Profile, Verdict};

const CUT_OVER: &str = "--yes --quiet-ms 200";

pub(super) fn parts(scene: &Scene) -> Vec<Part<'_>> {
    vec![
        ("protected-schemas", Box::new(|| protected_schemas(scene))),
        ("msk-express", Box::new(|| msk_express(scene))),
        ("aiven", Box::new(|| aiven(scene))),
        ("no-chains", Box::new(|| no_chains(scene))),
        ("new-greeting", Box::new(|| new_greeting(scene))),
    ]
}

/// Checks the topics whose configs nobody may change: gaps are refused, and a log without gaps moves.
fn protected_schemas(scene: &Scene) -> anyhow::Result<()> {
    let topic = "_schemas";
    let relay = scene.relay(Profile::redpanda())?;
    let remedy = "remove it from Redpanda's kafka_nodelete_topics";
    scene.fill(topic, Kind::Compacted)?;
    let refused = scene.migrate(&relay, &format!("--topics {topic} {CUT_OVER}"))?.end(1)?;
    refused.says(&["no cleaner would remove fillers", remedy])?.never_says(&["kafka-acls"])?;
    scene.check_untouched(topic)?;

    let unprotected = scene.relay(Profile { protected: &[], ..Profile::redpanda() })?;
    scene.migrate(&unprotected, &format!("--topics {topic} --dry-run"))?.end(0)?.never_says(&[remedy])?;

    let topic = "_redpanda.audit_log";
    scene.fill(topic, Kind::Plain)?;
    let moved = scene.migrate(&relay, &format!("--topics {topic} --groups {topic} {CUT_OVER}"))?.end(0)?;
    moved.says(&[remedy])?;
    scene.check_same(&[topic])
}

fn msk_express(scene: &Scene) -> anyhow::Result<()> {
    let relay = scene.relay(Profile::msk_express())?;
    let (names, selection) = topics::fill(&scene.old, "msk-express", &[Kind::Compacted])?;
    let planned = scene.migrate(&relay, &format!("{selection} --dry-run"))?.end(0)?;
    planned.says(&["some gaps get transaction markers"])?;
    scene.migrate(&relay, &format!("{selection} {CUT_OVER}"))?.end(0)?;
    scene.check_same(&names)
}

/// Checks that the options which change ACLs are refused before the copy, and that the plan warns of open copies.
fn aiven(scene: &Scene) -> anyhow::Result<()> {
    let relay = scene.relay(Profile::aiven())?;
    let (names, selection) = topics::fill(&scene.old, "aiven", &[Kind::Plain])?;
    let options = format!("{selection} {CUT_OVER}");
    scene.migrate(&relay, &format!("{options} --acls"))?.end(1)?.says(&["on request; omit --acls"])?;
    scene.migrate(&relay, &format!("{options} --strict"))?.end(1)?.says(&["copies are not protected"])?;
    let source = scene.source_relay(Profile::aiven())?;
    let line = format!("migrate --direct {options} --fence");
    let fencing = Migrating::start(scene.command((&source.bootstrap(), scene.new.bootstrap()), &line)?)?;
    fencing.end(1)?.says(&["on request; omit --fence"])?;
    scene.check_untouched("aiven-plain")?;
    scene.migrate(&relay, &options)?.end(0)?.says(&["copies are not protected"])?;
    scene.check_same(&names)
}

/// Checks that the plan and the rehearsal name what prevents chains, and that the transactions move without them.
fn no_chains(scene: &Scene) -> anyhow::Result<()> {
    let (names, selection) = topics::fill(&scene.old, "no-chains", &[Kind::Transactions])?;
    let options = format!("{selection} --replication-factor 2 --target-config min.insync.replicas=2");
    let usual = scene.relay(Profile::default())?;
    scene
        .migrate(&usual, &format!("{options} --dry-run"))?
        .end(0)?
        .says(&["can have min.insync.replicas=1"])?
        .never_says(&["two round trips"])?;
    let rule = |name: &str, value: Option<&str>, _: Option<&str>| match (name, value) {
        ("min.insync.replicas", Some("1")) => Verdict::Refuse(ErrorCode::PolicyViolation.number()),
        _ => Verdict::Accept,
    };
    let strict = scene.relay(Profile { rule, ..Profile::default() })?;
    let planned = scene.migrate(&strict, &format!("{options} --dry-run"))?.end(0)?;
    planned
        .says(&["two round trips, because the target does not let this user lower min.insync.replicas"])?;
    let keeping = scene.relay(Profile { keeps_connections: true, ..Profile::default() })?;
    let moved = scene.migrate(&keeping, &format!("{options} {CUT_OVER}"))?.end(0)?;
    moved
        .says(&["two round trips, because the target goes on", "two round trips each: the target goes on"])?;
    scene.check_same(&names)
}

/// Imitates Azure Event Hubs, which resets a connection that begins with version 4 of ApiVersions.
fn new_greeting(scene: &Scene) -> anyhow::Result<()> {
    let versions = &[(ApiKey::ApiVersions, 3)];
    let relay = scene.relay(Profile { versions, closes_at_new_greeting: true, ..Profile::default() })?;
    let (_, selection) = topics::fill(&scene.old, "new-greeting", &[Kind::Plain])?;
    scene.migrate(&relay, &format!("{selection} --dry-run"))?.end(0)?;
    ensure!(relay.refusals().iter().any(|one| one == "version 4 of API 18"), "the restriction was never met");
    Ok(())
}
