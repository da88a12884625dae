//! The status page of a host with a mirror in five situations: new, copying, one partition stopped, source unreachable,
//! and promoted. Each is checked in the JSON and, if it is installed, in Chromium, which also writes pictures to
//! `target/status-page`.

#![expect(clippy::indexing_slicing, reason = "indexing a missing JSON field returns null")]

mod alerts;
mod prometheus;

use super::metrics::get;
use super::mirror_basic::pair::delete_records;
use super::verify::commit;
use anyhow::{Context, ensure};
use serde_json::Value;
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;
use tempfile::TempDir;
use verbatim_tests::browser::{Browser, Look};
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::{Home, Host, free_address};
use verbatim_tests::{BesideLog as _, wait_for, workspace};

const PATIENCE: Duration = Duration::from_secs(60);
/// The width of a small phone, and that of a computer, in CSS pixels.
const WIDTHS: [u32; 2] = [360, 1_100];
const PARTITIONS: i32 = 3;
/// A group id that would change the page if it were inserted as HTML.
const MALICIOUS: &str = "<img src=x onerror=\"document.title='changed'\">";

#[test]
fn the_page_shows_five_situations_with_remedies() -> anyhow::Result<()> {
    let mut site = Site::new()?;
    let host = site.start("")?;
    let status = site.until("a new host", |status| status["host"]["state"] == "running")?;
    site.look("new", &[&heading(0, &status), "There are no topics yet", "verbatim mirror --source"])?;
    host.stop()?;

    let source_home = Home::new()?;
    let source = source_home.start()?;
    fill(&source, 8)?;
    commit(&source, MALICIOUS, "orders", (800, -1))?;
    let host = site.start(&mirror(&source, "bytes-per-second = '100kB'"))?;
    let copying = |status: &Value| {
        let mirror = &status["mirrors"][0];
        let percent = mirror["totals"]["percent"].as_u64().unwrap_or_default();
        (1..100).contains(&percent) && mirror["groups"]["held_back"]["first"][0]["reason"].is_string()
    };
    site.until("a mirror that copies", copying).beside("the host", || host.log())?;
    site.look("copying", &["% copied", "held back", MALICIOUS])?;
    host.stop()?;

    let host = site.start(&mirror(&source, ""))?;
    site.until("a complete copy", |status| status["mirrors"][0]["totals"]["percent"] == 100)?;
    host.stop()?;
    fill(&source, 1)?;
    delete_records(&Client::connect(source.address())?, "orders", 1, 900)?;
    let host = site.start(&mirror(&source, ""))?;
    let stopped = |status: &Value| {
        let states = &status["mirrors"][0]["totals"]["states"];
        states["source-data-lost"] == 1 && states["caught-up"] == PARTITIONS - 1
    };
    let status = site.until("one stopped partition", stopped)?;
    ensure!(
        status["mirrors"][0]["partitions"]["first"][0]["partition"] == 1,
        "problems come first: {status}"
    );
    ensure!(problems(&status).any(|problem| problem["remedy"].to_string().contains("skip")), "{status}");
    site.look("stopped", &[&heading(1, &status), "orders-1", "source-data-lost", "Remedy:"])?;

    source.kill()?;
    let unreachable =
        |status: &Value| status["mirrors"][0]["totals"]["states"]["source-unreachable"] == PARTITIONS - 1;
    let mut look = || {
        let status = site.until("an unreachable source", unreachable)?;
        let of_groups =
            problems(&status).filter(|problem| problem["problem"].to_string().contains("groups are unknown"));
        site.look(
            "unreachable",
            &[&heading(2 + of_groups.count(), &status), "source-unreachable", "has not answered for"],
        )
    };
    // A failed attempt to copy the groups is a further problem, which may appear while the page is loaded.
    look().or_else(|_| look())?;
    host.stop()?;

    let host = site.start("")?;
    host.verbatim(&["promote", "orders", "--force"], b"")?.success()?;
    commit(&host, MALICIOUS, "orders", (800, -1))?;
    let normal = |status: &Value| status["partitions"]["first"][0]["state"] == "normal";
    let status = site.until("a promoted topic", normal)?;
    site.look("promoted", &[&heading(0, &status), "normal", MALICIOUS])?;
    host.kill()?;
    site.notices_that_the_host_is_gone()
}

fn problems(status: &Value) -> impl Iterator<Item = &Value> {
    status["problems"]["first"].as_array().into_iter().flatten()
}

