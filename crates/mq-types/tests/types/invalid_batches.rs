//! Invalid batches: truncated, damaged, contradictory, huge and random ones. Each is rejected without a panic, and
//! without memory for what it only claims.

use crate::forge::{Forged, LIMITS, one_record, ordinary, with_true_checksum, with_true_length};
use bytes::{Bytes, BytesMut};
use mq_types::batch::{
    BatchBuilder, BatchError, HEADER_BYTES, NewRecord, ProducerIdentity, RecordError, RecordField,
    ValidateOptions, next_batch, validate, validate_with_gaps,
};
use mq_types::timestamp::{TIMESTAMP_MS_MAX, TIMESTAMP_MS_MIN};
use mq_types::{Batch, Compression, Offset, Term};
use proptest::prelude::*;

/// A record of `one_record(b"x")`: length 7, attributes, timestamp and offset delta 0, key null, value "x", no headers.
const RECORD: [u8; 8] = [14, 0, 0, 0, 1, 2, b'x', 0];

fn check(bytes: Bytes) -> Result<(), BatchError> {
    validate(&Batch::decode(bytes)?, &LIMITS).map(drop)
}

/// Reads all records as a consumer does, and returns their number or the first error.
fn read(bytes: Bytes) -> Result<usize, BatchError> {
    let mut count = 0;
    for record in Batch::decode(bytes)?.records(LIMITS.decompressed_bytes_max)? {
        record?;
        count += 1;
    }
    Ok(count)
}

fn record_error(bytes: &[u8]) -> RecordError {
    let forged = Forged::plain(1, bytes).bytes();
    let Err(BatchError::Record { number: 0, error }) = check(forged.clone()) else {
        panic!("{bytes:?} passed, or failed otherwise: {:?}", check(forged))
    };
    error
}

#[test]
fn a_truncated_batch_is_an_error() {
    for compression in Compression::ALL {
        let whole = ordinary(compression);
        for end in 0..whole.len() {
            let available_bytes = end as u64;
            let mut cut = whole.slice(..end);
            let error = Batch::decode(cut.clone()).unwrap_err();
            assert!(
                matches!(error, BatchError::Truncated { needed_bytes, available_bytes: available }
                    if available == available_bytes && needed_bytes > available_bytes),
                "{compression} cut at {end}: {error}"
            );
            let taken = next_batch(&mut cut);
            assert_eq!(taken, if end == 0 { Ok(None) } else { Err(error) });
            assert_eq!(cut.len(), end, "nothing is taken off after an error");
        }
    }
}

#[test]
fn truncated_records_are_an_error_even_with_a_right_length_and_checksum() {
    for compression in Compression::ALL {
        let whole = ordinary(compression);
        assert_eq!(check(whole.clone()), Ok(()));
        for end in HEADER_BYTES..whole.len() {
            let cut = with_true_length(BytesMut::from(&whole[..end]));
            assert!(check(cut.clone()).is_err(), "{compression} cut at {end}");
            assert!(read(cut).is_err() || compression != Compression::None, "{compression} cut at {end}");
        }
    }
}

#[test]
fn bytes_after_the_records_are_an_error() {
    for compression in Compression::ALL {
        for tail in [&[0][..], &[0; 9], b"\x28\xb5\x2f\xfd", b"\x04\x22\x4d\x18"] {
            let mut bytes = BytesMut::from(&ordinary(compression)[..]);
            bytes.extend_from_slice(tail);
            let hidden = with_true_length(bytes.clone());
            assert!(check(hidden.clone()).is_err(), "{compression} with {tail:?}");
            assert!(read(hidden).is_err(), "{compression} with {tail:?}");
            let excess_bytes = tail.len() as u64;
            assert_eq!(Batch::decode(bytes.freeze()), Err(BatchError::TrailingBytes { excess_bytes }));
        }
    }
}

