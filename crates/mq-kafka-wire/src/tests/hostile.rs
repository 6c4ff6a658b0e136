//! Bytes that no honest peer sends are refused, with an error that says where.

use bytes::Bytes;

use super::random::message;
use super::{Random, receive, without_length};
use crate::consumer_protocol::Subscription;
use crate::{
    Request, RequestHeader, delete_groups, fetch, for_each_api, metadata, produce, read_request,
    read_response, write_request, write_response,
};

/// The error for what follows the header of a request.
fn refusal<R: Request + Random>(version: i16, rest: &[u8]) -> String {
    read_request::<R>(version, Bytes::copy_from_slice(rest), usize::MAX).unwrap_err().to_string()
}

#[test]
fn a_message_that_is_cut_anywhere_is_refused() {
    for_each_api!(api => cut_everywhere::<api::Request>());
}

fn cut_everywhere<R: Request<Response: Random> + Random>() {
    for version in R::API.versions {
        let seed = version as u64;
        let request = without_length(write_request::<R>(version, 7, "test", &message(version, seed)));
        for end in 0..request.len() {
            assert!(receive::<R>(request.slice(..end)).is_err(), "{} {version}, cut at {end}", R::API.name);
        }
        let response = without_length(write_response::<R>(version, 7, &message(version, seed)));
        for end in 0..response.len() {
            let read = read_response::<R>(version, response.slice(..end));
            assert!(read.is_err(), "{} {version}, cut at {end}", R::API.name);
        }
    }
}

#[test]
fn no_changed_byte_makes_the_reader_panic() {
    for_each_api!(api => change_everywhere::<api::Request>());
}

fn change_everywhere<R: Request + Random>() {
    for version in R::API.versions {
        let mut rest = without_length(write_request::<R>(version, 7, "", &message(version, version as u64)));
        RequestHeader::read(&mut rest).unwrap();
        for position in 0..rest.len() {
            for byte in [0, 0x7f, 0x80, 0xff] {
                let mut changed = rest.to_vec();
                changed[position] = byte;
                let _ = read_request::<R>(version, changed.into(), usize::MAX);
            }
        }
    }
}

#[test]
fn a_count_beyond_the_bytes_is_refused() {
    assert_eq!(
        refusal::<metadata::Request>(1, b"\x7f\xff\xff\xff\0\0"),
        "cannot read Request.topics: expected 2147483647 elements, but 2 bytes are left"
    );
    assert_eq!(
        refusal::<metadata::Request>(9, b"\0\xff\xff\xff\xff\x0f"),
        "cannot read Request.topics: expected 4294967294 elements, but 0 bytes are left"
    );
    assert_eq!(
        refusal::<metadata::Request>(9, b"\xff\xff\xff\xff\x0f"),
        "cannot read tagged fields: expected 1 bytes, but 0 are left"
    );
    assert!(Subscription::from_bytes(Bytes::from_static(b"\0\0\x7f\xff\xff\xff")).is_err());
}

#[test]
fn a_length_beyond_the_bytes_is_refused() {
    assert_eq!(
        refusal::<produce::Request>(0, b"\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\x01\0\0\0\0\x7f\xff\xff\xffabc"),
        "cannot read PartitionProduceData.records: expected 2147483647 bytes, but 3 are left"
    );
}

#[test]
fn null_is_refused_where_the_version_does_not_allow_it() {
    let null = Bytes::from_static(b"\xff\xff\xff\xff");
    assert_eq!(read_request::<metadata::Request>(1, null.clone(), 0).unwrap().topics, None);
    assert_eq!(
        refusal::<metadata::Request>(0, &null),
        "cannot read Request.topics: expected a length of 0 or more, but found -1"
    );
    assert!(refusal::<metadata::Request>(1, b"\xff\xff\xff\xfe").contains("found -2"));
}

#[test]
fn a_varint_beyond_32_bits_is_refused() {
    assert!(refusal::<metadata::Request>(9, b"\0\x80\x80\x80\x80\x10").ends_with("at most 32 bits"));
    assert!(refusal::<metadata::Request>(9, b"\0\x80\x80\x80\x80\x80\0").ends_with("at most 5 bytes"));
}

#[test]
fn a_string_that_is_not_utf8_is_refused() {
    assert_eq!(
        refusal::<metadata::Request>(1, b"\0\0\0\x01\0\x02\xc3\x28"),
        "cannot read MetadataRequestTopic.name: expected UTF-8"
    );
    let error = RequestHeader::read(&mut Bytes::from_static(b"\0\x03\0\0\0\0\0\x07\0\x01\xff")).unwrap_err();
    assert_eq!(error.to_string(), "cannot read the header: expected UTF-8");
}

#[test]
fn a_tagged_field_cannot_reach_beyond_its_size() {
    let mut frame = without_length(write_request(12, 7, "", &fetch::Request::default())).to_vec();
    frame.pop();
    frame.extend(b"\x01\0\x02\x04abc");
    let error = receive::<fetch::Request>(frame.into()).unwrap_err();
    assert_eq!(error.to_string(), "cannot read Request.cluster_id: expected 3 bytes, but 1 are left");
}

#[test]
fn the_limit_of_elements_is_for_all_arrays_together() {
    let topic = fetch::FetchTopic { partitions: vec![Default::default(); 3], ..Default::default() };
    let request = fetch::Request { topics: vec![topic; 2], ..Default::default() };
    let mut rest = without_length(write_request(12, 7, "", &request));
    RequestHeader::read(&mut rest).unwrap();
    assert_eq!(read_request(12, rest.clone(), 8), Ok(request));
    assert_eq!(
        read_request::<fetch::Request>(12, rest, 7).unwrap_err().to_string(),
        "cannot read FetchTopic.partitions: expected at most 7 elements in all arrays together"
    );
}

#[test]
fn a_version_that_the_table_lacks_is_refused() {
    assert_eq!(
        refusal::<delete_groups::Request>(3, b"\0\x01\0"),
        "cannot read the header: expected a version of DeleteGroups in 0..=2, not 3"
    );
    assert!(Subscription::from_bytes(Bytes::from_static(b"\xff\xff\0\0\0\0\0\0\0\0")).is_err());
}
