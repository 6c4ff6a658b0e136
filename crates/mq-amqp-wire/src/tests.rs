//! The format by its bytes, and what is refused.

use bytes::{Bytes, BytesMut};

use crate::*;

fn take(bytes: &[u8]) -> Result<Option<Frame>, DecodeError> {
    Frame::take(&mut BytesMut::from(bytes), FRAME_BYTES_MIN)
}

fn every_value() -> Table {
    let inner = Table::from_iter([("void", Value::Void)]);
    let values = vec![
        Value::Bool(true),
        Value::I8(-1),
        Value::U8(255),
        Value::I16(-2),
        Value::U16(65_535),
        Value::I32(-3),
        Value::U32(u32::MAX),
        Value::I64(-4),
        Value::F32(0.5),
        Value::F64(-0.25),
        Value::Decimal(2, 314),
        "text".into(),
        Value::Timestamp(1_700_000_000),
        Value::Table(inner),
        Value::Bytes(Bytes::from_static(b"\xff\0")),
    ];
    Table::from_iter([("all", Value::Array(values))])
}

#[test]
fn a_method_skips_reserved_fields_and_packs_its_flags() {
    let bytes = b"\x01\0\x07\0\0\0\x14\0\x32\0\x0a\0\0\x01q\x0a\0\0\0\x07\x01nI\0\0\0\x09\xce";
    let method = Method::QueueDeclare {
        queue: "q".to_owned(),
        passive: false,
        durable: true,
        exclusive: false,
        auto_delete: true,
        no_wait: false,
        arguments: Table::from_iter([("n", Value::I32(9))]),
    };
    let mut out = BytesMut::new();
    write_method(&mut out, 7, &method);
    assert_eq!(out, bytes[..]);
    assert_eq!(take(bytes), Ok(Some(Frame { channel: 7, payload: Payload::Method(method) })));
    for length in 0..bytes.len() {
        assert_eq!(take(&bytes[..length]), Ok(None));
    }
}

#[test]
fn content_is_cut_into_frames_of_the_agreed_size() {
    let properties = Properties {
        headers: Some(every_value()),
        priority: Some(3),
        cluster_id: Some(Bytes::from_static(b"\xff")),
        ..Properties::default()
    };
    let mut out = BytesMut::new();
    write_content(&mut out, 1, &properties, &[7; 5000], 4096);
    let mut next = || Frame::take(&mut out, 4096).unwrap().map(|frame| frame.payload);
    let Some(Payload::Header { body_bytes: 5000, properties: bytes }) = next() else { panic!("no header") };
    assert_eq!(bytes[..2], [0b0010_1000, 0b0000_0100]);
    assert_eq!(Properties::read(bytes), Ok(properties));
    assert_eq!(next(), Some(Payload::Body(vec![7; 4088].into())));
    assert_eq!(next(), Some(Payload::Body(vec![7; 912].into())));
    assert_eq!(next(), None);
}

#[test]
fn a_long_text_is_cut_between_characters() {
    let close = |text| Method::ChannelClose { code: 404, text, class: 0, method: 0 };
    let mut out = BytesMut::new();
    write_method(&mut out, 1, &close("é".repeat(200)));
    assert_eq!(take(&out).unwrap().unwrap().payload, Payload::Method(close("é".repeat(127))));
}

#[test]
fn wrong_frames_are_refused() {
    let too_large = DecodeError::FrameTooLarge { size_bytes: (1 << 32) + 7, limit_bytes: 4096 };
    for (bytes, error) in [
        (&b"GET / HTTP"[..], DecodeError::UnknownFrame(b'G')),
        (b"\x03\0\x01\xff\xff\xff\xff", too_large),
        (b"\x08\0\0\0\0\0\0\0", DecodeError::FrameEnd(0)),
        (b"\x01\0\0\0\0\0\x04\0\x0a\0\x63\xce", DecodeError::UnknownMethod(10, 99)),
        (b"\x01\0\0\0\0\0\x05\0\x0a\0\x33\0\xce", DecodeError::Trailing(1)),
        (b"\x01\0\0\0\0\0\x08\0\x0a\0\x14\xff\xff\xff\xff\xce", DecodeError::CutShort),
        (b"\x01\0\0\0\0\0\x06\0\x0a\0\x3c\x01\xff\xce", DecodeError::NotText),
        (b"\x02\0\x01\0\0\0\x02\0\x3c\xce", DecodeError::CutShort),
    ] {
        assert_eq!(take(bytes), Err(error));
    }
}

#[test]
fn nesting_is_limited() {
    let nested = |depth| {
        let value = (1..depth).fold(Value::Void, |inner, _| Value::Array(vec![inner]));
        Table::from_bytes(Table::from_iter([("a", value)]).to_bytes())
    };
    assert!(nested(NESTING_MAX_COUNT).is_ok());
    assert_eq!(nested(NESTING_MAX_COUNT + 1), Err(DecodeError::TooDeep));
}

#[test]
fn a_table_that_is_cut_anywhere_is_refused() {
    let bytes = every_value().to_bytes();
    for length in 1..bytes.len() {
        assert_eq!(Table::from_bytes(bytes.slice(..length)), Err(DecodeError::CutShort));
    }
}

#[test]
fn removing_a_name_leaves_no_second_value_of_it() {
    let mut table = Table::from_iter([("a", Value::I8(1)), ("b", Value::Void), ("a", Value::I8(2))]);
    assert_eq!(table.remove("a"), Some(Value::I8(1)));
    assert_eq!(table, Table::from_iter([("b", Value::Void)]));
}