#[test]
fn every_flipped_bit_is_rejected_except_in_fields_that_the_leader_sets() {
    for compression in Compression::ALL {
        let whole = ordinary(compression);
        for bit in 0..whole.len() * 8 {
            let mut flipped = BytesMut::from(&whole[..]);
            flipped[bit / 8] ^= 1 << (bit % 8);
            let set_by_leader = matches!(bit / 8, 0..8 | 12..16);
            let outcome = check(flipped.freeze());
            // Bit 7 is the sign bit of the base offset, which cannot be negative.
            assert_eq!(outcome.is_ok(), set_by_leader && bit != 7, "{compression}, bit {bit}: {outcome:?}");
        }
    }
}

#[test]
fn a_changed_batch_that_is_valid_can_be_read() {
    for compression in Compression::ALL {
        let whole = ordinary(compression);
        for bit in HEADER_BYTES * 8..whole.len() * 8 {
            let mut flipped = BytesMut::from(&whole[..]);
            flipped[bit / 8] ^= 1 << (bit % 8);
            let flipped = with_true_checksum(flipped);
            if check(flipped.clone()).is_ok() {
                assert_eq!(read(flipped), Ok(4), "{compression}, bit {bit}");
            } else {
                let _ = read(flipped);
            }
        }
    }
}

#[test]
fn wrong_header_fields_are_rejected_with_their_values() {
    let good = Forged::plain(1, &RECORD);
    assert_eq!(check(good.bytes()), Ok(()));
    let max = i32::MAX;
    let cases: Vec<(Forged, BatchError)> = vec![
        (Forged { magic: 1, ..good.clone() }, BatchError::Magic { magic: 1 }),
        (Forged { magic: 0xff, ..good.clone() }, BatchError::Magic { magic: -1 }),
        (
            Forged { record_count: 2, ..good.clone() },
            BatchError::Counts { record_count: 2, last_offset_delta: 0 },
        ),
        (
            Forged { record_count: -1, ..good.clone() },
            BatchError::Counts { record_count: -1, last_offset_delta: 0 },
        ),
        (
            Forged { record_count: 0, ..good.clone() },
            BatchError::Counts { record_count: 0, last_offset_delta: 0 },
        ),
        (
            Forged { last_offset_delta: -1, record_count: 0, ..good.clone() },
            BatchError::Counts { record_count: 0, last_offset_delta: -1 },
        ),
        (
            Forged { last_offset_delta: max, ..good.clone() },
            BatchError::Counts { record_count: 1, last_offset_delta: max },
        ),
        (Forged { base_offset: -1, ..good.clone() }, BatchError::BaseOffset { base_offset: -1 }),
        (Forged { base_offset: i64::MAX, ..good.clone() }, BatchError::BaseOffset { base_offset: i64::MAX }),
        (Forged { attributes: 5, ..good.clone() }, BatchError::UnknownCompression { number: 5 }),
        (Forged { attributes: 7, ..good.clone() }, BatchError::UnknownCompression { number: 7 }),
        (
            Forged { producer_id: 0, ..good.clone() },
            BatchError::Producer { id: 0, epoch: -1, base_sequence: -1 },
        ),
    ];
    for (forged, error) in cases {
        assert_eq!(check(forged.bytes()), Err(error), "{forged:?}");
    }
    for bit in 3..16 {
        let bits = 1 << bit;
        let forged = Forged { attributes: bits, ..good.clone() };
        assert_eq!(check(forged.bytes()), Err(BatchError::Attributes { bits }));
    }
}

#[test]
fn impossible_lengths_are_rejected() {
    for batch_length in [i32::MIN, -1, 0, 48] {
        let mut bytes = BytesMut::from(&ordinary(Compression::None)[..]);
        bytes[8..12].copy_from_slice(&batch_length.to_be_bytes());
        assert_eq!(Batch::decode(bytes.freeze()), Err(BatchError::Length { batch_length, least: 49 }));
    }
    let mut bytes = BytesMut::from(&ordinary(Compression::None)[..]);
    bytes[8..12].copy_from_slice(&i32::MAX.to_be_bytes());
    let available_bytes = bytes.len() as u64;
    let error = BatchError::Truncated { needed_bytes: i32::MAX as u64 + 12, available_bytes };
    assert_eq!(Batch::decode(bytes.freeze()), Err(error));
}

