//! Requests to servers that issue tokens or credentials, to schema registries, and for health checks.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::header::{HOST, HeaderValue};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::error::ClientError;
use super::failure::Failure;
use super::tls::Tls;

/// Maximum size of a response in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Sends a request to the server in its URI over a separate connection. `https` requires `tls`. Errors do not
/// contain the request, which may include secrets.
pub(crate) async fn ask(
    request: Request<String>,
    tls: Option<&Tls>,
    patience: Duration,
) -> Result<(StatusCode, Bytes), Failure> {
    ask_within(request, tls, patience, RESPONSE_BYTES_MAX).await
}

/// Works like [`ask`] with another limit for the size of the response.
pub(super) async fn ask_within(
    request: Request<String>,
    tls: Option<&Tls>,
    patience: Duration,
    bytes_max: usize,
) -> Result<(StatusCode, Bytes), Failure> {
    let asked = timeout(patience, connect_and_ask(request, tls, bytes_max)).await;
    asked.unwrap_or_else(|_| Err(Failure::temporary(format!("no response within {patience:?}"))))
}

/// Requests a page over an open connection. Returns `None` unless the server responds in HTTP.
pub(super) async fn get<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
    stream: S,
    host: &str,
    path: &str,
) -> Option<(u16, Bytes)> {
    let request = Request::get(path).header(HOST, host).body(String::new()).ok()?;
    let (status, body) = exchange(request, stream, RESPONSE_BYTES_MAX).await.ok()?;
    Some((status.as_u16(), body))
}

/// Returns HOST:PORT of a URI.
pub(super) fn address(uri: &Uri) -> Option<String> {
    let port = if uri.scheme_str() == Some("https") { 443 } else { 80 };
    Some(format!("{}:{}", uri.host()?, uri.port_u16().unwrap_or(port)))
}

async fn connect_and_ask(
    mut request: Request<String>,
    tls: Option<&Tls>,
    bytes_max: usize,
) -> Result<(StatusCode, Bytes), Failure> {
    let uri = request.uri().clone();
    let address = address(&uri).ok_or_else(|| "its address has no host".to_owned())?;
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    let host = HeaderValue::from_str(authority).map_err(|error| error.to_string())?;
    request.headers_mut().insert(HOST, host);
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    *request.uri_mut() = path.parse().map_err(|_| "its path is malformed".to_owned())?;
    let stream = TcpStream::connect(&address).await.map_err(Failure::temporary)?;
    match (uri.scheme_str() == Some("https"), tls) {
        (false, _) => exchange(request, stream, bytes_max).await,
        (true, Some(tls)) => {
            let stream = tls
                .handshake(&address, stream)
                .await
                .map_err(|error| Failure::new(&error, !matches!(error, ClientError::Denied { .. })));
            exchange(request, stream?, bytes_max).await
        }
        (true, None) => Err("https:// is not supported here".into()),
    }
}

async fn exchange<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
    request: Request<String>,
    stream: S,
    bytes_max: usize,
) -> Result<(StatusCode, Bytes), Failure> {
    let text = |error: hyper::Error| Failure::new(&error, !error.is_parse());
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(text)?;
    let connection = tokio::spawn(connection);
    let response =
        sender.send_request(request.map(|body| Full::new(Bytes::from(body)))).await.map_err(text)?;
    let status = response.status();
    let body = Limited::new(response.into_body(), bytes_max).collect().await;
    connection.abort();
    let body = body.map_err(|error| {
        let status = error.is::<LengthLimitError>().then_some(StatusCode::PAYLOAD_TOO_LARGE);
        Failure { status, ..Failure::temporary(error) }
    });
    Ok((status, body?.to_bytes()))
}
