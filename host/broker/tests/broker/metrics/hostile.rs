//! Malicious clients of the metrics listener.

use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use super::{exchange, get, listening, read_response};
use crate::support::{Host, batch};

#[tokio::test(flavor = "multi_thread")]
async fn other_paths_and_methods_are_refused_by_name() {
    let host = Host::with_config(listening).await;
    for path in ["/status", "/metrics/", "/healthz/x", "*", "/../metrics", "//metrics"] {
        assert_eq!(get(&host, path).await.status, 404, "{path}");
    }
    assert_eq!(get(&host, "/healthz?verbose").await.status, 200, "a query is ignored");
    for method in ["POST", "PUT", "DELETE", "OPTIONS", "BREW"] {
        let request = format!("{method} /metrics HTTP/1.1\r\nhost: x\r\ncontent-length: 3\r\n\r\nabc");
        let response = exchange(&host, request.as_bytes()).await.unwrap();
        assert_eq!(response.status, 405, "{method}");
        assert!(response.headers.contains("allow: get, head"), "{}", response.headers);
    }
    let head = exchange(&host, b"HEAD /metrics HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
    assert_eq!((head.status, head.body.as_str()), (200, ""));
}

#[tokio::test(flavor = "multi_thread")]
async fn websites_cannot_read_the_data_by_their_own_name() {
    let host = Host::with_config(listening).await;
    for (name, status) in [
        ("localhost:9644", 200),
        ("127.0.0.1:9644", 200),
        ("[::1]:9644", 200),
        ("::1", 200),
        ("verbatim.localhost", 200),
        ("host:9644", 200),
        ("website.example:9644", 421),
        ("127.0.0.1.website.example", 421),
        ("localhost.website.example.:9644", 421),
    ] {
        let request = format!("GET /status.json HTTP/1.1\r\nhost: {name}\r\n\r\n");
        assert_eq!(exchange(&host, request.as_bytes()).await.unwrap().status, status, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_and_oversized_headers_are_refused() {
    let host = Host::with_config(listening).await;
    let long = "x".repeat(1 << 20);
    let many = "a: b\r\n".repeat(1_000);
    for request in [
        "\0\u{1}\u{2}\r\n\r\n".to_owned(),
        "GET\r\n\r\n".to_owned(),
        "GET /metrics HTTP/9.9\r\n\r\n".to_owned(),
        format!("GET /metrics HTTP/1.1\r\nhost: {long}\r\n\r\n"),
        format!("GET /{long} HTTP/1.1\r\n\r\n"),
        format!("GET /metrics HTTP/1.1\r\n{many}\r\n"),
    ] {
        // The connection may be closed without a response if the client is still sending.
        if let Some(response) = exchange(&host, request.as_bytes()).await {
            assert!((400..=431).contains(&response.status), "{response:?}");
        }
    }
    assert_eq!(get(&host, "/healthz").await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_do_not_block_other_clients() {
    let host = Host::with_config(listening).await;
    host.create("plain", 1, &[]).await;
    let address = host.broker().metrics_addr().unwrap();
    let mut held = Vec::new();
    for number in 0..200 {
        let mut stream = TcpStream::connect(address).await.unwrap();
        // Half of the clients send nothing, and the others send an incomplete header.
        if number % 2 == 0 {
            let _ = stream.write_all(b"GET /metrics HTTP/1.1\r\nx: ").await;
        }
        held.push(stream);
    }
    assert_eq!(get(&host, "/healthz").await.status, 200);
    assert_eq!(get(&host, "/metrics").await.status, 200);
    assert_eq!(host.produce("plain", &batch(0, 0, &["a"]), None).await.error_code, 0);
    assert_eq!(read_response(held.remove(0)).await, None, "the oldest connection was closed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_does_not_read_does_not_delay_the_shutdown() {
    let host = Host::with_config(listening).await;
    host.create("many", 500, &[]).await;
    let address = host.broker().metrics_addr().unwrap();
    let mut held = Vec::new();
    for _ in 0..8 {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(b"GET /metrics HTTP/1.1\r\n\r\n").await.unwrap();
        held.push(stream);
    }
    let (folder, _) = host.stop().await;
    assert!(TcpStream::connect(address).await.is_err());
    drop(folder);
}
