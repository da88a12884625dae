//! Finds out whether a server runs on this machine. Nothing connects to it, because it may be a stranger's.

use std::net::{Ipv4Addr, UdpSocket};

use crate::values::address;

/// The kernel's tables of TCP sockets, and the state of those that accept connections.
const TABLES: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];
const LISTEN: &str = "0A";

/// Returns true if a server listens on this port of 127.0.0.1, and `servers` does not name it.
pub(super) fn has_rival(servers: &str, port: u16) -> bool {
    let names_it = |one: &address::Address<'_>| one.port == port && is_this_machine(one.host);
    is_listening(port) && address::bootstrap_servers("", servers).is_ok_and(|all| !all.iter().any(names_it))
}

fn is_this_machine(host: &str) -> bool {
    // Only the machine's own addresses can be bound.
    UdpSocket::bind((host, 0)).is_ok()
}

fn is_listening(port: u16) -> bool {
    let port = format!(":{port:04X}");
    let loopback = format!("{:08X}", u32::from_ne_bytes(Ipv4Addr::LOCALHOST.octets()));
    let covers = |ip: &str| ip.ends_with(&loopback) || ip.bytes().all(|digit| digit == b'0');
    let listens = |line: &str| {
        let mut columns = line.split_whitespace();
        columns.nth(1).and_then(|own| own.strip_suffix(&port)).is_some_and(covers)
            && columns.nth(1) == Some(LISTEN)
    };
    TABLES
        .iter()
        .filter_map(|table| std::fs::read_to_string(table).ok())
        .any(|table| table.lines().any(listens))
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn only_a_listening_server_that_the_properties_do_not_name_is_a_rival() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = server.local_addr().unwrap();
        assert!(has_rival("192.0.2.1:9092", address.port()));
        assert!(!has_rival(&format!("192.0.2.1,{address}"), address.port()));
        let client = TcpStream::connect(address).unwrap();
        assert!(!has_rival("192.0.2.1:9092", client.local_addr().unwrap().port()));
    }
}
