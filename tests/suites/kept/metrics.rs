//! The metrics in each `metrics.txt`, which a gateway or a host with a mirror must serve with their types, labels and label values.

use super::{COPY, WATCHED, check_lines, home_with_data, watch};
use crate::metrics::get;
use anyhow::{Context, ensure};
use std::fs;
use std::time::Duration;
use tempfile::NamedTempFile;
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::gateway::Gateway;
use verbatim_tests::host::Home;
use verbatim_tests::wait_for;

const OF_GATEWAYS: &str = "verbatim_gateway_";
const OF_CERTIFICATES: &str = "verbatim_gateway_certificate_";

/// Checks a gateway that has a rule and has switched. Another one lacks some series.
pub(super) fn are_served_by(gateway: &Gateway) -> anyhow::Result<()> {
    let (_, served) = gateway.get("/metrics")?;
    check_some(&served, |line| line.starts_with(OF_GATEWAYS) && !line.starts_with(OF_CERTIFICATES))
}

/// Checks the series that only a gateway with TLS has.
pub(crate) fn of_certificates_are_served_by(gateway: &Gateway) -> anyhow::Result<()> {
    check_some(&gateway.get("/metrics")?.1, |line| line.starts_with(OF_CERTIFICATES))
}

fn check_some(served: &str, is_due: impl Fn(&str) -> bool) -> anyhow::Result<()> {
    check_lines("metrics.txt", |line| if is_due(line) { check(line, served) } else { Ok(()) })
}

#[test]
fn the_metrics_of_every_release_are_served() -> anyhow::Result<()> {
    let kept = home_with_data("329cb8dd")?;
    let file = NamedTempFile::new()?;
    let source = kept.start()?;
    fs::write(
        &file,
        format!("[[serve.mirror]]\nname = 'a'\nsource = '{}'\ntopics = 'orders'", source.address()),
    )?;
    let config = file.path().display().to_string();
    let home = Home::new()?.arguments(&["--metrics-listen", "127.0.0.1:0", "--config-file", &config]);
    let host = home.start()?;
    watch(&host, &home.data())?;
    let address = host.metrics_address()?;
    let mut last = Ok(());
    // Many series appear only once the mirror has copied something, and one after a refusal.
    let complete = wait_for("complete metrics", Duration::from_secs(60), || {
        for partition in [COPY, WATCHED] {
            Client::connect(host.address())?.produce(partition, None, &batch(0, 0, &["no tag or id"])?)?;
        }
        last = check_some(&get(address, "/metrics")?, |line| !line.starts_with(OF_GATEWAYS));
        Ok(last.is_ok().then_some(()))
    });
    last.and(complete)
}

#[test]
fn a_metric_may_gain_labels_and_values_but_not_lose_them() {
    let served = "# TYPE lag gauge\nlag{substate=\"a\",topic=\"b\"} 1\nlag_max{state=\"a\"} 1\n";
    assert!(check("lag gauge topic=b", served).is_ok());
    for kept in ["lag counter", "lags gauge", "lag gauge state", "lag gauge topic=a|b"] {
        assert!(check(kept, served).is_err(), "{kept}");
    }
}

fn check(kept: &str, served: &str) -> anyhow::Result<()> {
    let mut words = kept.split(' ');
    let (name, kind) = words.next().zip(words.next()).context("the line has no type")?;
    ensure!(served.contains(&format!("# TYPE {name} {kind}\n")), "there is no such {kind}");
    let name = format!("{name}{}", if kind == "histogram" { "_bucket" } else { "" });
    let series = served
        .lines()
        .filter_map(|line| line.strip_prefix(&name))
        .filter(|rest| rest.starts_with([' ', '{']));
    let pairs: Vec<&str> = series.flat_map(|rest| rest.split(['{', ',', '}'])).collect();
    ensure!(!pairs.is_empty(), "it has no series");
    for word in words {
        let (label, values) = word.split_once('=').unwrap_or((word, ""));
        ensure!(
            pairs.iter().any(|pair| pair.starts_with(&format!("{label}="))),
            "it lacks the label {label}"
        );
        for value in values.split_terminator('|') {
            ensure!(pairs.contains(&format!("{label}=\"{value}\"").as_str()), "it lacks {label}={value}");
        }
    }
    Ok(())
}
