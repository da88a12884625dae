//! A consumer whose responses always wait at its gateway, for longer than any hold. It must not delay a switch.
//!
//! One that read nothing would be disconnected after 30 seconds, which may be before the switch.

use super::FETCH_VERSION;
use crate::gateway::wire::{Wire, fetch};
use crate::live::raw;
use anyhow::{Context as _, ensure};
use std::io::{self, Read as _};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use verbatim_protocol::messages::MetadataRequest;
use verbatim_tests::migration::live::Site;

const TOPIC: &str = "limited-large";
/// Together, they far exceed the buffers of the sockets.
const RECORDS: u64 = 20;
const RECORD_BYTES: u64 = 900_000;
/// The time for each record, so that a response takes 100 seconds. A gateway demands a sixteenth of it in 30 seconds.
const PAUSE: Duration = Duration::from_secs(5);

pub(super) struct SlowConsumer {
    /// The consumer is slow until this is dropped.
    brake: Sender<()>,
    reading: JoinHandle<anyhow::Result<()>>,
}

impl SlowConsumer {
    /// Returns once the gateway has begun the first response.
    pub(super) fn start(site: &Site) -> anyhow::Result<Self> {
        site.active().run(&format!("write {TOPIC} 0 {RECORDS} {RECORD_BYTES}"))?;
        let mut wire = raw::connect(&site.gateways[1])?;
        let (brake, braked) = mpsc::channel();
        ask(&mut wire)?;
        let first = length(&mut wire)?;
        ensure!(first > RECORDS * RECORD_BYTES, "the response has only {first} bytes");
        Ok(Self { brake, reading: thread::spawn(move || stay_behind(wire, first, &braked)) })
    }

    /// Reads all outstanding responses, which shows that the connection has lasted.
    pub(super) fn catch_up(self) -> anyhow::Result<()> {
        drop(self.brake);
        self.reading.join().ok().context("it has panicked")?
    }
}

/// Reads slowly, and sends the next requests before it reads the responses to the last ones.
fn stay_behind(mut wire: Wire, mut fetched: u64, brake: &Receiver<()>) -> anyhow::Result<()> {
    let mut is_slow = true;
    loop {
        let is_last = !is_slow;
        if !is_last {
            ask(&mut wire)?;
        }
        while fetched > 0 {
            is_slow = brake.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout);
            fetched -= skip(&mut wire, fetched.min(RECORD_BYTES))?;
        }
        let metadata = length(&mut wire)?;
        skip(&mut wire, metadata)?;
        if is_last {
            return Ok(());
        }
        fetched = length(&mut wire)?;
    }
}

fn ask(wire: &mut Wire) -> anyhow::Result<()> {
    wire.send(FETCH_VERSION, &fetch(TOPIC))?;
    wire.send(9, &MetadataRequest::default()).map(drop)
}

fn length(wire: &mut Wire) -> anyhow::Result<u64> {
    let mut length = [0; 4];
    wire.stream.read_exact(&mut length)?;
    Ok(u32::from_be_bytes(length).into())
}

fn skip(wire: &mut Wire, bytes: u64) -> anyhow::Result<u64> {
    let skipped = io::copy(&mut (&wire.stream).take(bytes), &mut io::sink())?;
    ensure!(skipped == bytes, "the gateway has closed the connection");
    Ok(bytes)
}