#[test]
fn from_parts_rejects_parts_that_do_not_match() {
    let batch = Batch::decode(ordinary(Compression::None)).unwrap();
    let (prefix, rest) = (*batch.prefix(), batch.rest().clone());
    assert_eq!(Batch::from_parts(prefix, rest.clone()), Some(batch));
    assert_eq!(Batch::from_parts(prefix, rest.slice(..rest.len() - 1)), None);
    assert_eq!(Batch::from_parts(prefix, rest.slice(..3)), None);
    assert_eq!(Batch::from_parts(prefix, Bytes::new()), None);
    assert_eq!(Batch::from_parts([0; 21], rest), None);
}

#[test]
fn a_header_without_its_two_billion_records_is_an_error() {
    let claim = Forged { record_count: i32::MAX, last_offset_delta: i32::MAX - 1, ..Forged::plain(1, &[]) };
    let cut_off = BatchError::Record { number: 0, error: RecordError::CutOff };
    assert_eq!(claim.bytes().len(), 61);
    assert_eq!((check(claim.bytes()), read(claim.bytes())), (Err(cut_off), Err(cut_off)));
    for compression in &Compression::ALL[1..] {
        let claim = Forged { attributes: u16::from(compression.number()), ..claim.clone() };
        assert!(check(claim.bytes()).is_err() && read(claim.bytes()).is_err(), "{compression}");
    }
}

#[test]
fn wrong_record_fields_are_rejected_with_their_values() {
    let field = |field, length, left_bytes| RecordError::FieldLength { field, length, left_bytes };
    assert_eq!(record_error(&[]), RecordError::CutOff);
    assert_eq!(record_error(&[1]), RecordError::Length { length: -1 });
    assert_eq!(record_error(&[0]), RecordError::Overrun);
    assert_eq!(record_error(&[0x80, 0x80, 0x80, 0x80, 0x80]), RecordError::Varint);
    assert_eq!(record_error(&[0xff, 0xff, 0xff, 0xff, 0x1f]), RecordError::Varint);
    assert_eq!(record_error(&[0xfe, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0]), RecordError::CutOff);
    assert_eq!(record_error(&[14, 1, 0, 0, 1, 2, b'x', 0]), RecordError::Attributes { bits: 1 });
    assert_eq!(
        record_error(&[14, 0, 0, 2, 1, 2, b'x', 0]),
        RecordError::OffsetDelta { found: 1, expected: 0 }
    );
    assert_eq!(
        record_error(&[14, 0, 0, 1, 1, 2, b'x', 0]),
        RecordError::OffsetDelta { found: -1, expected: 0 }
    );
    assert_eq!(record_error(&[14, 0, 0, 0, 3, 2, b'x', 0]), field(RecordField::Key, -2, 3));
    assert_eq!(record_error(&[14, 0, 0, 0, 1, 6, b'x', 0]), field(RecordField::Value, 3, 2));
    assert_eq!(record_error(&[14, 0, 0, 0, 1, 0, 0, 0]), RecordError::ExcessBytes { excess_bytes: 1 });
    assert_eq!(
        record_error(&[14, 0, 0, 0, 1, 1, 4, 0]),
        RecordError::HeaderCount { count: 2, left_bytes: 1 }
    );
    assert_eq!(
        record_error(&[14, 0, 0, 0, 1, 1, 1, 0]),
        RecordError::HeaderCount { count: -1, left_bytes: 1 }
    );
    assert_eq!(record_error(&[16, 0, 0, 0, 1, 1, 2, 1, 1]), field(RecordField::HeaderKey, -1, 1));
    assert_eq!(record_error(&[16, 0, 0, 0, 1, 1, 2, 0, 2]), field(RecordField::HeaderValue, 1, 0));
    assert_eq!(record_error(&[18, 0, 0, 0, 1, 1, 2, 2, 0xff, 1]), RecordError::HeaderKeyText);
    assert_eq!(record_error(&[18, 0, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80]), RecordError::CutOff);
    assert_eq!(record_error(&[6, 0, 0x80, 0x80, 0x80]), RecordError::Overrun);
}

