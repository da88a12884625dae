//! Addresses, units, lists and paths in flags and in the configuration file.

use anyhow::ensure;
use verbatim_tests::host::{Home, free_address};

use super::{Desk, utf16};

#[test]
fn commands_accept_the_usual_forms() -> anyhow::Result<()> {
    let desk = Desk::new()?;
    let homes = (Home::new()?, Home::new()?);
    let source = homes.0.start()?;
    let target = homes.1.start()?;
    let old = source.address();
    let new = target.address();
    desk.expect(
        &format!("topic create --topic a --bootstrap-server PLAINTEXT://{old},"),
        0,
        &["created topic a"],
    )?;
    let ignored = ["SASL_SSL:// before an address has no effect"];
    desk.expect(&format!("topic describe --topic a --bootstrap-server SASL_SSL://{old}"), 0, &ignored)?;
    desk.expect("topic list --bootstrap-server 127.0.0.1", 2, &["the port is missing"])?;
    desk.expect(&format!("topic delete a --topic b --bootstrap-server {old}"), 2, &["cannot be used with"])?;
    let file = format!("[mirror]\nsource = ['{old}']\ntarget = '{new},'\ntopics = 'a,'\nrefresh-ms = '1h'\n");
    desk.write("home/file", utf16(&file))?;
    let sizes = "--buffered-bytes-max 1.5GB --bytes-per-second 10Mb";
    desk.expect(&format!("mirror --once --config-file=~/file {sizes}"), 0, &["10000000 bytes, not as bits"])?;
    desk.expect("mirror --dry-run --config-file=~/file --exclude a", 1, &["without matching --exclude a"])?;
    desk.write("old", format!("bootstrap.servers=PLAINTEXT://{old}"))?;
    desk.write("new", format!("bootstrap.servers={new}"))?;
    let files = "--source-command-config old --command-config new";
    desk.expect(&format!("verify {files} --topic a --sample 100% --fetch-bytes-max 1MB"), 0, &[])?;
    desk.expect(&format!("verify {files} --topic a --digest-only"), 0, &[])?;
    desk.expect(
        &format!("promote {files} --bootstrap-server {new} --topic a --quiet-ms 0.1s --dry-run"),
        0,
        &["using bootstrap.servers"],
    )?;
    let replaced = ["bootstrap.servers has no effect, because --bootstrap-server replaces it"];
    desk.expect(&format!("topic list --command-config old --bootstrap-server {new}"), 0, &replaced)?;
    Ok(())
}

#[test]
fn errors_of_connections_name_the_side_and_its_options() -> anyhow::Result<()> {
    let desk = Desk::new()?;
    let home = Home::new()?;
    let host = home.start()?;
    host.create_topic("a", 1, &[])?;
    let up = host.address();
    let down = free_address()?;
    let source = ["the source uses --source and --source-command-config"];
    let target = ["the target uses --target and --command-config"];
    for (command, code) in [("mirror --dry-run", 1), ("verify", 2)] {
        desk.expect(&format!("{command} --topics a --source {down} --target {up}"), code, &source)?;
        desk.expect(&format!("{command} --topics a --source {up} --target {down}"), code, &target)?;
    }
    desk.expect(&format!("verify --digest-only --topics a --target {down}"), 2, &target)?;
    desk.expect(&format!("promote a --source {down} --bootstrap-server {up}"), 1, &source)?;
    desk.expect(
        &format!("topic list --bootstrap-server {down}"),
        1,
        &["uses --bootstrap-server and --command-config"],
    )?;
    // A refusal ends a mirror at once.
    desk.write(
        "login",
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=b",
    )?;
    let other = Home::new()?;
    let other = other.start()?;
    let mirror = format!("mirror --once --topics a --source {up} --target {}", other.address());
    desk.expect(&format!("{mirror} --source-command-config login"), 1, &source)?;
    desk.expect(&format!("{mirror} --command-config login"), 1, &target)?;
    let join =
        format!("serve --dry-run --data data --listen localhost:0 --node-id 9 --join PLAINTEXT://{down},");
    desk.expect(&join, 1, &[&format!("broker {down} "), "--join and --join-config"])?;
    Ok(())
}

