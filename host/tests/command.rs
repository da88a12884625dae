//! The `verbatim` command as a process: exit codes, output, and clean shutdown by signals.
#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;

use verbatim::batch::{BatchBuilder, HEADER_LEN, NewRecord};
use verbatim::log::folder::DataFolder;
use verbatim::log::{Commit, Config, DiskIo, Log, Placed};

fn verbatim() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verbatim"));
    // Variables set by the caller must not affect the tests.
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("VERBATIM_")) {
        command.env_remove(name);
    }
    command
}

fn run(arguments: &[&str]) -> Output {
    verbatim().args(arguments).stdin(Stdio::null()).output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// A host on a free port, which is killed if a test fails.
struct Host {
    child: Child,
    started: serde_json::Value,
}

impl Host {
    fn start(data: &Path) -> Self {
        Self::start_by(verbatim(), data, Stdio::null())
    }

    fn start_by(mut command: Command, data: &Path, logs: Stdio) -> Self {
        command.args(["serve", "--listen", "127.0.0.1:0", "--output", "json", "--data"]).arg(data);
        let mut child = command.stdout(Stdio::piped()).stderr(logs).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        Self { child, started: serde_json::from_str(&line).unwrap() }
    }

    fn address(&self) -> &str {
        self.started["listen"].as_str().unwrap()
    }

    fn run(&self, arguments: &[&str], input: &[u8]) -> Output {
        let mut command = verbatim();
        command.args(arguments).env("VERBATIM_BOOTSTRAP_SERVER", self.address());
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(input).unwrap();
        child.wait_with_output().unwrap()
    }

    /// Runs a command that must succeed and returns its JSON output.
    fn json(&self, arguments: &[&str], input: &[u8]) -> serde_json::Value {
        let output = self.run(&[arguments, &["--output", "json"]].concat(), input);
        assert!(output.status.success(), "{arguments:?}: {}", text(&output.stderr));
        serde_json::from_slice(&output.stdout).unwrap()
    }

    fn signal(&self, name: &str) {
        let pid = self.child.id().to_string();
        assert!(Command::new("kill").args([name, &pid]).status().unwrap().success());
    }

    fn stop(self) {
        self.stop_by("-TERM");
    }

    fn stop_by(mut self, signal: &str) {
        self.signal(signal);
        assert_eq!(self.child.wait().unwrap().code(), Some(0), "{signal} is a clean end");
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // The host may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn invalid_arguments_have_exit_code_2_and_a_reason() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().to_str().unwrap();
    let file = folder.path().join("wrong.toml");
    std::fs::write(&file, "[serve]\nlisen = \"x\"\n").unwrap();
    let file = file.to_str().unwrap();
    for (arguments, part) in [
        (vec!["serve"], "--data"),
        (vec!["serve", "--data", data, "--listen", "0.0.0.0:0"], "PLAINTEXT://0.0.0.0:0"),
        (vec!["serve", "--data", data, "--listen", "localhost"], "--listen must be HOST:PORT, such as"),
        (vec!["serve", "--data", file], "--data must be a folder, data=`"),
        (vec!["serve", "--data", data, "--advertise", "nowhere"], "HOST:PORT"),
        (
            vec!["produce", "--topic", "t", "--epoch", "1", "--offset", "-5"],
            "--offset must be 0 or more, offset=`-5`",
        ),
        (vec!["serve", "--data", data, "--flush", "sometimes"], "always, interval or never"),
        (vec!["serve", "--data", data, "--module", "name"], "NAME=FILE"),
        (
            vec!["serve", "--data", data, "--in-flight-bytes-max", "1000"],
            "--in-flight-bytes-max must be at least twice in-flight-bytes-per-connection-max, 268435456, \
             in-flight-bytes-max=`1000`",
        ),
        (
            vec!["serve", "--data", data, "--in-flight-requests-per-connection-max", "18446744073709551615"],
            "--in-flight-requests-per-connection-max must be at most 65536",
        ),
        (
            vec!["serve", "--data", data, "--group-session-ms-max", "5000"],
            "--group-session-ms-max must be at least group-session-ms-min, 6000, group-session-ms-max=`5000`",
        ),
        (
            vec!["serve", "--data", data, "--group-offset-metadata-bytes-max", "40000"],
            "--group-offset-metadata-bytes-max must be at most 32767",
        ),
        (vec!["serve", "--config-file", file], "lisen"),
        (vec!["topic", "create", "t", "--config", "novalue"], "KEY=VALUE"),
        (vec!["nothing"], "nothing"),
    ] {
        let output = run(&arguments);
        let printed = text(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}: {printed}");
        assert!(printed.contains(part), "{arguments:?}: {printed}");
    }
}

#[test]
fn a_verifier_is_configured_by_flags_environment_and_file() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("verify.toml");
    std::fs::write(&file, "[verify]\nsource = 's:1'\ntarget = 'file'\ntopics = ['a)(b']\n").unwrap();
    let printed = |environment: &[(&str, &str)], flags: &[&str]| {
        let mut command = verbatim();
        command.args(["verify", "--config-file"]).arg(&file).args(flags);
        let output = command.envs(environment.iter().copied()).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{}", text(&output.stderr));
        text(&output.stderr)
    };
    let target = ("VERBATIM_VERIFY_TARGET", "environment");
    assert!(printed(&[], &[]).contains("verify: target must be HOST:PORT"), "the file's");
    assert!(printed(&[target], &[]).contains("target=`environment`"), "the environment's");
    assert!(printed(&[target], &["--target", "flag"]).contains("target=`flag`"), "the flag's");
    let topics = printed(&[], &["--target", "t:1"]);
    assert!(topics.contains(
        "verify: topics must be a regular expression such as `orders.*` (unopened group), topics=`a)(b`"
    ));
}

#[test]
fn a_mirror_reports_an_unreachable_broker_before_it_gives_up() {
    let nowhere = "127.0.0.1:1";
    let target = "127.0.0.1:2";
    let mut mirror = verbatim();
    mirror.args(["mirror", "--source", nowhere, "--target", target, "--topics", "a"]);
    let mut child = mirror.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(child.stderr.take().unwrap()).lines();
    let output = lines.map(Result::unwrap).find(|line| line.contains(nowhere));
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(output.as_ref().is_some_and(|line| !line.starts_with("error:")), "{output:?}");
}

#[test]
fn a_setting_of_0_is_refused_with_exit_code_2_and_the_flag() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    for flag in [
        "flush-interval-ms",
        "retention-check-interval-ms",
        "append-threads",
        "connections-max",
        "connections-per-ip-max",
        "request-bytes-max",
        "in-flight-requests-per-connection-max",
        "handshake-ms-max",
        "idle-ms-max",
        "stall-ms-max",
        "group-offsets-retention-ms",
        "groups-max",
        "group-members-max",
        "group-session-ms-min",
        "group-members-bytes-max",
        "group-offsets-bytes-max",
    ] {
        let output = run(&["serve", "--data", data.to_str().unwrap(), &format!("--{flag}"), "0"]);
        let printed = text(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{flag}: {printed}");
        assert!(printed.contains(&format!("--{flag} must be 1 or more, {flag}=`0`")), "{flag}: {printed}");
        assert!(!data.exists(), "{flag}");
    }
}

#[test]
fn a_failure_has_exit_code_1_and_a_reason() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("text.wasm");
    std::fs::write(&file, "no module").unwrap();
    let file = file.to_str().unwrap();
    let nowhere = folder.path().join("nowhere");
    let nowhere = nowhere.to_str().unwrap();
    for (arguments, part) in [
        (vec!["module", "inspect", file], "text.wasm"),
        (vec!["log", "dump", nowhere], "nowhere"),
        (vec!["topic", "list", "--bootstrap-server", "127.0.0.1:1"], "127.0.0.1:1"),
        (vec!["serve", "--data", nowhere, "--module", &format!("bad={file}")], "bad"),
    ] {
        let output = run(&arguments);
        let printed = text(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{arguments:?}: {printed}");
        assert!(printed.contains(part), "{arguments:?}: {printed}");
    }
}

#[test]
fn a_bundled_module_is_written_to_a_file() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("redact.wasm");
    let file = file.to_str().unwrap();
    let written = run(&["module", "export", "redact", "-o", file]);
    assert!(written.status.success(), "{}", text(&written.stderr));
    let [ours, theirs] = [file, "bundled:redact"].map(|file| run(&["module", "inspect", file]).stdout);
    assert!(!ours.is_empty() && ours == theirs, "{}", text(&ours));
    let unknown = run(&["module", "export", "unknown", "-o", file]);
    assert_eq!(unknown.status.code(), Some(2));
    assert!(text(&unknown.stderr).contains("no bundled module `unknown`"), "{}", text(&unknown.stderr));
}

