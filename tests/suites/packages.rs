//! Every package is built from the `verbatim` command under test, installed, and used. The Debian package and the
//! container image are used in file systems that only the test sees, which requires root.

#![expect(clippy::indexing_slicing, reason = "indexing a missing JSON field returns null")]

use anyhow::{Context, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;
use tempfile::TempDir;
use verbatim_tests::gateway::free_ports;
use verbatim_tests::host::{Home, free_address};
use verbatim_tests::{programs, run, skipped, tools, wait_for, workspace};

/// The last line of the demo begins with this text if it succeeded.
const DEMONSTRATED: &str = "\ndone in ";

#[test]
fn the_archive_contains_the_program_with_its_documentation() -> anyhow::Result<()> {
    let Some(package) = Package::build("binary")? else { return Ok(()) };
    package.shell(
        "sha256sum --check --quiet SHA256SUMS && tar -xf verbatim-*.tar.gz && mv verbatim-*-linux unpacked",
    )?;
    let printed = package.shell("unpacked/verbatim demo")?;
    ensure!(printed.contains(DEMONSTRATED), "{printed}");
    for (file, part) in [
        ("completions/verbatim.bash", "--open-transactions"),
        ("completions/_verbatim", "--open-transactions"),
        ("completions/verbatim.fish", "open-transactions"),
        ("man/verbatim.1", "verbatim\\-mirror(1)"),
        ("man/verbatim-module-swap.1", ".SH OPTIONS"),
        ("LICENSE", "Apache License"),
        ("THIRD-PARTY-LICENSES", "tokio"),
    ] {
        let text = fs::read_to_string(package.folder.path().join("unpacked").join(file)).context(file)?;
        ensure!(text.contains(part), "{file} does not contain {part:?}");
    }
    // An interactive bash would list this word.
    let completed = package.shell(
        "bash -c 'source unpacked/completions/verbatim.bash; COMP_WORDS=(verbatim mirr) COMP_CWORD=1; \
         _verbatim verbatim mirr verbatim; echo $COMPREPLY'",
    )?;
    ensure!(completed == "mirror\n", "{completed}");
    Ok(())
}

#[test]
#[ignore = "long: the wheel"]
fn pip_installs_the_wheel() -> anyhow::Result<()> {
    if !tools::fetched("python/bin/pip")? {
        return Ok(());
    }
    let Some(package) = Package::build("wheel")? else { return Ok(()) };
    // A new environment with its own pip takes longer than everything else.
    let pip = format!("{}/target/tools/python/bin/pip --python venv/bin/python", workspace().display());
    package.shell(&format!(
        "python3 -m venv --without-pip venv && {pip} install --quiet --no-index verbatim_kafka-*.whl"
    ))?;
    let printed = package.shell(&format!("venv/bin/verbatim demo && {pip} show --files verbatim-kafka"))?;
    ensure!(printed.contains(DEMONSTRATED) && printed.contains("Name: verbatim-kafka"), "{printed}");
    package.shell(&format!("{pip} uninstall --quiet --yes verbatim-kafka && ! test -e venv/bin/verbatim"))?;
    Ok(())
}

#[test]
#[ignore = "long: the Debian package"]
fn dpkg_installs_and_removes_the_debian_package() -> anyhow::Result<()> {
    if tools::find("dpkg-deb")?.is_none() || !has_namespaces()? {
        return Ok(());
    }
    let Some(package) = Package::build("deb")? else { return Ok(()) };
    let script = workspace().join("tests/suites/packages/debian.sh");
    let mut install = isolated("sh");
    install.arg(script).arg(package.folder.path());
    install.args([free_address()?.to_string(), free_address()?.to_string()]);
    install.args([free_ports()?.port().to_string(), free_address()?.to_string()]);
    let printed = run::run(&mut install, b"")?.success()?;
    ensure!(printed.contains(DEMONSTRATED) && printed.contains("\nhealthy: gateway: ok"), "{printed}");
    Ok(())
}

#[test]
#[ignore = "long: the container image"]
fn the_image_runs_as_its_settings_say() -> anyhow::Result<()> {
    if !has_namespaces()? {
        return Ok(());
    }
    let Some(package) = Package::build("image")? else { return Ok(()) };
    let image = Image::unpack(&package)?;
    let printed = run::run(&mut image.command(&["demo"])?, b"")?.success()?;
    ensure!(printed.contains(DEMONSTRATED), "{printed}");

    // The settings also contain the arguments for the entry point and the health check.
    let health = image.setting("/Healthcheck/Test")?;
    let health: Vec<&str> = health.iter().skip(2).map(String::as_str).collect();
    let check = || run::run(&mut image.command(&health)?, b"");
    let down = check()?;
    ensure!(down.status.code() == Some(1) && down.stdout.starts_with("unhealthy: "), "{down}");
    let default = image.setting("/Cmd")?;
    let mut host = image.command(&default.iter().map(String::as_str).collect::<Vec<_>>())?;
    let mut host = Container(host.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
    let healthy = wait_for("healthy host", Duration::from_secs(60), || {
        ensure!(host.0.try_wait()?.is_none(), "the host ended");
        Ok(Some(check()?).filter(|found| found.status.success()))
    });
    let healthy = healthy?;
    ensure!(healthy.stdout.starts_with("healthy: ") && healthy.stdout.ends_with(": ok\n"), "{healthy}");
    ensure!(fs::read_dir(image.root.join("data"))?.count() > 0, "the host has written nothing to /data");
    Ok(())
}

#[test]
fn the_health_check_needs_only_one_of_the_addresses() -> anyhow::Result<()> {
    let home = Home::new()?.arguments(&["--metrics-listen", "127.0.0.1:0"]);
    let host = home.start()?;
    let kafka = host.address().to_string();
    let metrics = host.metrics_address()?.to_string();
    let check = |arguments: &[&str]| host.verbatim(&[&["health"], arguments].concat(), b"");
    let healthy = check(&["--listen", &kafka])?;
    ensure!(healthy.clone().success()? == format!("healthy: {kafka}: accepts Kafka clients\n"), "{healthy}");
    let ready = check(&["--metrics-listen", &metrics, "--ready"])?;
    ensure!(ready.clone().success()? == format!("healthy: {metrics}: ok\n"), "{ready}");
    let wrong = check(&["--metrics-listen", &kafka])?;
    ensure!(wrong.status.code() == Some(1) && wrong.stdout.contains("check --metrics-listen"), "{wrong}");
    let unusable = check(&["--listen", &kafka, "--ready"])?;
    ensure!(unusable.status.code() == Some(2) && unusable.stderr.contains("--ready needs"), "{unusable}");
    Ok(())
}

/// A folder with a new package.
pub(crate) struct Package {
    folder: TempDir,
}

impl Package {
    /// Builds a package. Returns `None` if Python is missing.
    pub(crate) fn build(kind: &str) -> anyhow::Result<Option<Self>> {
        let Some(python) = tools::find("python3")? else { return Ok(None) };
        let folder = tempfile::Builder::new().prefix("verbatim-package-").tempdir()?;
        let mut build = Command::new(python.program());
        build
            .arg(workspace().join("packages/build.py"))
            .arg(programs::verbatim()?)
            .arg(folder.path())
            .arg(kind);
        run::run(build.env("PYTHONDONTWRITEBYTECODE", "1"), b"")?.success()?;
        Ok(Some(Self { folder }))
    }

    /// Runs a shell command in the folder and returns its output.
    fn shell(&self, command: &str) -> anyhow::Result<String> {
        run::run(Command::new("sh").args(["-euc", command]).current_dir(&self.folder), b"")?.success()
    }
}

/// The unpacked files and the settings of a container image.
pub(crate) struct Image {
    pub(crate) root: PathBuf,
    /// Free ports for `VERBATIM_LISTEN` and `VERBATIM_METRICS_LISTEN`.
    ports: (u16, u16),
    settings: serde_json::Value,
}

impl Image {
    pub(crate) fn unpack(package: &Package) -> anyhow::Result<Self> {
        package.shell("mkdir image root && tar -xf verbatim-*-image.tar -C image")?;
        let folder = package.folder.path();
        let read = |path: &str| {
            anyhow::Ok(serde_json::from_str(&fs::read_to_string(folder.join("image").join(path))?)?)
        };
        let manifest: serde_json::Value = read("manifest.json")?;
        let text =
            |pointer: &str| manifest.pointer(pointer).and_then(|text| text.as_str()).context("no such text");
        package.shell(&format!(
            "tar -xpf image/{} -C root && mkdir -p root/proc root/dev",
            text("/0/Layers/0")?
        ))?;
        let mut config: serde_json::Value = read(text("/0/Config")?)?;
        let ports = (free_address()?.port(), free_address()?.port());
        Ok(Self { root: folder.join("root"), ports, settings: config["config"].take() })
    }

    /// Returns a list of texts in the settings.
    pub(crate) fn setting(&self, pointer: &str) -> anyhow::Result<Vec<String>> {
        let found = self.settings.pointer(pointer).with_context(|| format!("no {pointer}"))?;
        Ok(serde_json::from_value(found.clone())?)
    }

    /// Returns a command that runs the entry point in a container, with free ports.
    fn command(&self, arguments: &[&str]) -> anyhow::Result<Command> {
        let user = self.settings["User"].as_str().context("no user")?;
        ensure!(!user.starts_with('0'), "the user is root");
        let mut command = isolated("sh");
        let enter = "mount -t proc proc \"$1/proc\"; mount --bind /dev \"$1/dev\"; shift; exec chroot \"$@\"";
        command.args(["-euc", enter, "sh"]).arg(&self.root);
        command
            .arg(format!("--userspec={user}"))
            .arg(&self.root)
            .args(self.setting("/Entrypoint")?)
            .args(arguments);
        for variable in self.setting("/Env")? {
            let (name, value) = variable.split_once('=').context("no value")?;
            let free = |port| format!("127.0.0.1:{port}");
            let value = value.replace("://0.0.0.0:9092", &format!("://{}", free(self.ports.0)));
            command.env(name, value.replace("127.0.0.1:9644", &free(self.ports.1)));
        }
        Ok(command)
    }
}

/// A running [`isolated`] command. The program is its child, which has another user and would therefore outlive it.
pub(crate) struct Container(pub(crate) Child);

impl Container {
    pub(crate) fn stop(&mut self) -> anyhow::Result<ExitStatus> {
        self.end(Signal::TERM)
    }

    fn end(&mut self, signal: Signal) -> anyhow::Result<ExitStatus> {
        if let Some(status) = self.0.try_wait()? {
            return Ok(status);
        }
        for child in
            fs::read_to_string(format!("/proc/{0}/task/{0}/children", self.0.id()))?.split_whitespace()
        {
            kill_process(Pid::from_raw(child.parse()?).context("no process id")?, signal)?;
        }
        run::wait(&mut self.0, Duration::from_secs(60))
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        _ = self.end(Signal::KILL);
    }
}

/// Returns a command that runs with its own mounts and processes, which end with it.
pub(crate) fn isolated(program: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--mount", "--pid", "--fork", "--kill-child", program]);
    command
}

/// Returns true if this user may isolate programs. Otherwise, announces that the test is skipped.
pub(crate) fn has_namespaces() -> anyhow::Result<bool> {
    if tools::find("unshare")?.is_none() {
        return Ok(false);
    }
    let can = run::run(&mut isolated("true"), b"")?.status.success();
    if !can {
        skipped("only root can create mounts");
    }
    Ok(can)
}
