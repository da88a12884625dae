//! The least work that reading or copying a topic needs, as a reference for benchmarks: one thread and one buffer.

use crate::client::FETCH_VERSIONS;
use crate::run::Cost;
use anyhow::{Context as _, ensure};
use bytes::{Bytes, BytesMut};
use rustix::time::{ClockId, clock_gettime};
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};
use verbatim_batch::{crc_matches, frames};
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::{FetchRequest, TopicName};
use verbatim_protocol::shape::Limits;
use verbatim_protocol::{request, response};

/// The sizes of a response and of a partition in it, which are those of a mirror.
const RESPONSE_BYTES: i32 = 16 << 20;
const PARTITION_BYTES: i32 = 4 << 20;

/// Fetches all partitions of a topic from their beginning.
#[derive(Debug)]
pub struct FetchLoop {
    stream: TcpStream,
    topic: TopicName,
    offsets: Vec<i64>,
    frame: Bytes,
}

impl FetchLoop {
    /// Connects to the leader of all partitions.
    ///
    /// # Errors
    /// Fails if it does not listen.
    pub fn connect(address: SocketAddr, topic: &str, partitions: u32) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address)?;
        let topic = TopicName(topic.to_owned().into());
        stream.set_nodelay(true)?;
        Ok(Self { stream, topic, offsets: vec![0; usize::try_from(partitions)?], frame: Bytes::new() })
    }

    /// Returns the number of offsets that were read.
    pub fn records(&self) -> i64 {
        self.offsets.iter().sum()
    }

    /// Fetches once, and passes the index and the whole batches of each partition with data to a function.
    ///
    /// # Errors
    /// Fails if the request or the function fails.
    pub fn fetch(&mut self, mut each: impl FnMut(usize, &[u8]) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let partition = |(index, offset): (i32, &i64)| {
            let partition = FetchPartition::default().with_partition(index).with_fetch_offset(*offset);
            partition.with_partition_max_bytes(PARTITION_BYTES)
        };
        let partitions = (0..).zip(&self.offsets).map(partition).collect();
        let topic = FetchTopic::default().with_topic(self.topic.clone()).with_partitions(partitions);
        let fetch =
            FetchRequest::default().with_max_wait_ms(500).with_min_bytes(1).with_max_bytes(RESPONSE_BYTES);
        let version = FETCH_VERSIONS.1;
        self.stream.write_all(&request::encode(version, 0, None, &fetch.with_topics(vec![topic]).into())?)?;
        let fetched = response::decode::<FetchRequest>(version, self.receive()?, Limits::RESPONSE)?;
        ensure!(fetched.error_code == 0, "Fetch answered {}", fetched.error_code);
        for partition in fetched.responses.iter().flat_map(|topic| &topic.partitions) {
            ensure!(partition.error_code == 0, "Fetch answered {}", partition.error_code);
            let index = usize::try_from(partition.partition_index)?;
            let records = partition.records.as_deref();
            let Some(last) = frames(records.unwrap_or_default()).last() else { continue };
            let next = last.header().and_then(|header| header.next_offset()).context("a damaged batch")?;
            *self.offsets.get_mut(index).context("an unknown partition")? = next;
            each(index, records.and_then(|records| records.get(..last.range().end)).unwrap_or_default())?;
        }
        Ok(())
    }

    fn receive(&mut self) -> anyhow::Result<Bytes> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let length = usize::try_from(i32::from_be_bytes(length))?;
        let mut buffer = BytesMut::from(std::mem::take(&mut self.frame));
        if buffer.len() < length {
            buffer = BytesMut::zeroed(length.next_power_of_two());
        }
        self.stream.read_exact(buffer.get_mut(..length).unwrap_or_default())?;
        self.frame = buffer.freeze();
        Ok(self.frame.slice(..length))
    }

    /// Reads this number of records and discards them.
    ///
    /// # Errors
    /// Fails if a request fails, or the records do not arrive.
    pub fn discard(self, records: u32) -> anyhow::Result<Cost> {
        self.measure(records, |_, _| Ok(()))
    }

    /// Reads this number of records, checks their checksums, and writes them to a file for each partition, without a flush.
    ///
    /// # Errors
    /// Fails as [`Self::discard`] does, or if a checksum is wrong or a write fails.
    pub fn relay(self, records: u32) -> anyhow::Result<Cost> {
        let files = self.offsets.iter().map(|_| tempfile::tempfile()).collect::<Result<Vec<File>, _>>()?;
        self.measure(records, |index, batches| {
            ensure!(frames(batches).all(|frame| crc_matches(frame.bytes())), "a wrong checksum");
            Ok(files.get(index).context("an unknown partition")?.write_all(batches)?)
        })
    }

    fn measure(
        mut self,
        records: u32,
        mut each: impl FnMut(usize, &[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<Cost> {
        let processor_time = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime));
        let began = Instant::now();
        let before = processor_time()?;
        while self.records() < i64::from(records) {
            ensure!(
                began.elapsed() < Duration::from_secs(240),
                "only {} records have arrived",
                self.records()
            );
            self.fetch(&mut each)?;
        }
        let cpu_seconds = processor_time()?.saturating_sub(before).as_secs_f64();
        Ok(Cost { seconds: began.elapsed().as_secs_f64(), cpu_seconds, peak_kib: 0 })
    }
}
