//! Metrics and health checks of the command: the address is printed, the metrics include the work of the module, and
//! there is no listener unless it is configured.

use anyhow::ensure;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::host::Home;

#[test]
fn metrics_include_the_work_of_the_module_and_the_state_of_partitions() -> anyhow::Result<()> {
    let home = Home::new()?.arguments(&["--metrics-listen", "127.0.0.1:0"]);
    let host = home.start()?;
    let address = host.metrics_address()?;
    ensure!(get(address, "/readyz")?.ends_with("\r\n\r\nok\n"));
    host.create_topic("exact", 1, &[EXACT])?;
    let client = Client::connect(host.address())?;
    let written = batch(5, 3, &["a", "b"])?;
    let response = client.produce(("exact", 0), Some(&order((0, -1), (0, 9), 3)), &written)?;
    ensure!(response.error_code == 0, "{response:?}");
    let refused = client.produce(("exact", 0), None, &written)?;
    ensure!(refused.error_code == 44, "{refused:?}");
    let text = get(address, "/metrics")?;
    let bytes = format!("verbatim_appended_bytes_total{{mode=\"exact\"}} {}", written.len());
    for line in [
        bytes.as_str(),
        "verbatim_appended_records_total{mode=\"exact\"} 2",
        "verbatim_judging_duration_seconds_count 2",
        "verbatim_refusals_total{reason=\"tag-missing\"} 1",
        "verbatim_requests_total{api=\"Produce\",error=\"NONE\"} 1",
        "verbatim_requests_total{api=\"Produce\",error=\"POLICY_VIOLATION\"} 1",
        "verbatim_log_end_offset{topic=\"exact\",partition=\"0\"} 7",
        "verbatim_source_end_offset{topic=\"exact\",partition=\"0\"} 9",
        "verbatim_shown_leader_epoch{topic=\"exact\",partition=\"0\"} 3",
        "verbatim_partition_online{topic=\"exact\",partition=\"0\"} 1",
    ] {
        ensure!(text.lines().any(|found| found == line), "no line {line}\n{text}");
    }
    ensure!(get(address, "/healthz")?.starts_with("HTTP/1.1 200 OK\r\n"));
    host.stop()?;
    ensure!(TcpStream::connect(address).is_err(), "a stopped host still accepts connections");
    Ok(())
}

/// Returns the complete HTTP response of a metrics listener.
pub(super) fn get(address: SocketAddr, path: &str) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    stream.write_all(format!("GET {path} HTTP/1.1\r\nhost: {address}\r\n\r\n").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}
