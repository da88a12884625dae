//! The folder `--logins` changes while the gateway runs.

use super::cluster::{Cluster, PATIENCE, SECRET};
use super::programs::Programs;
use super::setup::{Running, Setup};
use anyhow::ensure;
use std::fs;
use std::time::{Duration, Instant};
use verbatim_tests::prometheus::Prometheus;

/// Repeats a check until the gateway has read its folder again.
pub(super) fn soon(check: impl Fn() -> anyhow::Result<()>) -> anyhow::Result<()> {
    let begun = Instant::now();
    while let Err(error) = check() {
        ensure!(begun.elapsed() < PATIENCE / 4, error);
        std::thread::sleep(Duration::from_millis(200));
    }
    Ok(())
}

pub(super) fn changes(cluster: &Cluster) -> anyhow::Result<()> {
    Setup::new(cluster, vec![("till", cluster.plain("shop"))]).run(|running| {
        // A refused login stays on the status page, so this comes before any.
        invalid(running)?;
        let file = running.login_file("new");
        let first = cluster.scram("new", "shop");
        let second = cluster.scram("new", "audit");
        let prometheus = Prometheus::watch(&[running.gateway.metrics_address()?])?;
        running.refuses(&first)?;
        running.reports("the folder --logins has no file new.properties")?;
        ensure!(running.gateway.metric("verbatim_gateway_missing_logins_total")? == 1);
        prometheus.fires("UserLacksLogin")?;
        prometheus.fires("LoginsFail")?;
        fs::write(&file, cluster.plain("shop"))?;
        soon(|| running.admits(&first, "shop"))?;
        fs::write(&file, cluster.plain("audit"))?;
        soon(|| running.admits(&second, "audit"))?;
        running.refuses(&first)?;
        fs::rename(&file, file.with_extension("properties.old"))?;
        soon(|| running.refuses(&second))?;
        as_saved(running)
    })
}

/// Checks that an invalid file stops only its user, whose own password the cluster would accept.
fn invalid(running: &Running<'_>) -> anyhow::Result<()> {
    let cluster = running.cluster;
    let file = running.login_file("audit");
    let valid = cluster.plain("audit");
    for text in
        [valid.replace("password=", "pasword="), valid.replace("SASL_SSL", "SASL_PLAINTEXT"), String::new()]
    {
        fs::write(&file, text)?;
        soon(|| running.refuses(&valid))?;
        running.reports("audit.properties")?;
        running.admits(&cluster.plain("till"), "shop")?;
        fs::write(&file, &valid)?;
        soon(|| running.admits(&valid, "audit"))?;
    }
    // The first invalid file must not hide the second.
    for name in ["one", "two"] {
        fs::write(running.login_file(name), valid.replace("password=", "pasword="))?;
        running.reports(&format!("{name}.properties"))?;
    }
    ["one", "two"].iter().try_for_each(|name| fs::remove_file(running.login_file(name)))?;
    soon(|| {
        let page = running.page("/status.json")?;
        ensure!(!page.contains(".properties"), "{page}");
        Ok(())
    })
}

fn as_saved(running: &Running<'_>) -> anyhow::Result<()> {
    let cluster = running.cluster;
    let text = running.cluster.scram("shop", "shop");
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let kcat = format!("{}ssl.ca.location={}", Programs::password("PLAIN", "shop"), cluster.path("ca.pem"));
    let files: [(&str, Vec<u8>); 6] = [
        ("utf-16", windows.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("windows", windows.into()),
        ("spaces", text.replace('\n', " \n\n  ").into()),
        ("continued", text.replace(" password", " \\\n    password").trim_end().into()),
        ("shop@example.org", format!("# the shop\ngroup.id=shop\nacks=all\n{text}").into()),
        ("kcat", kcat.into()),
    ];
    files.iter().try_for_each(|(name, bytes)| fs::write(running.login_file(name), bytes))?;
    // Kubernetes mounts secrets as links.
    std::os::unix::fs::symlink(cluster.file(&text)?, running.login_file("link"))?;
    // It refuses such a name for a file.
    fs::write(running.login_file("any"), format!("{text}verbatim.user=till@example.org \r\n"))?;
    let mut names = files.iter().map(|(name, _)| *name).chain(["link", "till@example.org"]);
    names.try_for_each(|name| soon(|| running.admits(&cluster.scram(name, "shop"), "shop")))
}

/// Checks the change of a password that the login file only refers to.
pub(super) fn rotation(cluster: &Cluster) -> anyhow::Result<()> {
    let old = cluster.scram("rotated", "rotated");
    let password = format!("rotated{SECRET}");
    let secret = cluster.file(&password)?;
    Setup::new(cluster, vec![("rotated", old.replace(&password, &format!("${{file:{secret}}}")))]).run(
        |running| {
            running.admits(&old, "rotated")?;
            cluster.set_password("SCRAM-SHA-512", "rotated", "next")?;
            fs::write(&secret, format!("next{SECRET}\n"))?;
            soon(|| running.admits(&cluster.scram("rotated", "next"), "rotated"))?;
            running.refuses(&old)
        },
    )
}