#[test]
fn a_topic_is_created_written_described_dumped_and_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let host = Host::start(&data);
    assert_eq!(host.started["data"], data.to_str().unwrap());
    assert_eq!(host.started["modules"][0]["name"], "exact-mirroring");
    let exact = ["--config", "produce.at.offset=true"];
    let made = host.json(&[&["topic", "create", "copy", "--partitions", "2"][..], &exact].concat(), b"");
    assert_eq!((made["partitions"].as_i64(), made["created"].as_bool()), (Some(2), Some(true)));
    let dry = host.json(&["topic", "create", "dry", "--dry-run"], b"");
    assert_eq!(dry["created"], false);
    assert_eq!(host.json(&["topic", "list"], b""), serde_json::json!(["copy"]));

    let produce = ["produce", "--topic", "copy", "--partition", "1", "--epoch", "5", "--offset"];
    for (offset, lines, end) in
        [("100", "a\nb\n", 102), ("102", "c\n", 103), ("5000000000", "d\n", 5_000_000_001_i64)]
    {
        let written = host.json(&[&produce[..], &[offset]].concat(), lines.as_bytes());
        assert_eq!(written["end"], end, "{written}");
    }
    let behind = host.run(&[&produce[..], &["90"]].concat(), b"x\n");
    assert_eq!(behind.status.code(), Some(1));
    assert!(text(&behind.stderr).contains("offset 90 has no record"), "{}", text(&behind.stderr));

    let described = host.json(&["topic", "describe", "copy"], b"");
    assert_eq!(described["properties"], serde_json::json!({ "produce.at.offset": "true" }));
    assert_eq!(described["partitions"][1]["leader_epoch"], 5);
    let dump = data.join("copy-1");
    let dumped = run(&["log", "dump", dump.to_str().unwrap(), "--output", "json"]);
    let lines: Vec<serde_json::Value> =
        text(&dumped.stdout).lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let bases: Vec<_> =
        lines.iter().map(|line| (line["base_offset"].as_i64(), line["crc_ok"].as_bool())).collect();
    assert_eq!(bases, [(Some(100), Some(true)), (Some(102), Some(true)), (Some(5_000_000_000), Some(true))]);
    assert_eq!(host.json(&["topic", "delete", "copy"], b"")["deleted"], true);
    assert!(!dump.exists());
    host.stop();
}

