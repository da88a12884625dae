//! Swaps that are abandoned because their client disconnected or because of a rollback.

use super::*;
use std::process::{Child, Command, Stdio};
use verbatim_tests::programs;
use verbatim_tests::run::wait;

/// Starts `verbatim module swap` with a shadow period that exceeds the duration of the test, and without live
/// requests.
fn trying(home: &Home, host: &Host, file: &std::path::Path, shadow: &str) -> anyhow::Result<Child> {
    let mut command = Command::new(programs::verbatim()?);
    command.args(["module", "swap", "exact-mirroring"]).arg(file).args(["--shadow", shadow, "--data"]);
    let child = command.arg(home.data()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    verbatim_tests::watch_for("candidate in the status", PATIENCE, || {
        Ok((only(home, host)?["candidate"]["judged"] == 0).then_some(()))
    })?;
    Ok(child)
}

#[test]
fn a_swap_is_abandoned_when_its_command_ends() -> anyhow::Result<()> {
    let files = Files::new()?;
    let home = Home::new()?;
    let host = serving(&home)?;
    for (number, shadow) in ["60m", "5"].into_iter().enumerate() {
        let mut child = trying(&home, &host, &files.variant(1)?, shadow)?;
        let text = ask(&home, &host, &["status"])?.success()?;
        ensure!(text.contains("\n  candidate exact-mirroring "), "{text}");
        child.kill()?;
        child.wait()?;
        let history = wait_for("end of the swap", PATIENCE, || {
            let history = json(&home, &host, &["history", "exact-mirroring"])?;
            Ok((history[number] != Value::Null).then_some(history))
        })?;
        ensure!(history[number]["outcome"] == "abandoned", "{history}");
        let status = only(&home, &host)?;
        ensure!(status["generation"] == 1 && status["candidate"] == Value::Null, "{status}");
    }
    swap(&home, &host, "exact-mirroring", &files.variant(1)?, &["--shadow", "10ms"])?.success()?;
    host.stop()
}

#[test]
#[ignore = "long: a rollback and a shutdown during a swap by the command"]
fn a_rollback_and_a_shutdown_abandon_a_swap() -> anyhow::Result<()> {
    let files = Files::new()?;
    let home = Home::new()?;
    let host = serving(&home)?;
    let own = only(&home, &host)?["sha256"].clone();
    swap(&home, &host, "exact-mirroring", &files.variant(1)?, &[])?.success()?;
    let child = trying(&home, &host, &files.variant(2)?, "60m")?;
    let busy = swap(&home, &host, "exact-mirroring", &files.variant(3)?, &[])?;
    ensure!(refused(&busy, "in progress"), "{busy}");
    ask(&home, &host, &["rollback", "exact-mirroring"])?.success()?;
    let output = child.wait_with_output()?;
    let text = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(1) && text.contains("abandoned because of a rollback"), "{text}");
    ensure!(only(&home, &host)?["sha256"] == own, "back");

    let mut child = trying(&home, &host, &files.variant(2)?, "60m")?;
    host.stop()?;
    ensure!(!wait(&mut child, PATIENCE)?.success(), "the host is gone");
    let host = serving(&home)?;
    ensure!(only(&home, &host)?["sha256"] == own, "nothing changed");
    host.stop()
}
