//! The clusters that commands connect to, wait for and compare.

use std::process::Command;

use anyhow::ensure;
use verbatim_tests::host::{Home, free_address};
use verbatim_tests::run::run;
use verbatim_tests::{programs, skipped};

use super::spawn;
use crate::inputs::Desk;
use crate::inventory::check;

/// Uses two hosts, of which one has the default address. `$0` is the program.
const TWO_DEFAULTS: &str = r#"
serve() {
    "$0" serve --data "$1" --listen "127.0.0.1:$1" &
    until "$0" topic create kept --bootstrap-server "127.0.0.1:$1"; do sleep 0.1; done
}
echo bootstrap.servers=127.0.0.1:9093 > client
serve 9093
"$0" topic delete kept --command-config client; echo "alone: $?"
serve 9092
"$0" topic create kept --command-config client; echo "created: $?"
"$0" topic delete kept --command-config client; echo "ambiguous: $?"
"$0" topic delete kept --command-config client --bootstrap-server 127.0.0.1:9093; echo "chosen: $?"
"$0" promote kept --command-config client
echo bootstrap.servers=localhost > client
"$0" topic delete kept --command-config client; echo "same: $?"
"#;

#[test]
fn no_topic_is_deleted_while_both_default_addresses_have_a_server() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    // The script has a network of its own, and its hosts end with it.
    let isolated = |script: &str| {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child", "sh", "-c"]);
        command.arg(format!("PATH=$PATH:/usr/sbin ip link set lo up || exit\n{script}"));
        run(command.arg(programs::verbatim()?).current_dir(&folder), b"")
    };
    if !isolated("").is_ok_and(|output| output.status.success()) {
        skipped("this user cannot create networks");
        return Ok(());
    }
    let output = check(
        isolated(TWO_DEFAULTS)?,
        0,
        &["alone: 0", "created: 0", "ambiguous: 2", "chosen: 0", "same: 0"],
    )?;
    ensure!(output.stderr.matches("--bootstrap-server must choose between").count() == 3, "{output}");
    Ok(())
}

#[test]
fn a_host_that_waits_for_its_cluster_names_the_command_that_fails_instead() -> anyhow::Result<()> {
    let (desk, stopped) = (Desk::new()?, free_address()?);
    let data = desk.0.path().join("data");
    let serve = format!("serve --data {} --listen 127.0.0.1:0 --node-id 9 --join {stopped}", data.display());
    desk.expect(&format!("{serve} --dry-run"), 1, &["cannot ask broker"])?;
    spawn(&serve)?.says("`serve --dry-run` fails instead")
}

#[test]
fn a_restored_backup_is_verified_but_a_second_listener_is_not() -> anyhow::Result<()> {
    let (desk, second) = (Desk::new()?, free_address()?);
    let (home, backup) = (Home::new()?.arguments(&["--listen", &format!("SECOND://{second}")]), Home::new()?);
    let host = home.start()?;
    host.create_topic("orders", 1, &[])?;
    super::mirrors::produce(&host, "orders")?;
    host.stop()?;
    run(Command::new("cp").arg("-aT").arg(home.data()).arg(backup.data()), b"")?.success()?;
    let (host, restored) = (home.start()?, backup.start()?);
    let verify = |target| format!("verify --topics orders --source {} --target {target}", host.address());
    desk.expect(&verify(restored.address()), 0, &["1 identical", "seems to be a restored backup"])?;
    desk.expect(&verify(second), 2, &["are the same cluster"])?;
    super::mirrors::produce(&host, "orders")?;
    desk.expect(&verify(restored.address()), 1, &["behind"]).map(drop)
}
