//! The PROXY protocol.

use super::scene::Scene;
use super::wire::Wire;
use anyhow::ensure;
use std::io::Write as _;
use std::net::SocketAddr;
use std::time::Duration;
use verbatim_protocol::messages::MetadataRequest;
use verbatim_tests::gateway::Gateway;

const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

/// Sends a header in pieces of this size.
fn connect(address: SocketAddr, header: &[u8], size: usize) -> anyhow::Result<Wire> {
    let mut wire = Wire::connect(address)?;
    wire.stream.set_nodelay(true)?;
    for piece in header.chunks(size) {
        wire.stream.write_all(piece)?;
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(wire)
}

pub(super) fn only_named_ones_tell_the_clients(scene: &Scene) -> anyhow::Result<()> {
    let options = ["--proxy-protocol-from", "192.0.2.1, 127.0.0.0/31", "--connections-per-ip-max", "1"];
    let mut gateway = Gateway::start(&scene.kafka.bootstrap(), &options)?;
    let address = gateway.broker(1)?;
    let text = b"PROXY TCP4 192.0.2.7 192.0.2.1 50000 9192\r\n".to_vec();
    // The second has an extension that is longer than one read, and the last two are health checks.
    let binary =
        [SIGNATURE, &[0x21, 0x11, 2, 15, 192, 0, 2, 8, 192, 0, 2, 1, 0, 1, 0, 2, 4, 2, 0], &[0; 512]]
            .concat();
    let headers = [
        (text.clone(), 1),
        (binary, 300),
        (b"PROXY TCP6 2001:db8::9 2001:db8::1 50000 9192\r\n".to_vec(), 100),
        (b"PROXY UNKNOWN\r\n".to_vec(), 100),
        ([SIGNATURE, &[0x20, 0, 0, 0]].concat(), 3),
    ];
    let mut open = Vec::new();
    for (header, size) in headers {
        let mut wire = connect(address, &header, size)?;
        ensure!(wire.call(12, &MetadataRequest::default())?.brokers.len() == 3);
        open.push(wire);
    }
    let (_, status) = gateway.get("/status.json")?;
    ensure!(
        ["192.0.2.7", "192.0.2.8", "2001:db8::9"]
            .iter()
            .all(|host| status.contains(&format!(r#""host":"{host}""#))),
        status
    );
    ensure!(connect(address, &text, 100)?.ends(), "the limit does not apply to the client's address");
    gateway.logs("peer=192.0.2.7:50000")?;
    for wrong in
        [&b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\xff\xff"[..], b"PROXY TCP4 here there 1 2\r\n", &[b'P'; 200]]
    {
        ensure!(connect(address, wrong, 200)?.ends(), "{wrong:?} is accepted");
    }
    gateway.logs("no valid PROXY header")?;
    ensure!(connect(scene.gateway.broker(1)?, &text, 100)?.ends());
    scene.gateway.logs("add its address to --proxy-protocol-from")?;
    gateway.stop()
}