#[test]
fn timestamps_outside_the_years_1_to_9999_are_rejected_in_headers_and_records() {
    // The record's timestamp delta is 1 ms, or -1 ms.
    let later = Forged::plain(1, &[14, 0, 2, 0, 1, 2, b'x', 0]);
    let earlier = Forged::plain(1, &[14, 0, 1, 0, 1, 2, b'x', 0]);
    let with_base = |forged: &Forged, base_timestamp_ms| Forged { base_timestamp_ms, ..forged.clone() };
    let of_record =
        |timestamp_ms| BatchError::Record { number: 0, error: RecordError::Timestamp { timestamp_ms } };
    let of_header = |field, timestamp_ms| BatchError::Timestamp { field, timestamp_ms };
    let (least, most) = (TIMESTAMP_MS_MIN, TIMESTAMP_MS_MAX);
    let microseconds = 1_700_000_000_000_000;
    let cases = [
        (with_base(&later, most - 1), Ok(())),
        (with_base(&earlier, least + 1), Ok(())),
        (with_base(&later, most), Err(of_record(most + 1))),
        (with_base(&earlier, least), Err(of_record(least - 1))),
        (with_base(&earlier, most + 1), Err(of_header("baseTimestamp", most + 1))),
        (with_base(&later, microseconds), Err(of_header("baseTimestamp", microseconds))),
        (Forged { max_timestamp_ms: most, ..later.clone() }, Ok(())),
        (Forged { max_timestamp_ms: i64::MAX, ..later.clone() }, Err(of_header("maxTimestamp", i64::MAX))),
        (Forged { max_timestamp_ms: i64::MIN, ..later.clone() }, Err(of_header("maxTimestamp", i64::MIN))),
    ];
    for (forged, expected) in cases {
        assert_eq!(check(forged.bytes()), expected, "{forged:?}");
        assert_eq!(read(forged.bytes()), Ok(1), "a batch that is stored already can be read: {forged:?}");
    }
    // The delta varint for 2^62 ms.
    let far = [&[32_u8, 0][..], &[0x80; 9], &[1, 0, 1, 2, b'x', 0]].concat();
    let far = Forged::plain(1, &far);
    assert!(matches!(
        check(far.bytes()),
        Err(BatchError::Record { error: RecordError::Timestamp { .. }, .. })
    ));
}

#[test]
fn two_records_with_the_same_offset_are_rejected() {
    let forged = Forged::plain(2, &RECORD.repeat(2));
    let error = RecordError::OffsetDelta { found: 0, expected: 1 };
    let error = BatchError::Record { number: 1, error };
    assert_eq!((check(forged.bytes()), read(forged.bytes())), (Err(error), Err(error)));
}

#[test]
fn gaps_between_offsets_can_be_read_but_are_rejected_from_clients() {
    let mut records = RECORD.repeat(2);
    records[3] = 4; // offset delta 2
    records[11] = 14; // offset delta 7
    let compacted = Forged { base_offset: 100, last_offset_delta: 9, ..Forged::plain(2, &records) };
    let batch = Batch::decode(compacted.bytes()).unwrap();
    let offsets: Vec<u64> = batch.records(0).unwrap().map(|record| record.unwrap().offset.0).collect();
    assert_eq!((offsets, batch.end_offset().0), (vec![102, 107], 110));
    let error = BatchError::Counts { record_count: 2, last_offset_delta: 9 };
    assert_eq!(check(compacted.bytes()), Err(error));

    for compression in Compression::ALL {
        let attributes = u16::from(compression.number());
        let emptied = Forged { attributes, last_offset_delta: 3, ..Forged::plain(0, &[]) };
        assert_eq!(read(emptied.bytes()), Ok(0), "{compression}");
    }
}

#[test]
fn the_size_is_checked_first() {
    let bytes = ordinary(Compression::None);
    let size_bytes = bytes.len() as u64;
    let batch = Batch::decode(bytes).unwrap();
    let limits = |max: u64| ValidateOptions { size_bytes_max: max as usize, ..LIMITS };
    assert!(validate(&batch, &limits(size_bytes)).is_ok());
    let error = BatchError::TooLarge { size_bytes, max_bytes: size_bytes - 1 };
    assert_eq!(validate(&batch, &limits(size_bytes - 1)), Err(error));
}

