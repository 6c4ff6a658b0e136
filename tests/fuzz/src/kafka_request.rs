//! A frame from a Kafka client, without its length.
//!
//! Reading it must not panic, nor allocate what it claims. A request that was read can be written, and what was written
//! is read and written again without a change.

use bytes::{Buf, Bytes};
use mq_kafka_wire::{Frame, Request, RequestHeader, for_each_api, read_request, write_request};

/// Low enough for the fuzzer to reach it.
const ELEMENTS_MAX: usize = 1_000;

/// Checks what holds for any frame.
pub fn check(data: &[u8]) {
    let mut rest = Bytes::copy_from_slice(data);
    let Ok(header) = RequestHeader::read(&mut rest) else { return };
    for_each_api!(api => if header.key == api::KEY {
        check_request::<api::Request>(&header, rest.clone());
    });
}

/// The first inputs: the default request of every API, in its oldest and its newest version.
pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = vec![Vec::new()];
    for_each_api!(api => for version in [*api::API.versions.start(), *api::API.versions.end()] {
        seeds.push(without_length(write_request(version, 1, "fuzz", &api::Request::default())).to_vec());
    });
    seeds
}

fn check_request<R: Request>(header: &RequestHeader, rest: Bytes) {
    let read = |rest| read_request::<R>(header.version, rest, ELEMENTS_MAX);
    let write = |request| {
        without_length(write_request(header.version, header.correlation_id, &header.client_id, request))
    };
    let Ok(request) = read(rest) else { return };
    let written = write(&request);
    let mut rest = written.clone();
    assert_eq!(RequestHeader::read(&mut rest).as_ref(), Ok(header));
    let again = read(rest).expect("what was written can be read");
    // Bytes are compared, because a request with a NaN in it does not equal itself.
    assert_eq!(write(&again), written);
}

fn without_length(mut frame: Frame) -> Bytes {
    assert_eq!(frame.get_u32() as usize, frame.remaining());
    frame.copy_to_bytes(frame.remaining())
}
