//! Some clients send a list of addresses where TLS and HTTP/2 expect one host, and mq edits these bytes before
//! authentication. The tests pin which listeners reach that code.

use super::socket::{plain, tls};
use mq_tests::process::{Mqd, free_address, scratch};
use mq_tests::secured::Secured;
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use std::io::{Read, Write};
use std::net::SocketAddr;

const HOST: &[u8; 11] = b"example.org";
const LIST: &[u8; 11] = b"a:8081;b:81";
const HANDSHAKE_RECORD: u8 = 22;
const HEADERS_FRAME: u8 = 1;
const SETTINGS_FRAME: u8 = 4;
const WINDOW_UPDATE_FRAME: u8 = 8;

/// The optional listeners, with the variables that open them.
const OPTIONAL: [(&str, &str); 6] = [
    ("amqp", "MQ__AMQP__LISTEN"),
    ("http", "MQ__HTTP__LISTEN"),
    ("kafka", "MQ__KAFKA__LISTEN"),
    ("rocketmq", "MQ__ROCKETMQ__LISTEN"),
    ("classic", "MQ__ROCKETMQ_REMOTING__LISTEN"),
    ("zeromq", "MQ__ZEROMQ__LISTEN"),
];

/// The names and addresses of a broker's listeners.
struct Listeners(Vec<(&'static str, SocketAddr)>);

impl Listeners {
    /// Calls `start` with the environment that opens all optional listeners.
    fn open<T>(start: impl FnOnce(&[(&str, &str)]) -> T) -> (T, Listeners) {
        let listeners = OPTIONAL.map(|(name, _)| (name, free_address()));
        let values = listeners
            .map(|(name, at)| if name == "zeromq" { format!("{at}=orders") } else { at.to_string() });
        let environment =
            OPTIONAL.iter().zip(&values).map(|((_, variable), value)| (*variable, value.as_str()));
        (start(&Vec::from_iter(environment)), Listeners(listeners.into()))
    }

    fn matching(&self, test: &dyn Fn(SocketAddr) -> bool) -> String {
        Vec::from_iter(self.0.iter().filter(|(_, at)| test(*at)).map(|(name, _)| *name)).join(" ")
    }
}

/// Whether a ClientHello with this server name gets a ServerHello.
fn accepts_server_name(address: SocketAddr, name: &[u8; 11]) -> bool {
    let config =
        ClientConfig::builder_with_provider(mq_tls::provider()).with_safe_default_protocol_versions();
    let config = config.unwrap().with_root_certificates(RootCertStore::empty()).with_no_client_auth();
    let mut client = ClientConnection::new(config.into(), "placeholder".try_into().unwrap()).unwrap();
    let mut hello = Vec::new();
    client.write_tls(&mut hello).unwrap();
    let at = hello.windows(name.len()).position(|bytes| bytes == b"placeholder").unwrap();
    hello[at..at + name.len()].copy_from_slice(name);

    let mut socket = plain(address);
    let mut kind = [0];
    let answered = socket.write_all(&hello).and_then(|()| socket.read_exact(&mut kind));
    answered.is_ok() && kind == [HANDSHAKE_RECORD]
}

/// Whether an HTTP/2 request with this authority gets a response, and is not reset.
fn accepts_authority(mut stream: impl Read + Write, authority: &[u8]) -> bool {
    // POST, https, the path / and the authority
    let fields = [&[0x83, 0x87, 0x84, 0x01, authority.len() as u8], authority].concat();
    let settings = [0, 0, 0, SETTINGS_FRAME, 0, 0, 0, 0, 0];
    let headers = [0, 0, fields.len() as u8, HEADERS_FRAME, 5, 0, 0, 0, 1];
    let request = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &settings, &headers, &fields].concat();
    if stream.write_all(&request).is_err() {
        return false;
    }

    let mut head = [0; 9];
    while stream.read_exact(&mut head).is_ok() {
        let [0, 0, size_bytes, SETTINGS_FRAME | WINDOW_UPDATE_FRAME, ..] = head else {
            return matches!(head, [0, _, _, HEADERS_FRAME, _, 0, 0, 0, 1]);
        };
        stream.read_exact(&mut vec![0; size_bytes.into()]).unwrap();
    }
    false
}

#[test]
fn only_rocketmq_listeners_edit_a_hello_and_only_http2_listeners_an_authority() {
    let dir = scratch();
    let (broker, mut listeners) = Listeners::open(|environment| Secured::start(dir.path(), environment));
    listeners.0.extend([("grpc", broker.mqd.grpc), ("admin", broker.mqd.admin), ("peer", broker.peer)]);
    let with_name = |name| listeners.matching(&|at| accepts_server_name(at, name));
    assert_eq!(with_name(HOST), "amqp http kafka rocketmq classic grpc admin peer");
    assert_eq!(with_name(LIST), "rocketmq classic");

    let with_authority = |authority: &[u8]| {
        listeners.matching(&|at| accepts_authority(tls(at, &broker.certs, None), authority))
    };
    assert_eq!(with_authority(b"a:1,b:2"), "http rocketmq grpc");
    assert_eq!(with_authority(b"a:1.b:2"), "", "without the edit, the HTTP library rejects a second port");
}

#[test]
fn without_certificates_only_rocketmq_listeners_answer_a_hello() {
    let (mqd, mut listeners) = Listeners::open(Mqd::fresh);
    listeners.0.extend([("grpc", mqd.grpc), ("admin", mqd.admin)]);
    assert_eq!(listeners.matching(&|at| accepts_server_name(at, LIST)), "rocketmq classic");
}
