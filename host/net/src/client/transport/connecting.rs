//! Opens a TCP connection without waiting for the system to repeat a dropped attempt, which takes a second or longer.
//!
//! By default, a broker has room for 50 connections that it has yet to accept (`socket.listen.backlog.size`). After a switch, the
//! gateways connect for all their clients at once.

use std::io;
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

/// Longer than most round trips.
const INTERVAL: Duration = Duration::from_millis(250);
/// The further attempts of the whole process. They fit into a backlog, and a silent broker costs only this many more files.
const FURTHER_MAX: usize = 32;

pub(super) async fn connect(address: &str) -> io::Result<TcpStream> {
    static TURNS: Semaphore = Semaphore::const_new(FURTHER_MAX);
    let addresses = Vec::from_iter(lookup_host(address).await?);
    first_success(&TURNS, || TcpStream::connect(addresses.as_slice())).await
}

/// Makes further attempts beside the first one. Only that one reports an error, and may take as long as it needs.
async fn first_success<T, F: Future<Output = io::Result<T>>>(
    turns: &Semaphore,
    attempt: impl Fn() -> F,
) -> io::Result<T> {
    let further = async {
        loop {
            sleep(INTERVAL).await;
            let _turn = turns.acquire().await;
            if let Ok(Ok(connected)) = timeout(INTERVAL, attempt()).await {
                return connected;
            }
        }
    };
    tokio::select! {
        biased;
        result = attempt() => result,
        connected = further => Ok(connected),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Returns the number of the attempt that decides. Each has its duration in milliseconds, and true if it succeeds.
    async fn deciding(turns: usize, attempts: &[(u64, bool)]) -> Result<usize, String> {
        let made = Cell::new(0);
        let attempt = || async {
            let number = made.replace(made.get() + 1);
            let (ms, succeeds) = attempts.get(number).or(attempts.last()).copied().unwrap_or_default();
            sleep(Duration::from_millis(ms)).await;
            if succeeds { Ok(number) } else { Err(io::Error::other(number.to_string())) }
        };
        first_success(&Semaphore::new(turns), attempt).await.map_err(|error| error.to_string())
    }

    #[tokio::test(start_paused = true)]
    async fn a_further_attempt_replaces_only_a_silent_one() {
        let dropped = (3_000, true);
        let accepted = (1, true);
        let refused = (1, false);
        assert_eq!(deciding(1, &[dropped, dropped, refused, accepted]).await, Ok(3));
        assert_eq!(deciding(0, &[dropped, accepted]).await, Ok(0));
        assert_eq!(deciding(1, &[(100, true), accepted]).await, Ok(0));
        assert_eq!(deciding(1, &[(900, true)]).await, Ok(0));
        assert_eq!(deciding(1, &[refused, accepted]).await, Err("0".to_owned()));
    }
}
