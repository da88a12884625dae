//! Decides whether requests can name their topics by id.

use verbatim_net::client::Connection;
use verbatim_protocol::ApiKey;

/// The first version of Produce and of Fetch with topic ids instead of names.
pub(crate) const IDS_FROM: i16 = 13;
/// The first version of Metadata that returns topic ids.
const TELLS_IDS_FROM: i16 = 10;

/// Returns the highest version that a request may have. A broker or a proxy can offer versions with ids although it tells none.
pub(crate) fn version_max(connection: &Connection, api: ApiKey) -> i16 {
    let tells_ids = || connection.version_of(ApiKey::Metadata).is_ok_and(|version| version >= TELLS_IDS_FROM);
    match api {
        ApiKey::Produce | ApiKey::Fetch if !tells_ids() => IDS_FROM.saturating_sub(1),
        _ => api.api().max,
    }
}
