//! The status page: a single HTML file that loads `/status.json` repeatedly.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::HeaderValue;
use sha2::{Digest as _, Sha256};

/// The page.
pub(super) const HTML: &str = include_str!("page.html");

/// The content security policy. It allows only the page's own style and script, which are identified by their
/// digests, and requests to the same address.
pub(super) static POLICY: LazyLock<HeaderValue> = LazyLock::new(|| {
    let policy = format!(
        "default-src 'none'; style-src {}; script-src {}; connect-src 'self'; img-src data:; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        digest("style"),
        digest("script"),
    );
    // The policy contains only ASCII characters. If it did not, nothing would be allowed.
    HeaderValue::from_str(&policy).unwrap_or_else(|_| HeaderValue::from_static("default-src 'none'"))
});

/// Returns the digest of the content of the page's only element with this name.
fn digest(element: &str) -> String {
    let start = format!("<{element}>");
    let end = format!("</{element}>");
    let content = HTML.split_once(&start).and_then(|(_, rest)| rest.split_once(&end));
    let content = content.map_or("", |(content, _)| content);
    format!("'sha256-{}'", STANDARD.encode(Sha256::digest(content)))
}
