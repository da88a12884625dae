//! The connections of one client. Each leads to either gateway.

use std::collections::BTreeMap;

use bytes::{BufMut as _, Bytes};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::time::timeout;
use verbatim_fakes::Random;
use verbatim_protocol::messages::{ApiVersionsRequest, RequestHeader, ResponseHeader};
use verbatim_protocol::protocol::{Decodable as _, Encodable as _, HeaderVersion as _, Request};

use super::ENDLESS;
use crate::kafka::clients::Role;
use crate::kafka::{message, text};
use crate::live::gateways;
use crate::live::is_hurried;
use crate::system::{Ms, duration};

/// The time after which a client tries another connection, because its gateway is paused or cut off.
const GREETING_MAX: Ms = 1_000;

pub(super) struct Connections {
    role: Role,
    /// The time after which it closes a connection without a response.
    pub(super) timeout: Ms,
    random: Random,
    open: BTreeMap<u16, DuplexStream>,
    /// Rises across all connections.
    correlation_id: i32,
}

impl Connections {
    pub(super) const fn new(role: Role, timeout: Ms, random: Random) -> Self {
        Self { role, timeout, random, open: BTreeMap::new(), correlation_id: 0 }
    }

    pub(super) async fn call<R: Request>(
        &mut self,
        port: u16,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        self.connect(port).await?;
        let id = self.send(port, version, request).await?;
        self.receive::<R>(port, version, id).await
    }

    pub(super) async fn connect(&mut self, port: u16) -> Option<()> {
        if self.open.contains_key(&port) {
            return Some(());
        }
        self.open.insert(port, gateways::connect(self.random.index(2), port)?);
        let id = self.send(port, 0, &ApiVersionsRequest::default()).await?;
        self.read::<ApiVersionsRequest>(port, 0, id, GREETING_MAX).await.map(drop)
    }

    pub(super) fn close(&mut self, port: u16) {
        self.open.remove(&port);
    }

    /// Returns the correlation id, unless the connection has ended.
    pub(super) async fn send<R: Request>(&mut self, port: u16, version: i16, request: &R) -> Option<i32> {
        self.correlation_id += 1;
        let header = message!(RequestHeader {
            request_api_key: R::KEY,
            request_api_version: version,
            correlation_id: self.correlation_id,
            client_id: Some(text(&self.role.name())),
        });
        let mut body = Vec::new();
        let mut frame = Vec::new();
        header.encode(&mut body, R::header_version(version)).unwrap();
        request.encode(&mut body, version).unwrap();
        frame.put_u32(body.len().try_into().unwrap());
        frame.extend(body);
        if self.open.get_mut(&port)?.write_all(&frame).await.is_err() {
            self.close(port);
            return None;
        }
        Some(self.correlation_id)
    }

    /// Loses some responses with their connection, and many around a switch, so that retries cross it.
    pub(super) async fn receive<R: Request>(
        &mut self,
        port: u16,
        version: i16,
        id: i32,
    ) -> Option<R::Response> {
        let response = self.read::<R>(port, version, id, self.timeout).await?;
        let is_hurried = is_hurried();
        // A write that strands is harmless if it is a retry.
        if (is_hurried || self.timeout < ENDLESS) && self.random.one_in(if is_hurried { 6 } else { 20 }) {
            self.close(port);
            return None;
        }
        Some(response)
    }

    async fn read<R: Request>(&mut self, port: u16, version: i16, id: i32, limit: Ms) -> Option<R::Response> {
        let mut stream = self.open.remove(&port)?;
        let reading = async {
            let mut frame = vec![0; stream.read_u32().await?.try_into().unwrap()];
            stream.read_exact(&mut frame).await.map(|_| Bytes::from(frame))
        };
        let frame = &mut timeout(duration(limit), reading).await.ok()?.ok()?;
        self.open.insert(port, stream);
        let header = ResponseHeader::decode(frame, R::Response::header_version(version)).unwrap();
        assert_eq!(header.correlation_id, id, "{:?} gets the response to another request", self.role);
        let response = R::Response::decode(frame, version).unwrap();
        assert!(frame.is_empty(), "{:?} gets bytes after a response of API {}", self.role, R::KEY);
        Some(response)
    }
}
