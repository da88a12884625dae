//! Keeps librdkafka from losing all its connections at once when a gateway stops. It would then drop its brokers, and
//! could wait for one of them for ever in `send_offsets_to_transaction`.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;
use verbatim_switch::is_librdkafka;

/// The time in which a client connects to another gateway. It waits for a second or two before it tries.
const PAUSE: Duration = Duration::from_secs(5);

/// Returns true if an ApiVersions request comes from that library.
pub(crate) fn has_sent(request: &[u8]) -> bool {
    is_librdkafka(&String::from_utf8_lossy(request))
}

/// At a shutdown, closes librdkafka's connections to one of the brokers later than all others.
#[derive(Default)]
pub(crate) struct LastConnections(watch::Sender<bool>);

impl LastConnections {
    pub(crate) fn signal(&self) -> watch::Receiver<bool> {
        self.0.subscribe()
    }

    pub(crate) async fn close(&self, has_fragile_clients: bool) {
        if has_fragile_clients && !self.0.is_closed() {
            sleep(PAUSE).await;
        }
        self.0.send_replace(true);
    }
}