#[test]
fn decompression_bombs_hit_the_cap_with_every_codec() {
    let max_bytes = LIMITS.decompressed_bytes_max as u64;
    let bomb = one_record(&vec![0; 12 << 20]);
    for compression in &Compression::ALL[1..] {
        let data = compression.compress(&bomb).unwrap();
        let forged = Forged::compressed(*compression, 1, &data);
        let error = BatchError::DecompressedTooLarge { max_bytes };
        assert_eq!(check(forged.bytes()), Err(error), "{compression}");
        assert_eq!(read(forged.bytes()), Err(error), "{compression}");
    }
}

#[test]
fn records_may_decompress_to_the_cap_but_not_to_one_byte_more() {
    let records = one_record(&[7; 100_000]);
    for compression in &Compression::ALL[1..] {
        let data = compression.compress(&records).unwrap();
        let batch = Batch::decode(Forged::compressed(*compression, 1, &data).bytes()).unwrap();
        let limits = |cap| ValidateOptions { decompressed_bytes_max: cap, ..LIMITS };
        let checked = validate(&batch, &limits(records.len())).unwrap();
        assert_eq!(checked.records_bytes(), records.len() as u64, "{compression}");
        let max_bytes = records.len() as u64 - 1;
        let error = BatchError::DecompressedTooLarge { max_bytes };
        assert_eq!(validate(&batch, &limits(records.len() - 1)), Err(error), "{compression}");
    }
}

#[test]
fn a_header_key_is_checked_as_utf8_across_chunks() {
    // Compressed records are checked in chunks. The shifts put characters of 2 to 4 bytes across the ends of the
    // chunks.
    for shift in 0..4 {
        let text = "x".repeat(shift) + &"\u{e9}\u{20ac}\u{1d11e}".repeat(8_000);
        for (wrong_at, passes) in [(None, true), (Some(text.len() - 1), false), (Some(40_000), false)] {
            let mut records = headers_of(&text);
            if let Some(at) = wrong_at {
                let begin = records.len() - 1 - text.len();
                records[begin + at] = 0xff;
            }
            for compression in Compression::ALL {
                let data = compression.compress(&records).unwrap();
                let bytes = Forged::compressed(compression, 1, &data).bytes();
                let error = BatchError::Record { number: 0, error: RecordError::HeaderKeyText };
                let expected = if passes { Ok(()) } else { Err(error) };
                assert_eq!(check(bytes), expected, "{compression}, shift {shift}, wrong at {wrong_at:?}");
            }
        }
    }
}

#[test]
fn headers_are_limited_by_their_memory() {
    let (most, bytes_max) = (LIMITS.decompressed_bytes_max / 128, 256 << 10);
    let value = vec![0; bytes_max];
    let too_many = RecordError::TooManyHeaders { max_count: most as u32 };
    // The length of an empty key takes 1 byte, and that of the value 3.
    for (headers, expected) in [
        (vec![("", None); 1_025], Ok(())),
        (vec![("", None); most], Ok(())),
        (vec![("", None); most + 1], Err(BatchError::Record { number: 1, error: too_many })),
        (vec![("", Some(&value[3..])); 1], Ok(())),
        (vec![("", Some(&value[..bytes_max / 2])); 2], Ok(())),
    ] {
        for compression in Compression::ALL {
            let mut builder = BatchBuilder::new();
            // The limits are for each record alone, so the headers of the first record do not count for the second.
            for headers in [&headers[..1], &headers[..], &[]] {
                let record = NewRecord { headers, ..NewRecord::default() };
                builder.push(&record).unwrap();
            }
            let found = validate(&builder.finish(compression), &LIMITS).map(drop);
            assert_eq!(found, expected, "{compression}, {} headers", headers.len());
        }
    }
}

