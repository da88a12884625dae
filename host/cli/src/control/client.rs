//! The client of the control protocol.

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use serde_json::Value;
use verbatim_admin::connect::CONNECT_MAX;
use verbatim_protocol::files::read_text;

use super::super::output::Output;
use super::super::values::address::Address;
use super::super::{Usage, terminal};
use super::{Operation, RESPONSE_LEN_MAX, Request, Response, SOCKET, socket};

/// The beginning of a message about a danger.
pub(crate) const WARNING: &str = "warning: ";

/// Options that select the host to connect to.
#[derive(Clone, Debug, Args)]
pub(crate) struct HostAddress {
    /// Data folder of the host, which contains its control socket [default: the data folder of `serve` in the
    /// configuration file]
    #[arg(long, env = "VERBATIM_DATA", value_name = "DIR")]
    data: Option<PathBuf>,
    /// Control address of the host, to connect over TCP instead of the socket
    #[arg(long, env = "VERBATIM_CONTROL", value_name = "HOST:PORT", requires = "control_token_file")]
    control: Option<String>,
    /// File with the token that the host requires at its control address
    #[arg(long, env = "VERBATIM_CONTROL_TOKEN_FILE", value_name = "FILE")]
    control_token_file: Option<PathBuf>,
}

/// Options that select a host, a direct mirror or a gateway.
#[derive(Clone, Debug, Args)]
pub(crate) struct ModulesAddress {
    /// Port of a gateway on this machine, as in its --listen, instead of a host; the other gateways of its cluster follow
    #[arg(long, value_name = "PORT", value_parser = port)]
    gateway: Option<u16>,
    #[command(flatten)]
    host: HostAddress,
}

impl ModulesAddress {
    /// Works like [`HostAddress::request`].
    pub(crate) fn request(
        self,
        default_data: Option<&Path>,
        ask: Operation,
        module: &[u8],
        progress: impl FnMut(&str),
    ) -> anyhow::Result<Value> {
        let Some(port) = self.gateway else { return self.host.request(default_data, ask, module, progress) };
        exchange(Box::new(connect_gateway(port)?), &Request { token: None, ask }, module, progress)
    }
}

fn connect_gateway(port: u16) -> anyhow::Result<UnixStream> {
    socket::connect_gateway(port).with_context(|| {
        format!("cannot connect to a gateway: one must be running on this machine, with this port in its --listen, gateway=`{port}`")
    })
}

/// Asks the gateway with this port, or else that of the container, whether it forwards requests and why not. Returns `None` without either.
pub(crate) fn gateway_readiness(port: Option<u16>) -> Option<anyhow::Result<(bool, String)>> {
    let connected = port.map(connect_gateway).or_else(|| socket::connect_container().map(Ok))?;
    Some(connected.and_then(|stream| {
        stream.set_read_timeout(Some(CONNECT_MAX))?;
        let request = Request { token: None, ask: Operation::Readiness };
        Ok(serde_json::from_value(exchange(Box::new(stream), &request, &[], |_| ())?)?)
    }))
}

/// Parses a port, which may follow a name of this machine.
pub(crate) fn port(text: &str) -> Result<u16, &'static str> {
    let text = text.trim();
    let port = ["localhost:", "127.0.0.1:", "[::1]:", ":"].iter().find_map(|host| text.strip_prefix(host));
    port.unwrap_or(text)
        .parse()
        .map_err(|_| "expected a port such as 9192; run the command on the gateway's machine")
}

/// A connection to a host, over a socket or over TCP.
trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

impl HostAddress {
    /// Sends a request, followed by the bytes of the module for a swap, and returns the result. Passes progress
    /// messages to `progress`.
    pub(crate) fn request(
        self,
        default_data: Option<&Path>,
        ask: Operation,
        module: &[u8],
        progress: impl FnMut(&str),
    ) -> anyhow::Result<Value> {
        let (stream, token) = self.connect(default_data)?;
        exchange(stream, &Request { token, ask }, module, progress)
    }

    fn connect(self, default_data: Option<&Path>) -> anyhow::Result<(Box<dyn Stream>, Option<String>)> {
        if let Some(control) = self.control {
            let path = self
                .control_token_file
                .ok_or_else(|| Usage("--control-token-file is required with --control".to_owned()))?;
            let token = read_text(&path).map_err(|error| {
                Usage(format!("cannot read the token file, file=`{}`: {error}", path.display()))
            })?;
            let address = Address::remote(&control, None).map_err(|mistake| {
                Usage(format!("--control must be HOST:PORT, control=`{control}`: {mistake}"))
            })?;
            let stream = TcpStream::connect(address.to_string())
                .with_context(|| format!("cannot connect to a host, control=`{control}`"))?;
            return Ok((Box::new(stream), Some(token.trim().to_owned())));
        }
        let data = self.data.or_else(|| default_data.map(Path::to_owned));
        let data = data.ok_or_else(|| Usage("--data is required: the data folder of the host; the modules of a gateway need --gateway PORT instead".to_owned()))?;
        let stream = socket::connect(&data)
            .with_context(|| {
                let socket = data.join(SOCKET);
                format!("cannot connect to a host: one must be running with this data folder and as this user, socket=`{}`", socket.display())
            })?;
        Ok((Box::new(stream), None))
    }
}

fn exchange(
    mut stream: Box<dyn Stream>,
    request: &Request,
    module: &[u8],
    mut progress: impl FnMut(&str),
) -> anyhow::Result<Value> {
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    // A host that refuses a request may close the connection before everything is sent; its response contains the
    // reason.
    let sent = stream.write_all(&line).and_then(|()| stream.write_all(module)).and_then(|()| stream.flush());
    let mut responses = BufReader::new(stream);
    loop {
        let mut line = String::new();
        let read = responses.by_ref().take(RESPONSE_LEN_MAX).read_line(&mut line);
        if read.as_ref().is_ok_and(|read| *read > 0) {
            match serde_json::from_str(&line).context("the host sent an invalid response")? {
                Response::Progress(text) => progress(&text),
                Response::Done(value) => return Ok(value),
                Response::Failed(text) => bail!(text),
                Response::Wrong(text) if text.starts_with("invalid request: unknown ") => {
                    let remedy =
                        "the host or gateway runs an earlier release, which lacks an option: upgrade it";
                    return Err(Usage(format!("{remedy}: {text}")).into());
                }
                Response::Wrong(text) => return Err(Usage(text).into()),
            }
        } else {
            sent.context("cannot send the request to the host")?;
            read.context("cannot read the host's response")?;
            bail!("the host or gateway closed the connection without a response; its log shows the reason");
        }
    }
}

/// Returns a function that prints progress to stderr, and with JSON only the warnings.
pub(crate) fn print_progress(output: Output) -> impl FnMut(&str) {
    move |text| {
        if output == Output::Text || text.starts_with(WARNING) {
            terminal::print_message(text);
        }
    }
}
