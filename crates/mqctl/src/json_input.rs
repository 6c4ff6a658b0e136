//! Reads records as JSON objects, one per line (`produce -f json`).

use std::io::BufRead;

use mq_client::{ProducerRecord, v1::Record};
use mq_notation::{
    json_record::{CopyPlacement, Line},
    time::timestamp_ms,
};

use crate::input_format::{InputError, read_until};

/// Reads the next record; `None` at the end of the input. Empty lines are skipped. `number` is the record's number for
/// messages, from 1.
pub fn read(
    input: &mut impl BufRead,
    number: u64,
    placement: CopyPlacement,
) -> Result<Option<ProducerRecord>, InputError> {
    loop {
        let mut line = Vec::new();
        let ended = read_until(input, b"\n", &mut line, number)?;
        if !line.trim_ascii().is_empty() {
            let problem = |problem: String| InputError::BadJson { record: number, problem };
            let line = Line::parse(&line).map_err(problem)?;
            let partition = line.target_partition(placement);
            let Record { key, value, headers, timestamp, .. } = line.record;
            let timestamp_ms = timestamp.map(|time| timestamp_ms(Some(&time)));
            return Ok(Some(ProducerRecord { partition, key, value, headers, timestamp_ms }));
        }
        if !ended {
            return Ok(None);
        }
    }
}
