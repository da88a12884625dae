//! A job that runs so rarely that no gateway has seen its group must find its commits, although its application has moved.

use crate::runbooks::page::run_shell;
use anyhow::ensure;
use std::time::Duration;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::Plain;
use verbatim_tests::{tools, wait_for};

#[test]
fn an_unseen_group_of_a_moved_application_keeps_its_commits() -> anyhow::Result<()> {
    let Some(_) = tools::find("kcat")? else { return Ok(()) };
    let Some(site) = Plain::start(1, [Duration::ZERO; 2])? else { return Ok(()) };
    let gateway = site.gateway.bootstrap();
    let old = site.active().bootstrap();
    for (writer, topic) in [("shop", "orders"), ("clerk", "notes")] {
        run_shell(&format!("seq 3 | kcat -P -b {gateway} -X client.id={writer} -t {topic}"))?.success()?;
        wait_for("writer", PATIENCE, || {
            Ok(site.gateway.get("/status.json")?.1.contains(topic).then_some(()))
        })?;
    }
    site.move_wave("--wave clerk")?;
    let job = "-X client.id=clerk -X auto.offset.reset=earliest -c 1 -q -G monthly orders";
    let earlier = run_shell(&format!("kcat -b {old} {job}"))?.success()?;
    let later = run_shell(&format!("kcat -b {gateway} {job}"))?.success()?;
    ensure!([earlier.trim(), later.trim()] == ["1", "2"], "the job has read {earlier} and then {later}");
    Ok(())
}
