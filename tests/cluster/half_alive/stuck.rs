//! Broker 1 withdraws while a response cannot reach its client, which only waits.

use super::{AMQP_PORT, API_VERSIONS, KAFKA_PORT, Scene, address};
use mq_tests::network::Network;
use mq_wait::LONG;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;

const ROCKETMQ_PORT: u16 = 8081;
const CLASSIC_PORT: u16 = 9876;
const ZEROMQ_PORT: u16 = 5557;
/// Passes TCP's handshake, but none of the responses.
const TINY_MTU_BYTES: u32 = 96;
const HTTP_GET: &[u8] = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";
/// A request with a binary header and the unsupported code 106.
const CLASSIC_REQUEST: &[u8] = b"\0\0\0\x19\x01\0\0\x15\0\x6a\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\0";
const ZEROMQ_GREETING: [u8; 64] = {
    let mut greeting = [0; 64];
    greeting.split_at_mut(16).0.copy_from_slice(b"\xff\0\0\0\0\0\0\0\0\x7f\x03\x01NULL");
    greeting
};
/// For each port, a request that the broker answers without closing the connection.
const REQUESTS: [(u16, &[u8]); 6] = [
    (9650, HTTP_GET),
    (KAFKA_PORT, API_VERSIONS),
    (AMQP_PORT, b"AMQP\0\0\x09\x01"),
    (ROCKETMQ_PORT, HTTP_GET),
    (CLASSIC_PORT, CLASSIC_REQUEST),
    (ZEROMQ_PORT, &ZEROMQ_GREETING),
];

/// Sends each request, and returns the clients whose responses are stuck.
fn stuck_clients() -> (Scene, [TcpStream; REQUESTS.len()]) {
    let scene = Scene::with(|cluster| {
        cluster.hosts[0].environment.extend([
            ("MQ__ROCKETMQ__LISTEN", address(0, ROCKETMQ_PORT).to_string()),
            ("MQ__ROCKETMQ_REMOTING__LISTEN", address(0, CLASSIC_PORT).to_string()),
            ("MQ__ZEROMQ__LISTEN", format!("{}=t", address(0, ZEROMQ_PORT))),
        ]);
    });
    scene.network.drop_packets_above(0, TINY_MTU_BYTES);
    let clients = REQUESTS.map(|(port, request)| {
        let mut client = TcpStream::connect(address(0, port)).expect("small packets pass");
        client.set_read_timeout(Some(LONG)).expect("the timeout is not zero");
        client.write_all(request).expect("the broker reads");
        client
    });
    (scene, clients)
}

/// Waits for the end of each connection. Returns whether it has brought any data.
fn endings(clients: [TcpStream; REQUESTS.len()]) -> [Result<bool, ErrorKind>; REQUESTS.len()] {
    let read = |mut client: TcpStream| -> io::Result<bool> { Ok(client.read_to_end(&mut Vec::new())? > 0) };
    let readers = clients.map(|client| std::thread::spawn(move || read(client)));
    readers.map(|reader| reader.join().expect("a reader does not panic").map_err(|error| error.kind()))
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn each_port_resets_its_clients_if_small_packets_pass() {
    let (_scene, clients) = stuck_clients();
    assert_eq!(endings(clients), [Err(ErrorKind::ConnectionReset); REQUESTS.len()]);
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn each_port_closes_in_order_if_a_reset_could_be_lost() {
    let (mut scene, clients) = stuck_clients();
    scene.change_links(Network::cut, &[1, 2]);
    scene.cluster.wait_for(|cluster| {
        cluster
            .log(0)
            .contains("sends its clients to other brokers")
            .then_some(())
            .ok_or_else(|| cluster.log(0))
    });
    scene.network.drop_packets_above(0, 1_500);
    assert_eq!(endings(clients), [Ok(true); REQUESTS.len()]);
}
