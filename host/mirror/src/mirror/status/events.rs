//! Sends the events of a mirror.

use parking_lot::Mutex;
use tokio::sync::broadcast;

use crate::mirror::state::Event;

/// Number of buffered events. A slower receiver loses the oldest ones.
const EVENTS_MAX: usize = 8_192;

/// The sender of events, or `None` once the mirror has ended.
#[derive(Debug)]
pub(super) struct Events(Mutex<Option<broadcast::Sender<Event>>>);

impl Events {
    pub(super) fn new() -> (Self, broadcast::Receiver<Event>) {
        let (sender, receiver) = broadcast::channel(EVENTS_MAX);
        (Self(Mutex::new(Some(sender))), receiver)
    }

    pub(super) fn send(&self, event: Event) {
        if let Some(sender) = self.0.lock().as_ref() {
            // There may be no receiver.
            let _ = sender.send(event);
        }
    }

    pub(super) fn close(&self) {
        self.0.lock().take();
    }
}
