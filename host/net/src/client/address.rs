//! The forms of a broker's address.

/// The address of a broker: any value that is displayed as `HOST:PORT`, or a pair of a host and a port.
///
/// The compiler infers `Form`. It only keeps the implementations from overlapping.
pub trait Address<Form> {
    /// Returns `HOST:PORT`, with an IPv6 address in brackets.
    fn host_and_port(&self) -> String;
}

impl<T: ToString> Address<String> for T {
    fn host_and_port(&self) -> String {
        self.to_string()
    }
}

impl<Host: ToString> Address<(String, u16)> for (Host, u16) {
    fn host_and_port(&self) -> String {
        joined(&self.0.to_string(), self.1)
    }
}

impl<Host: ToString> Address<(String, u16)> for &(Host, u16) {
    fn host_and_port(&self) -> String {
        joined(&self.0.to_string(), self.1)
    }
}

fn joined(host: &str, port: u16) -> String {
    let needs_brackets = host.contains(':') && !host.starts_with('[');
    if needs_brackets { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Returns the host of HOST:PORT without the brackets of an IPv6 address.
pub(super) fn host(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}
