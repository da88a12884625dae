//! The clients, the log and the lease of a gateway do not wait for each other.

use super::scene::{PATIENCE, Scene};
use super::wire::{Wire, codes, greeting, produce};
use anyhow::{Context as _, ensure};
use rustix::fs::{Mode, OFlags};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::io::{Read as _, Write};
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::time::Duration;
use verbatim_protocol::messages::ProduceRequest;
use verbatim_tests::gateway::{Gateway, free_ports};
use verbatim_tests::{programs, run, wait_for};

const BAD_CLIENTS: usize = 8;

pub(super) fn a_stopped_log_collector_stops_no_client(scene: &Scene) -> anyhow::Result<()> {
    scene.create("unlogged", &[1])?;
    let path = scene.folder.0.path().join("log-pipe");
    run::run(Command::new("mkfifo").arg(&path), b"")?.success()?;
    let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mut pipe = &File::from(rustix::fs::open(&path, flags, Mode::empty())?);
    let mut command = Command::new("sh");
    command.args(["-c", r#"exec "$@" 2>"$0""#]).arg(path).arg(programs::verbatim()?);
    command.args(["gateway", "--listen", "127.0.0.1:0", "--bootstrap-server", &scene.kafka.bootstrap()]);
    // Fewer threads than bad clients, on any machine.
    command.env("TOKIO_WORKER_THREADS", "2").env_remove("VERBATIM_LOG");
    let mut gateway = Gateway::start_command(command)?;

    fill(pipe);
    for _ in 0..BAD_CLIENTS {
        let mut wire = Wire::connect(gateway.address())?;
        wire.send_body::<ProduceRequest>(99, b"")?;
        ensure!(wire.ends(), "a bad request has not closed its connection");
    }
    let response = Wire::connect(gateway.broker(1)?)?.call(12, &produce("unlogged", &["a"])?)?;
    ensure!(codes(&response) == [(0, 0)]);
    gateway.signal(Signal::STOP)?;
    std::thread::sleep(Duration::from_millis(3_500));
    gateway.signal(Signal::CONT)?;

    let mut log = Vec::new();
    wait_for("delayed lines", PATIENCE, || {
        // It fails as soon as the pipe is empty.
        _ = pipe.read_to_end(&mut log);
        let count = |text| String::from_utf8_lossy(&log).matches(text).count();
        Ok((count("connection closed") == BAD_CLIENTS && count("has stood still") > 0).then_some(()))
    })?;
    fill(pipe);
    gateway.stop()
}

pub(super) fn servers_start_and_end_with_blocked_output(scene: &Scene) -> anyhow::Result<()> {
    let (mut full, _unread) = UnixStream::pair()?;
    full.set_nonblocking(true)?;
    fill(&mut full);
    full.set_nonblocking(false)?;
    let full = OwnedFd::from(full);
    let data = scene.folder.0.path().join("unlogged-data");
    let cluster = scene.kafka.bootstrap();
    let data = data.to_string_lossy();
    for arguments in [["gateway", "--bootstrap-server", &cluster], ["serve", "--data", &data]] {
        let address = free_ports()?;
        let mut command = Command::new(programs::verbatim()?);
        command.args(arguments).args(["--listen", &address.to_string()]);
        command.stdout(full.try_clone()?).stderr(full.try_clone()?);
        let occupant = TcpListener::bind(address)?;
        let status = run::wait(&mut command.spawn()?, PATIENCE)?;
        ensure!(status.code() == Some(1), "{arguments:?} with a port in use: {status}");
        drop(occupant);
        let mut server = command.spawn()?;
        let greet = || Wire::connect(address)?.call(3, &greeting("test", "1"));
        let served = wait_for("response", PATIENCE, || Ok(greet().ok()));
        kill_process(Pid::from_child(&server), Signal::TERM)?;
        let status = served.and(run::wait(&mut server, PATIENCE))?;
        ensure!(status.success(), "{arguments:?} after SIGTERM: {status}");
    }
    Ok(())
}

fn fill(mut pipe: impl Write) {
    while pipe.write(b"\n").is_ok() {}
}

pub(super) fn the_lease_needs_no_thread_of_the_clients(scene: &Scene) -> anyhow::Result<()> {
    scene.create("apart", &[1])?;
    let mut gateway = Gateway::start(&scene.kafka.bootstrap(), &[])?;
    let idle = wait_for("second in which the clients' threads sleep", PATIENCE, || {
        let before = wakeups(&gateway)?;
        // The gateway renews its lease several times meanwhile.
        std::thread::sleep(Duration::from_secs(1));
        Ok((wakeups(&gateway)? == before).then_some(before))
    })?;
    Wire::connect(gateway.broker(1)?)?.call(12, &produce("apart", &["a"])?)?;
    wait_for("work of these threads", PATIENCE, || Ok((wakeups(&gateway)? > idle).then_some(())))?;
    gateway.stop()
}

/// Counts the times that the clients' threads have gone back to sleep.
fn wakeups(gateway: &Gateway) -> anyhow::Result<u64> {
    let threads = fs::read_dir(format!("/proc/{}/task", gateway.process()))?;
    let all = threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("status")).ok());
    let counts = all.filter(|status| status.starts_with("Name:\tclients\n")).map(|status| {
        let count = status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:\t"));
        Ok(count.context("a thread has no count of switches")?.parse::<u64>()?)
    });
    counts.sum()
}