#[test]
fn two_names_of_one_option_must_agree_and_errors_use_the_given_one() -> anyhow::Result<()> {
    let desk = Desk::new()?;
    let old = free_address()?;
    let new = free_address()?;
    let gateway = format!("gateway --dry-run --source {old}");
    let migrate = format!("migrate --dry-run --topics a --source {old} --target {new}");
    let different = ["--source and --bootstrap-server", "remove one"];
    desk.expect(&format!("{gateway} --bootstrap-server {new}"), 2, &different)?;
    desk.expect(&format!("--bootstrap-server {new} {gateway}"), 2, &different)?;
    for (command, option) in [(gateway, "source-command-config"), (migrate, "target-command-config")] {
        let line = format!("{command} --{option} missing");
        let different = format!("--{option} and --command-config");
        desk.expect(&format!("{line} --command-config other"), 2, &[&different])?;
        let unreadable = format!("error: {option}: ");
        desk.expect(&line, 2, &[&unreadable])?;
        desk.expect(&format!("{line} --command-config missing --bootstrap-server {old}"), 2, &[&unreadable])?;
    }
    Ok(())
}

#[test]
fn a_tilde_is_the_home_folder_unless_the_data_is_in_a_folder_of_this_name() -> anyhow::Result<()> {
    let desk = Desk::new()?;
    desk.write("file", "[serve]\ndata = '~/data'\nmetrics-listen = 'localhost:0'")?;
    let serve = "serve --dry-run --listen localhost:0,";
    desk.expect(&format!("{serve} --config-file file"), 0, &["home/data (new)"])?;
    desk.expect(&format!("{serve} --data=~/other"), 0, &["home/other (new)"])?;
    desk.expect(&format!("{serve} --data=~someone/data"), 2, &["write the whole path"])?;
    desk.expect("man ~/man", 0, &[])?;
    ensure!(desk.0.path().join("home/man").is_dir() && !desk.0.path().join("~").exists());
    std::fs::create_dir_all(desk.0.path().join("~/data"))?;
    desk.expect(&format!("{serve} --config-file file"), 0, &["/~/data (", "a folder named ~"])?;
    Ok(())
}

#[test]
fn tokens_and_scenarios_can_have_any_usual_encoding() -> anyhow::Result<()> {
    let desk = Desk::new()?;
    let control = free_address()?.port();
    let token = desk.write("token", "\u{feff}sixteen characters\r\n")?;
    let listen = format!("localhost:{control}");
    let home = Home::new()?.arguments(&["--control-listen", &listen, "--control-token-file", &token]);
    let host = home.start()?;
    verbatim_tests::wait_for("start", std::time::Duration::from_secs(60), || {
        Ok(host.log().find("serves on"))
    })?;
    for content in [b"sixteen characters".to_vec(), utf16("sixteen characters\n")] {
        desk.write("own", content)?;
        desk.expect(
            &format!("module status --control {listen} --control-token-file own"),
            0,
            &["exact-mirroring"],
        )?;
    }
    desk.write("scenarios.toml", utf16("# A comment\n[[scenario]]\nnane = 'a'\n"))?;
    desk.expect("module test bundled:redact scenarios.toml", 2, &["unknown field `nane`"])?;
    Ok(())
}

#[test]
fn rules_with_the_marks_of_a_file_are_refused() -> anyhow::Result<()> {
    let home = Home::new()?.arguments(&["--module", "redact=bundled:redact,"]);
    let host = home.start()?;
    let create = |rule| {
        host.create_topic("a", 1, &["produce.module = redact", "produce.at.offset.rewrite=allow", rule])
    };
    for rule in ["redact.drop.headers=\u{feff}a", "redact.mask.keys=a\r\nb"] {
        let error = create(rule).err().map(|error| error.to_string()).unwrap_or_default();
        ensure!(error.contains("without line breaks or byte order marks"), "{rule}: {error}");
    }
    create("\u{feff}redact.drop.headers=a,\r\nb\r")
}
