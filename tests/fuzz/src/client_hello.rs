//! The first bytes from a TLS client of a RocketMQ listener.
//!
//! Only the type of the server name extension may be edited, and the transcript hash must cover the bytes that were
//! sent. The handshake must neither panic nor hang, and cannot succeed, since the input does not depend on the server's key.

use mq_broker::tls::fuzzing::{accept, edit_hello};

const RECORD_HEAD_BYTES: usize = 5;
const CHANGE_CIPHER_SPEC: &[u8] = &[20, 3, 3, 0, 1, 1];

/// Checks what holds for any bytes.
pub fn check(data: &[u8]) {
    let sent = data.get(RECORD_HEAD_BYTES..).unwrap_or_default();
    let mut parsed = sent.to_vec();
    let hashed = edit_hello(&mut parsed);
    let changed = Vec::from_iter((0..sent.len()).filter(|at| sent[*at] != parsed[*at]));
    match (hashed, changed.as_slice()) {
        (None, []) => {}
        (Some(hashed), &[first, last]) => {
            assert_eq!(sent[first..=last], [0, 0], "only the type of the server name is edited");
            assert_eq!(hashed, sent, "the hash covers what was sent");
        }
        _ => panic!("the bytes at {changed:?} were edited"),
    }

    assert!(accept(data).is_err());
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u16).to_be_bytes(), bytes].concat()
}

/// A record with a TLS 1.3 ClientHello for X25519, ECDSA and AES-128-GCM.
fn hello(name: &str, key_shares: &[u8]) -> Vec<u8> {
    let extension = |kind: u8, data: &[u8]| [vec![0, kind], sized(data)].concat();
    let versions = extension(43, &[2, 3, 4]);
    let groups = extension(10, &sized(&[0, 29]));
    let signatures = extension(13, &sized(&[4, 3, 5, 3]));
    let server_name = extension(0, &sized(&[vec![0], sized(name.as_bytes())].concat()));
    let extensions = [versions, groups, signatures, server_name, extension(51, &sized(key_shares))].concat();

    let body = [&[3, 3][..], &[7; 32], &[0, 0, 2, 0x13, 1, 1, 0], &sized(&extensions)].concat();
    let message = [vec![1, 0], sized(&body)].concat();
    [vec![22, 3, 1], sized(&message)].concat()
}

/// The first inputs: a valid and an invalid name, each also in a handshake that needs a second hello.
pub fn seeds() -> Vec<Vec<u8>> {
    let key_share = [vec![0, 29], sized(&[9; 32])].concat();
    let mut seeds = Vec::new();
    for name in ["example.org", "a:8081;b:8081"] {
        seeds.push(hello(name, &key_share));
        seeds.push([&hello(name, &[]), CHANGE_CIPHER_SPEC, &hello(name, &key_share)].concat());
    }

    for seed in &seeds {
        let outcome = accept(seed).map_err(|error| error.kind());
        assert_eq!(outcome, Err(std::io::ErrorKind::UnexpectedEof), "the server accepts the hello");
    }

    let mut tampered = hello("a:8081;b:8081", &key_share);
    edit_hello(&mut tampered[RECORD_HEAD_BYTES..]);
    let retry = [hello("a:8081;b:8081", &[]), tampered].concat();
    let outcome = accept(&retry).map_err(|error| error.kind());
    assert_eq!(outcome, Err(std::io::ErrorKind::InvalidData), "a hello that arrives edited is refused");
    seeds.push(retry);
    seeds
}
