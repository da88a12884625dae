//! The clusters that commands connect to, wait for and compare.

use std::process::Command;

use verbatim_tests::host::{Home, free_address};
use verbatim_tests::run::run;
use verbatim_tests::{programs, skipped};

use super::spawn;
use crate::inputs::Desk;
use crate::inventory::check;

/// The beginning of each script. `$0` is the program. `serve` starts a host with the topic `kept` at a port, with more options.
const PRELUDE: &str = r#"
PATH=$PATH:/usr/sbin
ip link set lo up && ip address add 192.0.2.1/32 dev lo || exit
serve() {
    "$0" serve --data "$1" --listen "127.0.0.1:$1" $2 &
    until "$0" topic create kept --bootstrap-server "127.0.0.1:$1"; do sleep 0.1; done
}
echo bootstrap.servers=127.0.0.1:9093 > client
printf 'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=b\n' | cat client - > login
"#;

/// Uses several hosts, of which one has the default address.
const TWO_DEFAULTS: &str = r#"
serve 9093
"$0" topic delete kept --command-config client; echo "alone: $?"
serve 9092
"$0" topic create kept --command-config client; echo "created: $?"
"$0" topic delete kept --command-config client; echo "ambiguous: $?"
"$0" topic delete kept --command-config client --bootstrap-server 127.0.0.1:9093; echo "chosen: $?"
"$0" topic delete kept --command-config login; echo "with a login: $?"
"$0" promote kept --command-config client; echo "promoted: $?"
serve 9094 "--advertise 192.0.2.1:9092"
echo bootstrap.servers=127.0.0.1:9094 > client
"$0" topic delete kept --command-config client; echo "listed: $?"
echo bootstrap.servers=localhost > client
"$0" topic delete kept --command-config client; echo "same: $?"
"#;

/// Uses a host whose status page has the default address.
const WEB_SERVER: &str = r#"
serve 9093 "--metrics-listen 127.0.0.1:9092"
"$0" topic delete kept --command-config login; echo "failed login: $?"
"$0" topic delete kept --command-config client; echo "deleted: $?"
"#;

/// Runs a script in a network of its own, and checks that it prints these texts. Its hosts end with it.
fn isolated(script: &str, texts: &[&str]) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let run_script = |script: &str| {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child", "sh", "-c"]);
        command.arg(format!("{PRELUDE}{script}"));
        run(command.arg(programs::verbatim()?).current_dir(&folder), b"")
    };
    if !run_script("").is_ok_and(|output| output.status.success()) {
        skipped("this user cannot create networks");
        return Ok(());
    }
    check(run_script(script)?, 0, texts).map(drop)
}

#[test]
fn no_topic_is_deleted_or_promoted_while_both_default_addresses_have_a_cluster() -> anyhow::Result<()> {
    let refused =
        ["ambiguous: 2", "with a login: 2", "promoted: 2", "--bootstrap-server must choose between"];
    let done = ["alone: 0", "created: 0", "chosen: 0", "listed: 0", "same: 0"];
    isolated(TWO_DEFAULTS, &[refused.as_slice(), done.as_slice()].concat())
}

#[test]
fn a_web_server_at_the_default_address_prevents_no_deletion() -> anyhow::Result<()> {
    isolated(WEB_SERVER, &["failed login: 1", "deleted: 0", "the command uses bootstrap.servers"])
}

#[test]
fn a_host_that_waits_for_its_cluster_names_the_command_that_fails_instead() -> anyhow::Result<()> {
    let desk = Desk::new()?;
    let stopped = free_address()?;
    let data = desk.0.path().join("data");
    let serve = format!("serve --data {} --listen 127.0.0.1:0 --node-id 9 --join {stopped}", data.display());
    desk.expect(&format!("{serve} --dry-run"), 1, &["cannot ask broker"])?;
    spawn(&serve)?.says("`serve --dry-run` fails instead")
}

#[test]
fn a_restored_backup_is_verified_but_a_second_listener_is_not() -> anyhow::Result<()> {
    let desk = Desk::new()?;
    let second = free_address()?;
    let home = Home::new()?.arguments(&["--listen", &format!("SECOND://{second}")]);
    let backup = Home::new()?;
    let host = home.start()?;
    host.create_topic("orders", 1, &[])?;
    super::mirrors::produce(&host, "orders")?;
    host.stop()?;
    run(Command::new("cp").arg("-aT").arg(home.data()).arg(backup.data()), b"")?.success()?;
    let host = home.start()?;
    let restored = backup.start()?;
    let verify = |target| format!("verify --topics orders --source {} --target {target}", host.address());
    desk.expect(&verify(restored.address()), 0, &["1 identical", "seems to be a restored backup"])?;
    desk.expect(&verify(second), 2, &["are the same cluster"])?;
    super::mirrors::produce(&host, "orders")?;
    desk.expect(&verify(restored.address()), 1, &["behind"]).map(drop)
}
