//! Both validators accept and reject the same records.

use super::{RecordChecker, StreamValidator, ValidateOptions, slice};
use crate::batch::{BatchBuilder, HEADER_BYTES, NewRecord, RecordError};
use crate::{Batch, BatchError, Compression};
use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use std::io::BufReader;

type Field = Option<Vec<u8>>;
/// Timestamp, value and headers.
type Fields = (i64, Field, Vec<(String, Field)>);

/// Records, and the damage to their encoded bytes: some bytes are changed, cut off at the end, or appended.
#[derive(Clone, Debug)]
struct Damaged {
    records: Vec<Fields>,
    changes: Vec<(prop::sample::Index, u8)>,
    cut: Option<prop::sample::Index>,
    tail: Vec<u8>,
}

fn damaged() -> impl Strategy<Value = Damaged> {
    let field = || prop::option::of(prop::collection::vec(any::<u8>(), 0..200));
    let headers = prop::collection::vec((".{0,4}", field()), 0..3);
    let timestamp_ms = prop_oneof![8 => 0..1_000_i64, 1 => Just(crate::timestamp::TIMESTAMP_MS_MAX + 1)];
    let records = prop::collection::vec((timestamp_ms, field(), headers), 1..6);
    let changes = prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..3);
    let cut = prop_oneof![3 => Just(None), 1 => any::<prop::sample::Index>().prop_map(Some)];
    let tail = prop_oneof![3 => Just(Vec::new()), 1 => prop::collection::vec(any::<u8>(), 1..9)];
    (records, changes, cut, tail).prop_map(|(records, changes, cut, tail)| Damaged {
        records,
        changes,
        cut,
        tail,
    })
}

impl Damaged {
    fn batch(&self) -> Batch {
        let mut builder = BatchBuilder::new();
        for (timestamp_ms, value, headers) in &self.records {
            let headers: Vec<_> =
                headers.iter().map(|(key, value)| (key.as_str(), value.as_deref())).collect();
            let record = NewRecord {
                timestamp_ms: *timestamp_ms,
                key: None,
                value: value.as_deref(),
                headers: &headers,
            };
            builder.push(&record).expect("it fits");
        }
        let whole = builder.finish(Compression::None).to_bytes();
        let (header, records) = whole.split_at(HEADER_BYTES);
        let mut records = records.to_vec();
        for (at, byte) in &self.changes {
            let at = at.index(records.len());
            records[at] = *byte;
        }
        records.truncate(self.cut.map_or(records.len(), |cut| cut.index(records.len())));
        records.extend_from_slice(&self.tail);
        let mut bytes = BytesMut::from(header);
        bytes.extend_from_slice(&records);
        let length = u32::try_from(bytes.len() - 12).expect("it is small");
        bytes[8..12].copy_from_slice(&length.to_be_bytes());
        Batch::decode(bytes.freeze()).expect("the header is sound")
    }
}

/// The results of the slice validator and of the stream validator.
fn both_results(batch: &Batch, chunk_bytes: usize) -> [Result<super::CheckedRecords, BatchError>; 2] {
    let data: Bytes = batch.records_data();
    let checker =
        || RecordChecker::new(batch, &ValidateOptions { size_bytes_max: 0, decompressed_bytes_max: 0 });
    [
        slice::check_all(&data, checker()),
        StreamValidator::new(BufReader::with_capacity(chunk_bytes, &data[..]), Compression::None)
            .check_all(checker()),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn the_slice_validator_returns_what_the_stream_validator_returns(
        damaged in damaged(),
        chunk_bytes in prop_oneof![Just(1), 2..1_000_usize],
    ) {
        let [of_slice, of_stream] = both_results(&damaged.batch(), chunk_bytes);
        if let Err(BatchError::Record { number, error: RecordError::CutOff }) = of_slice {
            // The slice validator notices an incomplete record at its beginning. The stream validator may find another
            // error in the record first.
            let same_record = matches!(of_stream, Err(BatchError::Record { number: other, .. }) if other == number);
            prop_assert!(same_record, "{of_slice:?}, {of_stream:?}");
        } else {
            prop_assert_eq!(of_slice, of_stream);
        }
    }
}
