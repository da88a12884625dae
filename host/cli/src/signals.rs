//! The signals that end a long-running command: SIGTERM, SIGINT, and SIGHUP, which is sent when its terminal closes.

use tokio::signal::unix::{Signal, SignalKind, signal};

/// The kernel's description of this process.
const STATUS: &str = "/proc/self/status";

pub(super) struct Signals {
    terminated: Signal,
    interrupted: Signal,
    /// `None` for a command started by `nohup`, which must outlive its terminal. A handler would prevent that.
    hung_up: Option<Signal>,
}

impl Signals {
    /// Starts handling the signals, so that they no longer end the process.
    pub(super) fn new() -> std::io::Result<Self> {
        // If the status cannot be read, assume that no signal is ignored.
        let ignores_hangup =
            ignores(&std::fs::read_to_string(STATUS).unwrap_or_default(), SignalKind::hangup());
        Ok(Self {
            terminated: signal(SignalKind::terminate())?,
            interrupted: signal(SignalKind::interrupt())?,
            hung_up: if ignores_hangup { None } else { Some(signal(SignalKind::hangup())?) },
        })
    }

    /// Waits for the next signal and returns its name.
    pub(super) async fn next(&mut self) -> &'static str {
        let hung_up = async {
            match &mut self.hung_up {
                Some(signal) => signal.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.terminated.recv() => "SIGTERM",
            _ = self.interrupted.recv() => "SIGINT",
            _ = hung_up => "SIGHUP",
        }
    }
}

/// Returns true if a process with this status ignores the signal. The line `SigIgn` contains a hexadecimal bit mask.
fn ignores(status: &str, signal: SignalKind) -> bool {
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    let place = u32::try_from(signal.as_raw_value()).ok().and_then(|number| number.checked_sub(1));
    place.and_then(|place| ignored.checked_shr(place)).is_some_and(|bits| bits & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_signals_are_bits() {
        let status = "Name:\tverbatim\nSigBlk:\tffffffffffffffff\nSigIgn:\t0000000000001001\nSigCgt:\t0\n";
        assert!(ignores(status, SignalKind::hangup()));
        assert!(!ignores(status, SignalKind::interrupt()) && !ignores(status, SignalKind::terminate()));
        assert!(!ignores("", SignalKind::hangup()) && !ignores("SigIgn:\tx", SignalKind::hangup()));
    }
}