#[test]
fn a_host_ends_cleanly_with_its_terminal_unless_started_by_nohup() {
    let folder = tempfile::tempdir().unwrap();
    // The tests themselves may have been started by `nohup`.
    let mut ended = Command::new("env");
    ended.args(["--default-signal=HUP", env!("CARGO_BIN_EXE_verbatim")]);
    let mut host = Host::start_by(ended, &folder.path().join("one"), Stdio::piped());
    // Its logs can no longer be written, which must not cause a failure.
    drop(host.child.stderr.take());
    host.json(&["topic", "create", "t"], b"");
    host.stop_by("-HUP");

    let mut ignoring = Command::new("sh");
    ignoring.args(["-c", "trap '' HUP; exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_verbatim")]);
    let host = Host::start_by(ignoring, &folder.path().join("two"), Stdio::null());
    host.signal("-HUP");
    host.json(&["topic", "create", "t"], b"");
    host.stop();
}

#[test]
fn options_come_from_the_flag_then_the_environment_then_the_file() {
    let folder = tempfile::tempdir().unwrap();
    let host = Host::start(&folder.path().join("data"));
    let file = folder.path().join("client.toml");
    std::fs::write(&file, format!("output = \"json\"\nbootstrap-server = \"{}\"\n", host.address())).unwrap();
    let list = || {
        let mut command = verbatim();
        command.args(["topic", "list", "--config-file"]).arg(&file);
        command
    };
    assert_eq!(text(&list().output().unwrap().stdout), "[]\n", "the file's");
    let environment = list().env("VERBATIM_OUTPUT", "text").output().unwrap();
    assert_eq!(text(&environment.stdout), "", "the environment's");
    let flag = list().env("VERBATIM_OUTPUT", "text").args(["--output", "json"]).output().unwrap();
    assert_eq!(text(&flag.stdout), "[]\n", "the flag's");
    host.stop();
}

