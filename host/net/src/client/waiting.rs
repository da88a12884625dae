//! Passes responses, or the end of the connection, to the callers that wait for them.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio_rustls::rustls::AlertDescription;
use verbatim_protocol::frame::{self, FrameError};
use verbatim_protocol::response;

use super::diagnosis;
use super::error::ClientError;

pub(super) const ENDED_HERE: &str = "ended on this side";

/// The callers that wait for responses or, once the connection is closed, the reason.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    pub(super) responses: HashMap<i32, oneshot::Sender<Bytes>>,
    pub(super) closed: Option<String>,
    /// The TLS alert that closed the connection.
    pub(super) alert: Option<AlertDescription>,
}

/// Closes the connection unless the write was completed. The bytes after a partial frame would be
/// misinterpreted.
pub(super) struct WriteGuard<'a> {
    pub(super) waiting: &'a Mutex<Waiting>,
    pub(super) reason: Option<String>,
}

impl Drop for WriteGuard<'_> {
    fn drop(&mut self) {
        if let Some(reason) = &self.reason {
            close(self.waiting, reason);
        }
    }
}

pub(super) async fn read_responses(
    mut reader: crate::transport::Reader,
    waiting: Arc<Mutex<Waiting>>,
    bytes_max: usize,
) {
    let mut largest = 0;
    let reason = loop {
        let frame = match frame::read_next(&mut reader, bytes_max, largest).await {
            Ok(Some(frame)) => frame,
            Ok(None) => break "by the broker".to_owned(),
            Err(error) => {
                if let FrameError::Io(error) = &error {
                    let alert = diagnosis::alert(error);
                    waiting.lock().alert = alert;
                }
                break error.to_string();
            }
        };
        largest = largest.max(frame.len());
        let Some(correlation_id) = response::correlation_id(&frame) else {
            break format!("a response of {} bytes has no correlation id", frame.len());
        };
        let mut waiting = waiting.lock();
        match waiting.responses.remove(&correlation_id) {
            // The caller may have stopped waiting.
            Some(sender) => drop(sender.send(frame)),
            None => break format!("a response to correlation id {correlation_id}, which was not requested"),
        }
    };
    close(&waiting, &reason);
}

/// Marks the connection as closed for the first reason, and wakes all callers that wait.
pub(super) fn close(waiting: &Mutex<Waiting>, reason: &str) {
    let mut waiting = waiting.lock();
    waiting.closed.get_or_insert_with(|| reason.to_owned());
    waiting.responses.clear();
}

pub(super) fn closed(waiting: &Mutex<Waiting>) -> ClientError {
    let waiting = waiting.lock();
    ClientError::Closed { reason: waiting.closed.clone().unwrap_or_else(|| ENDED_HERE.to_owned()) }
}
