//! A rule that fails on one record neither blocks a producer nor passes a shadow run.

use super::{FOREVER, Folder, INVALID_RECORD, REWRITE, fails, values, write};
use anyhow::{Context, ensure};
use std::thread;
use std::time::Duration;
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::run::Output;
use verbatim_tests::tools::{self, Tool};

const FAILING: &str = r#"if (bytes_equal(record.value, "trap")) panic("cannot parse");
    static int worn;
    if (bytes_equal(record.value, "wear") && ++worn == 3) panic("worn out");
    for (volatile int spins = bytes_equal(record.value, "spin"); spins;) {}"#;

#[test]
fn an_idempotent_producer_gets_a_final_error_and_continues() -> anyhow::Result<()> {
    if tools::find("clang-22")?.is_none() {
        return Ok(());
    }
    let families = tools::families(&["librdkafka", "Java", "franz-go"], |family| match family {
        "Java" => tools::find("java-paced"),
        "franz-go" => tools::find("go-paced"),
        _ => tools::python("paced.py"),
    })?;
    let folder = Folder::new()?;
    let home = Home::new()?;
    let host = home.start()?;
    folder.build_in_c("failing.wasm", FAILING, &[])?;
    folder.at(&host, &["deploy", "failing.wasm"])?.success()?;
    for (family, program) in families {
        // A missed deadline may be the fault of the machine, and is retried.
        for (value, expected) in [("trap", 1), ("spin", 3)] {
            let topic = format!("{family}-{value}");
            host.create_topic(&topic, 1, &[FOREVER, "produce.rules=check"])?;
            continues(&host, &program, &topic, value).context(topic.clone())?;
            let is_failure = |line: &&str| line.contains("nothing was written") && line.contains(&topic);
            assert_eq!(host.log().lines().filter(is_failure).count(), expected, "{topic}");
        }
    }
    host.create_topic("orders", 1, &[FOREVER, "produce.rules=check"])?;
    let client = Client::connect(host.address())?;
    for _ in 0..6 {
        assert_eq!(write(&client, "orders", &["wear"])?.error_code, 0, "a new instance accepts it");
    }
    folder.build_in_c("next.wasm", &format!("\n{FAILING}"), &[])?;
    folder.at(&host, &["swap", "check", "next.wasm"])?.success()?;
    assert_eq!(write(&client, "orders", &["trap"])?.error_code, INVALID_RECORD, "no rollback would help");
    host.stop()
}

/// Sends a value on which the rule fails, with others on their way at the same time and afterwards.
fn continues(host: &Host, program: &Tool, topic: &str, bad: &str) -> anyhow::Result<()> {
    let line =
        format!("{} {topic} first wait {bad} a b c d e f g h i j wait later last wait", host.bootstrap());
    let printed = program.succeed(&line.split(' ').collect::<Vec<_>>())?;
    ensure!(printed.contains(&format!("{bad} INVALID_RECORD")) && printed.lines().count() == 14, "{printed}");
    let results = printed.lines().filter_map(|line| line.split_once(' '));
    let acknowledged: Vec<(i64, String)> =
        results.filter_map(|(value, offset)| Some((offset.parse().ok()?, value.to_owned()))).collect();
    ensure!(
        matches!(&acknowledged[..], [.., (_, later), (_, last)] if later == "later" && last == "last"),
        "{printed}"
    );
    assert_eq!(values(&Client::connect(host.address())?, topic)?, acknowledged);
    Ok(())
}

#[test]
fn a_shadow_run_with_failures_deploys_nothing_unless_it_is_forced() -> anyhow::Result<()> {
    if tools::find("clang-22")?.is_none() {
        return Ok(());
    }
    let folder = Folder::new()?;
    let home = Home::new()?;
    let host = home.start()?;
    host.create_topic("orders", 1, &[FOREVER])?;
    host.create_topic("traps", 1, &[FOREVER, REWRITE])?;
    folder.build_in_c("good.wasm", "", &[])?;
    folder.build_in_c("failing.wasm", FAILING, &[])?;
    let client = Client::connect(host.address())?;
    write(&client, "traps", &["trap"])?;
    fails(
        folder.at(&host, &["deploy", "failing.wasm", "--topics", "traps"]),
        "fails on 1 of 1 recent records of traps",
    )?;
    folder.at(&host, &["deploy", "good.wasm", "--topics", "orders,traps"])?.success()?;
    fails(folder.at(&host, &["deploy", "failing.wasm"]), "recent records of traps")?;
    folder.at(&host, &["remove", "check", "--topics", "traps"])?.success()?;
    let planned = folder.at(&host, &["deploy", "failing.wasm", "--dry-run"])?.success()?;
    ensure!(planned.contains("would judge 1 topic (orders)"), "{planned}");
    for command in [&["deploy", "--dry-run"][..], &["deploy"], &["swap", "check"]] {
        let output = in_shadow(&folder, &host, command)?;
        for part in ["failed on 2 of 2 live requests", "cannot parse", "topic=`orders`"] {
            ensure!(
                output.status.code() == Some(1) && output.stderr.contains(part),
                "no {part:?} in {output}"
            );
        }
        assert_eq!(write(&client, "orders", &["a", "trap"])?.error_code, 0);
    }
    let forced = in_shadow(&folder, &host, &["deploy", "--force", "--output", "json"])?.success()?;
    assert_eq!(
        serde_json::from_str::<serde_json::Value>(&forced)?.pointer("/shadow/failed"),
        Some(&2.into())
    );
    // The previous version may still return and store a retry, which may have further records.
    for (count, expected) in (1..).zip([56, 56, 56, INVALID_RECORD]) {
        assert_eq!(write(&client, "orders", &vec!["trap"; count])?.error_code, expected);
    }
    host.stop()
}

#[test]
fn failures_on_made_up_records_or_like_the_module_in_service_need_no_force() -> anyhow::Result<()> {
    if tools::find("clang-22")?.is_none() {
        return Ok(());
    }
    let folder = Folder::new()?;
    let home = Home::new()?;
    let host = home.start()?;
    host.create_topic("orders", 1, &[FOREVER])?;
    let on_made_up =
        r#"if (record.header_count == 1 && bytes_equal(record.headers[0].value, "shop")) panic("unknown");"#;
    folder.build_in_c("earlier.wasm", &format!("{on_made_up}\n{FAILING}"), &[])?;
    folder.build_in_c("failing.wasm", FAILING, &[])?;
    let first = folder.at(&host, &["deploy", "earlier.wasm", "--topics", "orders"])?;
    ensure!(first.status.success() && first.to_string().contains("fails on all made-up records"), "{first}");
    let next = in_shadow(&folder, &host, &["deploy"])?;
    ensure!(next.status.success() && next.to_string().contains("the new module failed on 2"), "{next}");
    host.stop()
}

/// Runs a command with a shadow run of the failing rule, while records arrive on which it fails.
fn in_shadow(folder: &Folder, host: &Host, command: &[&str]) -> anyhow::Result<Output> {
    let client = Client::connect(host.address())?;
    thread::scope(|scope| {
        let running =
            scope.spawn(|| folder.at(host, &[command, &["failing.wasm", "--shadow", "2"]].concat()));
        // A host does not judge a request again on which the module in service keeps failing.
        for round in (0_u32..).take_while(|_| !running.is_finished()) {
            write(&client, "orders", &[round.to_string().as_str(), "trap"])?;
            thread::sleep(Duration::from_millis(50));
        }
        running.join().ok().context("the command's thread panicked")?
    })
}
