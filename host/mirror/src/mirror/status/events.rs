//! Sends the events of a mirror.

use std::sync::Mutex;

use tokio::sync::broadcast;

use crate::lock;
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
        if let Some(sender) = lock(&self.0).as_ref() {
            // There may be no receiver.
            let _ = sender.send(event);
        }
    }

    pub(super) fn close(&self) {
        lock(&self.0).take();
    }
}
