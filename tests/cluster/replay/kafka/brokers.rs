//! Blocking connections to the Kafka ports of a cluster, and which of them a request goes to.

use super::answer::{RETRIABLE, check, only};
use crate::replay::polling::connect;
use bytes::{Buf, Bytes};
use mq_kafka_wire::metadata::MetadataRequestTopic;
use mq_kafka_wire::{ErrorCode, Frame, Request, find_coordinator, metadata, read_response, write_request};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

pub(super) struct Brokers {
    pub(super) connections: Vec<Connection>,
    /// The index of the connection that [`Brokers::any`] has returned last.
    turn: usize,
}

pub(super) struct Connection {
    address: SocketAddr,
    socket: TcpStream,
    sent_count: i32,
}

impl Brokers {
    pub(super) fn connect(addresses: &[SocketAddr]) -> Brokers {
        let open = |&address| Connection { address, socket: connect(address), sent_count: 0 };
        Brokers { connections: addresses.iter().map(open).collect(), turn: 0 }
    }

    /// Each broker in turn, so that one must know what another has changed.
    pub(super) fn any(&mut self) -> &mut Connection {
        self.turn = (self.turn + 1) % self.connections.len();
        &mut self.connections[self.turn]
    }

    /// Describes a topic. Fails only with a retriable code.
    pub(super) fn metadata(&mut self, version: i16, topic: &str) -> Result<metadata::Response, ErrorCode> {
        let topic = MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() };
        let request = metadata::Request {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let response = self.any().call(version, &request);

        let topic = only(&response.topics);
        check_retriable(topic.error_code)?;
        for partition in &topic.partitions {
            check_retriable(partition.error_code)?;
        }
        Ok(response)
    }

    /// A partition's leader, or any broker if there is no such partition.
    pub(super) fn leader(&mut self, topic: &str, index: i32) -> Result<&mut Connection, ErrorCode> {
        let metadata = self.metadata(12, topic)?;
        let partitions = &only(&metadata.topics).partitions;
        let partition = partitions.iter().find(|partition| partition.partition_index == index);
        let leader_id = partition.map(|partition| partition.leader_id);
        match metadata.brokers.iter().find(|broker| Some(broker.node_id) == leader_id) {
            Some(broker) => Ok(self.at(&broker.host, broker.port)),
            None => Ok(self.any()),
        }
    }

    pub(super) fn coordinator(&mut self, group: &str) -> Result<&mut Connection, ErrorCode> {
        let request = find_coordinator::Request { key: group.to_owned(), ..Default::default() };
        let found = self.any().call(2, &request);
        check_retriable(found.error_code)?;
        check(found.error_code).expect("every group has a coordinator");
        Ok(self.at(&found.host, found.port))
    }

    fn at(&mut self, host: &str, port: i32) -> &mut Connection {
        let address = format!("{host}:{port}");
        let found = self.connections.iter_mut().find(|connection| connection.address.to_string() == address);
        found.unwrap_or_else(|| panic!("{address} is no broker of this cluster"))
    }
}

impl Connection {
    pub(super) fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.sent_count += 1;
        let frame = self.exchange(write_request(version, self.sent_count, "replay", request));
        let (correlation_id, response) =
            read_response::<R>(version, frame).expect("the response is well formed");
        assert_eq!(correlation_id, self.sent_count);
        response
    }

    fn exchange(&mut self, mut request: Frame) -> Bytes {
        self.socket.write_all(&request.copy_to_bytes(request.remaining())).expect("the connection is open");

        let mut size = [0; 4];
        self.socket.read_exact(&mut size).expect("the request is answered");
        let mut response = vec![0; u32::from_be_bytes(size) as usize];
        self.socket.read_exact(&mut response).expect("a frame is whole");
        response.into()
    }
}

/// Fails only with a retriable code. Any other error of a lookup must not pass for the answer to the step's request.
fn check_retriable(code: ErrorCode) -> Result<(), ErrorCode> {
    if RETRIABLE.contains(&code) { Err(code) } else { Ok(()) }
}
