//! A connection that sends any version of any request, and reads responses only when it is told to.

use super::scene::PATIENCE;
use anyhow::ensure;
use bytes::Bytes;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::ops::RangeInclusive;
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::{
    ApiVersionsRequest, FetchRequest, ProduceRequest, ProduceResponse, RequestHeader, ResponseHeader,
    TopicName,
};
use verbatim_protocol::protocol::{Decodable, Encodable, HeaderVersion as _, Request};
use verbatim_tests::exact::batch;

pub(crate) struct Wire {
    pub(crate) stream: TcpStream,
    pub(crate) client_id: &'static str,
    sent: i32,
}

impl Wire {
    pub(crate) fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        Ok(Self { stream, client_id: "", sent: 0 })
    }

    pub(crate) fn call<R: Request>(&mut self, version: i16, request: &R) -> anyhow::Result<R::Response> {
        let id = self.send(version, request)?;
        self.receive::<R>(version, id)
    }

    /// Sends a request, and returns its correlation id.
    pub(crate) fn send<R: Request>(&mut self, version: i16, request: &R) -> anyhow::Result<i32> {
        self.send_body::<R>(version, &encoded(version, request)?)
    }

    pub(crate) fn send_body<R: Request>(&mut self, version: i16, body: &[u8]) -> anyhow::Result<i32> {
        let frame = self.next_frame::<R>(version, body)?;
        self.stream.write_all(&frame)?;
        Ok(self.sent)
    }

    /// Sends a request several times in one write, so that the copies arrive together. Returns their correlation ids.
    pub(crate) fn send_together<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        count: usize,
    ) -> anyhow::Result<RangeInclusive<i32>> {
        let first = self.sent + 1;
        let body = encoded(version, request)?;
        let frames = (0..count).map(|_| self.next_frame::<R>(version, &body));
        let frames = frames.collect::<anyhow::Result<Vec<_>>>()?;
        self.stream.write_all(&frames.concat())?;
        Ok(first..=self.sent)
    }

    fn next_frame<R: Request>(&mut self, version: i16, body: &[u8]) -> anyhow::Result<Vec<u8>> {
        self.sent += 1;
        let header = header((R::KEY, version), self.sent).with_client_id(Some(self.client_id.into()));
        framed(&encoded(R::header_version(version), &header)?, body)
    }

    /// Reads the next response, which must have this correlation id.
    pub(crate) fn receive<R: Request>(&mut self, version: i16, id: i32) -> anyhow::Result<R::Response> {
        decoded(version, self.receive_body::<R>(version, id)?)
    }

    pub(crate) fn receive_body<R: Request>(&mut self, version: i16, id: i32) -> anyhow::Result<Bytes> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let mut frame = vec![0; i32::from_be_bytes(length).try_into()?];
        self.stream.read_exact(&mut frame)?;
        let mut frame = Bytes::from(frame);
        let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version))?;
        ensure!(header.correlation_id == id);
        Ok(frame)
    }

    /// Closes the client's half of the connection, so that [`Self::ends`] can show when the peer has finished.
    pub(crate) fn stop_sending(&self) -> anyhow::Result<()> {
        Ok(self.stream.shutdown(Shutdown::Write)?)
    }

    /// Returns true if the peer closes the connection without sending anything more.
    pub(crate) fn ends(&mut self) -> bool {
        self.stream
            .read(&mut [0])
            .map_or_else(|error| error.kind() == ErrorKind::ConnectionReset, |read| read == 0)
    }
}

pub(crate) fn frame(api: (i16, i16), header_version: i16, id: i32, body: &[u8]) -> anyhow::Result<Vec<u8>> {
    framed(&encoded(header_version, &header(api, id))?, body)
}

fn header((key, version): (i16, i16), id: i32) -> RequestHeader {
    RequestHeader::default()
        .with_request_api_key(key)
        .with_request_api_version(version)
        .with_correlation_id(id)
}

fn framed(header: &[u8], body: &[u8]) -> anyhow::Result<Vec<u8>> {
    Ok([&i32::try_from(header.len() + body.len())?.to_be_bytes(), header, body].concat())
}

pub(crate) fn encoded(version: i16, message: &impl Encodable) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    message.encode(&mut bytes, version)?;
    Ok(bytes)
}

pub(crate) fn decoded<T: Decodable>(version: i16, mut body: Bytes) -> anyhow::Result<T> {
    let message = T::decode(&mut body, version)?;
    ensure!(body.is_empty(), "{} bytes follow the response", body.len());
    Ok(message)
}

pub(crate) fn name(topic: &str) -> TopicName {
    TopicName(topic.to_owned().into())
}

pub(crate) fn greeting(software: &'static str, release: &'static str) -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(software.into())
        .with_client_software_version(release.into())
}

/// Returns a request with one value for each of the first partitions of a topic.
pub(crate) fn produce(topic: &str, values: &[&str]) -> anyhow::Result<ProduceRequest> {
    let mut topic = TopicProduceData::default().with_name(name(topic));
    for (index, value) in (0..).zip(values) {
        let records = Some(batch(0, -1, &[value])?.into());
        topic.partition_data.push(PartitionProduceData::default().with_index(index).with_records(records));
    }
    Ok(ProduceRequest::default().with_acks(-1).with_timeout_ms(120_000).with_topic_data(vec![topic]))
}

/// Returns the partitions of a response with their error codes, in ascending order.
pub(crate) fn codes(response: &ProduceResponse) -> Vec<(i32, i16)> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let mut codes = Vec::from_iter(partitions.map(|one| (one.index, one.error_code)));
    codes.sort_unstable();
    codes
}

/// Returns a request for the whole first partition of a topic.
pub(crate) fn fetch(topic: &str) -> FetchRequest {
    let partitions = vec![FetchPartition::default().with_partition_max_bytes(i32::MAX)];
    FetchRequest::default()
        .with_topics(vec![FetchTopic::default().with_topic(name(topic)).with_partitions(partitions)])
}
