//! Particular encodings that random messages do not show.

use std::io::IoSlice;

use bytes::{Buf, Bytes};

use super::{receive, without_length};
use crate::consumer_protocol::{Assignment, Subscription, TopicPartition};
use crate::{
    ErrorCode, Frame, Records, RequestHeader, api_versions, fetch, heartbeat, metadata, produce,
    read_request, read_response, write_request, write_response,
};

fn fetched(parts: &[Bytes]) -> Frame {
    let partition = fetch::PartitionData { records: Some(Records(parts.to_vec())), ..Default::default() };
    let topic = fetch::FetchableTopicResponse { partitions: vec![partition], ..Default::default() };
    write_response::<fetch::Request>(12, 7, &fetch::Response { responses: vec![topic], ..Default::default() })
}

#[test]
fn large_parts_of_records_are_shared_and_small_ones_are_copied() {
    let parts = [vec![1; 4096], vec![2; 5000], vec![], vec![3; 4095]].map(Bytes::from);
    let frame = fetched(&parts);
    let mut slices = [IoSlice::new(&[]); 8];
    assert_eq!(frame.chunks_vectored(&mut slices[..2]), 2);
    assert_eq!(frame.chunks_vectored(&mut slices), 4);
    assert_eq!([slices[1].as_ptr(), slices[2].as_ptr()], [parts[0].as_ptr(), parts[1].as_ptr()]);
    assert_eq!(without_length(frame), without_length(fetched(&[parts.concat().into()])));
}

#[test]
fn a_frame_advances_by_any_count() {
    let frame = fetched(&[vec![1; 4096].into(), vec![2; 4096].into()]);
    let all = frame.clone().copy_to_bytes(frame.remaining());
    for count in 0..=all.len() {
        let mut rest = frame.clone();
        rest.advance(count);
        assert_eq!(rest.chunk().is_empty(), count == all.len());
        assert_eq!(rest.copy_to_bytes(rest.remaining()), all[count..]);
    }
}

#[test]
fn records_that_are_read_share_the_frame() {
    let frame = without_length(fetched(&[Bytes::from_static(b"ab"), Bytes::from_static(b"c")]));
    let (_, response) = read_response::<fetch::Request>(12, frame.clone()).unwrap();
    let Records(parts) = response.responses[0].partitions[0].records.as_ref().unwrap();
    assert_eq!(parts, &["abc"]);
    assert!(frame.as_ptr_range().contains(&parts[0].as_ptr()));
}

#[test]
fn none_is_written_as_empty_where_null_is_not_allowed() {
    let written = |version| without_length(write_request(version, 7, "", &metadata::Request::default()));
    assert_eq!(written(0), b"\0\x03\0\0\0\0\0\x07\0\0\0\0\0\0"[..]);
    assert_eq!(written(1), b"\0\x03\0\x01\0\0\0\x07\0\0\xff\xff\xff\xff"[..]);
}

#[test]
fn a_string_is_cut_between_characters_if_its_version_cannot_hold_it() {
    let request = heartbeat::Request { group_id: "é".repeat(20_000), ..Default::default() };
    let sent =
        |version| receive::<heartbeat::Request>(without_length(write_request(version, 7, "", &request)));
    assert_eq!(sent(3).unwrap().group_id, "é".repeat(16_383));
    assert_eq!(sent(4).unwrap(), request);
}

#[test]
fn a_null_client_id_is_empty() {
    let mut frame = Bytes::from_static(b"\0\x12\0\x63\0\0\0\x07\xff\xffrest");
    let expected = RequestHeader { key: 18, version: 99, correlation_id: 7, client_id: String::new() };
    assert_eq!(RequestHeader::read(&mut frame), Ok(expected));
    assert_eq!(frame, "rest");
}

#[test]
fn unknown_tags_and_trailing_bytes_are_skipped() {
    let rest = [&b"\x01\x05\x02hi"[..], b"\x02a\x021", b"\x02\0\0\x09\x01x", b"trailing"].concat();
    let request: api_versions::Request = read_request(3, rest.into(), 0).unwrap();
    assert_eq!((&*request.client_software_name, &*request.client_software_version), ("a", "1"));
}

#[test]
fn a_tag_of_a_later_version_is_unknown() {
    let response = produce::Response { node_endpoints: vec![Default::default()], ..Default::default() };
    let frame = without_length(write_response::<produce::Request>(10, 7, &response));
    assert_eq!(read_response::<produce::Request>(9, frame), Ok((7, produce::Response::default())));
}

#[test]
fn api_versions_answers_without_tags_in_its_header_and_without_tags_that_have_their_defaults() {
    let response =
        api_versions::Response { error_code: ErrorCode::UNSUPPORTED_VERSION, ..Default::default() };
    let frame = write_response::<api_versions::Request>(3, 7, &response);
    assert_eq!(without_length(frame), b"\0\0\0\x07\0\x23\x01\0\0\0\0\0"[..]);
}

#[test]
fn an_error_code_prints_its_name() {
    assert_eq!(format!("{0} {0:?}", ErrorCode(79)), "MEMBER_ID_REQUIRED MEMBER_ID_REQUIRED");
    assert_eq!(ErrorCode(-2).to_string(), "error code -2");
}

#[test]
fn the_consumer_protocol_is_written_in_version_0() {
    let subscription = Subscription { topics: vec!["t".to_owned()], ..Default::default() };
    assert_eq!(subscription.to_bytes(), b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff"[..]);
    assert_eq!(Subscription::from_bytes(subscription.to_bytes()), Ok(subscription));

    let assigned_partitions = vec![TopicPartition { topic: "t".to_owned(), partitions: vec![5] }];
    let assignment = Assignment { assigned_partitions, user_data: Some("u".into()) };
    assert_eq!(assignment.to_bytes(), b"\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x05\0\0\0\x01u"[..]);
    assert_eq!(Assignment::from_bytes(assignment.to_bytes()), Ok(assignment));
}

#[test]
fn a_subscription_of_a_future_version_is_read_as_far_as_it_is_known() {
    let bytes = Bytes::from_static(b"\0\x09\0\0\0\0\xff\xff\xff\xff\0\0\0\0\0\0\0\x05\0\x01rfuture");
    let expected = Subscription { generation_id: 5, rack_id: Some("r".to_owned()), ..Default::default() };
    assert_eq!(Subscription::from_bytes(bytes), Ok(expected));
}