/// Returns the heading for this number of problems. It is one more if the disk of this machine is almost full.
fn heading(count: usize, status: &Value) -> String {
    let of_disk =
        problems(status).filter(|problem| problem["problem"].to_string().contains("of the disk is free"));
    match count + of_disk.count() {
        0 => "No problems".to_owned(),
        count => format!("{count} problem"),
    }
}

/// The host under test, which is restarted with other mirrors, and a browser.
struct Site {
    home: Home,
    configuration: TempDir,
    address: SocketAddr,
    browser: Option<Browser>,
}

impl Site {
    fn new() -> anyhow::Result<Self> {
        let configuration = TempDir::new()?;
        let address = free_address()?;
        let file = configuration.path().join("verbatim.toml");
        let file = file.to_str().context("the path is not valid UTF-8")?;
        let home = Home::new()?.arguments(&["--config-file", file, "--metrics-listen", &address.to_string()]);
        Ok(Self { home, configuration, address, browser: Browser::start()? })
    }

    /// Starts the host with this configuration file.
    fn start(&self, configuration: &str) -> anyhow::Result<Host> {
        fs::write(self.configuration.path().join("verbatim.toml"), configuration)?;
        self.home.start()
    }

    /// Waits for a status that fulfills a condition.
    fn until(&self, what: &str, is_met: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
        let mut last = Value::Null;
        let found = wait_for(what, PATIENCE, || {
            // A host accepts clients a moment before it serves its page.
            last = status(self.address).unwrap_or_else(|error| format!("{error:#}").into());
            Ok(is_met(&last).then(|| last.clone()))
        });
        found.with_context(|| format!("{last:#}"))
    }

    /// Checks in the browser that the page contains these texts, fits on the screen, and causes no errors.
    fn look(&mut self, situation: &str, texts: &[&str]) -> anyhow::Result<()> {
        let Some(browser) = &mut self.browser else { return Ok(()) };
        let pictures = workspace().join("target/status-page");
        fs::create_dir_all(&pictures)?;
        let mut url = Some(format!("http://{}/", self.address));
        for (width, dark) in [(WIDTHS[0], false), (WIDTHS[0], true), (WIDTHS[1], false)] {
            let scheme = if dark { "-dark" } else { "" };
            let picture = Some(pictures.join(format!("{situation}-{width}{scheme}.png")));
            let seen = browser.look(&Look { url: url.take(), until: None, width, dark, picture })?;
            for text in texts {
                ensure!(seen.text.contains(text), "{situation}: no {text:?} in {}", seen.text);
            }
            ensure!(seen.content_width <= width, "{situation}: {width} wide, content {}", seen.content_width);
            ensure!(seen.errors.is_empty() && seen.title.contains("Verbatim"), "{situation}: {seen:?}");
        }
        Ok(())
    }

    fn notices_that_the_host_is_gone(&mut self) -> anyhow::Result<()> {
        let Some(browser) = &mut self.browser else { return Ok(()) };
        let look = Look { until: Some("No response from"), width: WIDTHS[0], ..Look::default() };
        let seen = browser.look(&look)?;
        ensure!(seen.text.contains("This is its state of") && seen.text.contains("orders-0"), "{seen:?}");
        Ok(())
    }
}

/// Returns a configuration file with a mirror of this source.
fn mirror(source: &Host, more: &str) -> String {
    let source = source.bootstrap();
    format!(
        "[[serve.mirror]]\nname = 'eu'\nsource = '{source}'\ntopics = ['orders']\ngroups = ['.*']\nrefresh-ms = 200\n{more}\n"
    )
}

/// Writes batches of 100 records and about 100 kB to each partition of the topic, which is created if necessary.
fn fill(source: &Host, batches: usize) -> anyhow::Result<()> {
    let client = Client::connect(source.address())?;
    if client.latest(("orders", 0)).is_err() {
        source.create_topic("orders", u32::try_from(PARTITIONS)?, &[])?;
    }
    let value = "x".repeat(1_000);
    let records = batch(0, 0, &[value.as_str(); 100])?;
    for partition in 0..PARTITIONS {
        for _ in 0..batches {
            let response = client.produce(("orders", partition), None, &records)?;
            ensure!(response.error_code == 0, "{response:?}");
        }
    }
    Ok(())
}

/// Returns the status that a host or mirror serves on this address.
fn status(address: SocketAddr) -> anyhow::Result<Value> {
    let response = get(address, "/status.json")?;
    let (head, body) = response.split_once("\r\n\r\n").context("no body")?;
    ensure!(head.starts_with("HTTP/1.1 200 "), "{response}");
    Ok(serde_json::from_str(body)?)
}