/// After a flipped bit in an offset, the dump shows the damage, and a repair first shows its plan, then applies it on
/// request. Both the plan and the repair require that no host uses the data.
#[test]
fn a_damaged_partition_is_dumped_and_repaired() {
    let data = tempfile::tempdir().unwrap();
    let folder = data.path().join("orders-0");
    let batch = |base| {
        let record = NewRecord::new(0, 1_000).value(b"value");
        BatchBuilder::new(base).leader_epoch(0).record(record).build().unwrap()
    };
    let held = DataFolder::open(data.path(), Arc::new(DiskIo)).unwrap();
    let mut log = Log::create(&folder, Config::default(), Arc::new(DiskIo)).unwrap();
    for base in 0..9 {
        let batch = batch(base);
        let (head, payload) = batch.split_at(HEADER_LEN);
        let placed = [Placed { head, payload, received: None }];
        log.apply(&Commit { batches: &placed, ..Commit::default() }).unwrap();
        log.flush().unwrap();
    }
    drop(log);
    let file = folder.join("00000000000000000000.log");
    let whole = std::fs::read(&file).unwrap();
    let mut damaged = whole.clone();
    damaged[3 * batch(0).len() + 5] ^= 1;
    std::fs::write(&file, &damaged).unwrap();

    let on_folder = |command: &str, more: &[&str]| {
        let output = run(&[&["log", command, folder.to_str().unwrap()], more].concat());
        (output.status.code(), text(&output.stdout), text(&output.stderr))
    };
    let (code, listed, _) = on_folder("dump", &[]);
    assert_eq!((code, listed.matches("OUT OF ORDER").count()), (Some(1), 1), "{listed}");
    let (code, _, printed) = on_folder("repair", &["--apply"]);
    assert!(code == Some(1) && printed.contains("data folder is in use by process"), "{printed}");
    drop(held);
    let (code, shown, printed) = on_folder("repair", &[]);
    assert!(code == Some(1) && printed.contains("--apply"), "{printed}");
    assert!(shown.contains("baseOffset 65539 becomes 3"), "{shown}");
    assert_eq!(on_folder("repair", &["--dry-run"]).1, shown);
    assert_eq!(on_folder("repair", &["--dry-run", "--apply"]).0, Some(2));
    assert_eq!(std::fs::read(&file).unwrap(), damaged, "nothing is changed");
    let (code, shown, printed) = on_folder("repair", &["--apply"]);
    assert_eq!(code, Some(0), "{shown}{printed}");
    assert_eq!(std::fs::read(&file).unwrap(), whole);
    assert_eq!((on_folder("dump", &[]).0, on_folder("repair", &[]).0), (Some(0), Some(0)));
}
