//! Only a command that has moved nothing says so. An operator who believed it after `--back` would return a further wave.

use crate::runbooks::page::run_shell;
use anyhow::ensure;
use std::time::Duration;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::Plain;
use verbatim_tests::{tools, wait_for};

/// The fields with which the logs name the wave and its return.
const WAVE: &str = r#"moves=applications {"clerk"}, topics {"notes"}"#;
const RETURN: &str = r#"moves=applications {"clerk"}, all that the switches {1} have moved"#;

#[test]
fn only_a_repeated_wave_says_that_it_had_moved() -> anyhow::Result<()> {
    let (Some(_), Some(site)) = (tools::find("kcat")?, Plain::start(1, [Duration::ZERO; 2])?) else {
        return Ok(());
    };
    let gateway = site.gateway.bootstrap();
    let [old, new] = site.clusters.each_ref().map(|one| one.bootstrap());
    for (writer, topic) in [("shop", "orders"), ("clerk", "notes")] {
        run_shell(&format!("echo record | kcat -P -b {gateway} -X client.id={writer} -t {topic}"))?
            .success()?;
        wait_for("writer", PATIENCE, || {
            Ok(site.gateway.get("/status.json")?.1.contains(topic).then_some(()))
        })?;
    }
    for (option, is_repeated) in [("--wave clerk", false), ("--wave clerk", true), ("--back", false)] {
        let line = format!(
            "verbatim migrate --direct --live --source {old} --target {new} --topics '.*' --yes {option}"
        );
        let ended = run_shell(&line)?;
        let stages = logged_stages(&ended.stderr);
        let is_named = ended.stderr.contains(if option == "--back" { RETURN } else { WAVE });
        ensure!(is_named != is_repeated, "{option}: {}", ended.stderr);
        let printed = ended.success()?;
        let expected = if is_repeated { "" } else { "preparing holding promoting serving" };
        ensure!(stages == expected, "{option}: the command has logged the stages `{stages}`");
        ensure!(printed.contains("An earlier command had moved") == is_repeated, "{option}: {printed}");
    }
    let log = site.gateway.log();
    for moves in [WAVE, RETURN] {
        let is_named = log.lines().any(|line| line.contains("attempt=") && line.contains(moves));
        ensure!(is_named, "the gateway has not logged {moves}: {log}");
    }
    Ok(())
}

/// Returns the stages of the route from which an operator can reconstruct a switch.
fn logged_stages(log: &str) -> String {
    let steps = log.lines().filter(|line| line.contains("the route has taken a step"));
    let stages = steps.filter_map(|line| line.split_once("stage=\"")?.1.split('"').next());
    Vec::from_iter(stages).join(" ")
}
