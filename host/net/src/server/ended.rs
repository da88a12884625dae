//! The reasons for which a connection ends, and their log levels.

use std::time::Duration;
use std::{fmt, io};

use verbatim_protocol::api::{ApiKey, EncodeError};
use verbatim_protocol::frame::FrameError;
use verbatim_protocol::request::RequestError;

use super::account::NoRoom;

/// The reason why a connection ended, other than a normal close by either side.
#[derive(Debug, thiserror::Error)]
pub(super) enum Ended {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Encode(#[from] EncodeError),
    #[error(transparent)]
    NoRoom(#[from] NoRoom),
    #[error("no TLS connection: {}", .0)]
    Tls(io::Error),
    #[error("reading its first bytes failed: {0}")]
    Header(io::Error),
    #[error("{0}")]
    Unauthenticated(Box<Denial>),
    #[error("the client did not authenticate again in time")]
    Expired,
    #[error("neither authenticated nor a complete first request within {0:?}")]
    NoHandshake(Duration),
    #[error("replaced by another connection: it had not sent a request yet, or none for long")]
    GaveWay,
    #[error("idle for {0:?}")]
    Idle(Duration),
    #[error("too few bytes of a request were received within {0:?}")]
    Stalled(Duration),
    #[error("too few bytes of a response were read within {0:?}")]
    NotTaken(Duration),
    #[error("writing a response failed: {0}")]
    Write(io::Error),
    #[error("{} answered with a body of {}", .asked.name(), .answered.name())]
    WrongApi { asked: ApiKey, answered: ApiKey },
    #[error("{0}")]
    Service(String),
}

/// The reason why a client is not let in. The client itself does not learn it.
#[derive(Debug)]
pub(super) struct Denial {
    /// The user that it claims to be.
    pub(super) user: Option<String>,
    pub(super) reason: String,
    /// True if the client gets no response, because it would take an error as final.
    pub(super) is_temporary: bool,
}

impl Denial {
    pub(super) const WRONG: &str = "the user or the password is wrong";
    const USER_CHARS_MAX: usize = 128;

    pub(super) fn of(user: &str, reason: impl Into<String>) -> Self {
        Self { user: Some(user.chars().take(Self::USER_CHARS_MAX).collect()), ..Self::from(reason) }
    }
}

impl<T: Into<String>> From<T> for Denial {
    fn from(reason: T) -> Self {
        Self { user: None, reason: reason.into(), is_temporary: false }
    }
}

impl fmt::Display for Denial {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "authentication failed: {}", self.reason)?;
        self.user.iter().try_for_each(|user| write!(out, ", user=`{user}`"))
    }
}

impl From<Denial> for Ended {
    fn from(denial: Denial) -> Self {
        Self::Unauthenticated(Box::new(denial))
    }
}

impl Ended {
    /// Returns true for normal events: the peer disconnected, like clients that are stopped during a long
    /// poll, or was idle.
    pub(super) fn is_ordinary(&self) -> bool {
        match self {
            Self::Write(error)
            | Self::Tls(error)
            | Self::Header(error)
            | Self::Frame(FrameError::Io(error)) => matches!(
                error.kind(),
                io::ErrorKind::BrokenPipe
                    | io::ErrorKind::ConnectionReset
                    | io::ErrorKind::ConnectionAborted
                    | io::ErrorKind::NotConnected
                    // Some clients close TLS connections without saying so.
                    | io::ErrorKind::UnexpectedEof
            ),
            Self::Idle(_) => true,
            _ => false,
        }
    }

    /// Returns the message with escaped control characters. It may quote the peer, which must not be able to
    /// write lines to the log.
    pub(super) fn one_line(&self) -> String {
        let mut line = String::new();
        for letter in self.to_string().chars() {
            if letter.is_control() { line.extend(letter.escape_default()) } else { line.push(letter) }
        }
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_cannot_write_lines_of_the_log() {
        let error = Ended::Service("topic=`x\n2026 ERROR \u{1b}[31m\u{e4}`".to_owned());
        assert_eq!(error.one_line(), "topic=`x\\n2026 ERROR \\u{1b}[31m\u{e4}`");
    }
}