#[test]
fn a_large_zstd_window_takes_no_more_than_the_cap() {
    let key = "k".repeat(100_000);
    let records = headers_of(&key);
    for window_log in [23, 24, 27] {
        let mut encoder = zstd::stream::Encoder::new(Vec::new(), 1).unwrap();
        encoder.window_log(window_log).unwrap();
        std::io::Write::write_all(&mut encoder, &records[1..]).unwrap();
        // Only the second frame has the window.
        let data = [Compression::Zstd.compress(&records[..1]).unwrap(), encoder.finish().unwrap()].concat();
        let batch = Batch::decode(Forged::compressed(Compression::Zstd, 1, &data).bytes()).unwrap();
        validate(&batch, &LIMITS).unwrap();
        assert_eq!(batch.records(records.len()).unwrap().next().unwrap().unwrap().headers[0].key, key);
        let too_large = BatchError::DecompressedTooLarge { max_bytes: records.len() as u64 - 1 };
        assert_eq!(batch.records(records.len() - 1).err(), Some(too_large));
    }
}

/// One record with one header. Its key is followed only by the length field of the null value.
fn headers_of(key: &str) -> Vec<u8> {
    let mut builder = mq_types::batch::BatchBuilder::new();
    let headers = [(key, None)];
    builder.push(&mq_types::batch::NewRecord { headers: &headers, ..Default::default() }).unwrap();
    builder.finish(Compression::None).records_data().to_vec()
}

/// Random records in a batch with the right magic, length and checksum.
fn random_records() -> impl Strategy<Value = Bytes> {
    let records = prop::collection::vec(any::<u8>(), 0..200);
    let base_timestamp_ms = prop_oneof![2 => -9..9_i64, 1 => any::<i64>()];
    (records, 0..8_u16, 0..4_i32, base_timestamp_ms, any::<bool>()).prop_map(
        |(records, attributes, record_count, base_timestamp_ms, near)| {
            // Half of the cases begin like a record, so that more than the first field is read.
            let records =
                if near { [&[records.len() as u8 & 0x7e, 0, 0, 0], &records[..]].concat() } else { records };
            Forged { attributes, base_timestamp_ms, ..Forged::plain(record_count, &records) }.bytes()
        },
    )
}

proptest! {
    #[test]
    fn random_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let bytes = Bytes::from(bytes);
        prop_assert!(check(bytes.clone()).is_err());
        let _ = read(bytes);
    }

    #[test]
    fn random_records_never_panic_and_valid_ones_can_be_read(bytes in random_records()) {
        let outcome = check(bytes.clone());
        let count = read(bytes);
        prop_assert!(outcome.is_err() || count.is_ok(), "{outcome:?} but {count:?}");
    }
}

#[test]
fn gaps_are_valid_only_on_request_and_only_as_the_header_states_them() {
    let with_gaps = |batch: &Batch| validate_with_gaps(None, batch, &LIMITS).map(drop);
    for compression in Compression::ALL {
        let mut builder = BatchBuilder::new();
        for offset_delta in [2, 3, 9] {
            builder.skip_to(offset_delta);
            builder.push(&NewRecord { value: Some(&[0; 100]), ..NewRecord::default() }).unwrap();
        }
        let mut batch = builder.finish(compression);
        assert_eq!(with_gaps(&batch), Ok(()));
        assert!(matches!(check(batch.to_bytes()), Err(BatchError::Counts { .. })));

        let mut too_short = BytesMut::from(batch.to_bytes());
        too_short[26] = 8; // the low byte of lastOffsetDelta
        let error = RecordError::OffsetDelta { found: 9, expected: 4 };
        let too_short = Batch::decode(with_true_checksum(too_short)).unwrap();
        assert_eq!(with_gaps(&too_short), Err(BatchError::Record { number: 2, error }));

        batch.set_producer(Some(ProducerIdentity { id: 1, epoch: 0, base_sequence: 0 }));
        assert!(matches!(with_gaps(&batch), Err(BatchError::Counts { .. })));
    }

    assert_eq!(with_gaps(&Batch::padding(Offset(7), Batch::SPAN_MAX_COUNT)), Ok(()));
    for batch in [Batch::emptied(Offset(0), 5, Term(1)), Batch::padding(Offset(0), Batch::SPAN_MAX_COUNT + 1)]
    {
        assert!(matches!(with_gaps(&batch), Err(BatchError::Counts { .. })));
    }
}
