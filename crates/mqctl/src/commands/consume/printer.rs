//! Prints records to stdout, up to the number asked for. A pipe or file gets their bytes; a terminal gets escapes for
//! the characters that would command it.

use std::{
    io::{self, BufWriter, IsTerminal, Write},
    ops::ControlFlow,
};

use anyhow::Context;
use mq_client::v1::{Record, TopicPartition};
use mq_types::printable::printable_json;

use super::at_offset;
use crate::{
    exit::usage,
    json,
    output::{NOT_PRINTED, Output},
    record_format::{JSON, RecordFormat, printable_record, timestamp_ms},
    session::Session,
};

/// The size of the output buffer, in bytes. The buffer is also flushed after each response.
const WRITE_BYTES: usize = 256 << 10;
/// Append times requested in one call.
const TIMES_PER_CALL: usize = 1_000;

pub(in crate::commands) struct Printer {
    out: BufWriter<io::Stdout>,
    /// The format of a record; `None`: JSON.
    format: Option<RecordFormat>,
    /// How many more records to print; `None`: all.
    remaining: Option<u64>,
    is_terminal: bool,
}

impl Printer {
    /// `format` is the argument of `-f`.
    pub(in crate::commands) fn new(
        format: &str,
        output: Output,
        count: Option<u64>,
    ) -> anyhow::Result<Printer> {
        let format = match output.is_json() || format == JSON {
            true => None,
            false => {
                Some(RecordFormat::parse(format).map_err(|error| usage(format!("-f {format}: {error}")))?)
            }
        };
        let out = BufWriter::with_capacity(WRITE_BYTES, io::stdout());
        Ok(Printer { out, format, remaining: count, is_terminal: io::stdout().is_terminal() })
    }

    /// The records of a response that are to be printed: those before `stop`, up to the count asked for.
    pub(super) fn select<'a>(&self, records: &'a [Record], stop: Option<i64>) -> &'a [Record] {
        let count = records.partition_point(|record| stop.is_none_or(|stop| record.offset < stop));
        let remaining =
            self.remaining.map_or(usize::MAX, |remaining| usize::try_from(remaining).unwrap_or(usize::MAX));
        &records[..count.min(remaining)]
    }

    /// Prints records of one partition. Returns `Break` once the count asked for is reached.
    pub(in crate::commands) async fn print(
        &mut self,
        session: &Session,
        named: &TopicPartition,
        records: &[Record],
    ) -> anyhow::Result<ControlFlow<()>> {
        let times = self.needed_append_times(session, named, records).await?;
        self.write(named, records, &times).context(NOT_PRINTED)
    }

    /// The bytes that a pipe would get for a record.
    pub(super) async fn formatted(
        &self,
        session: &Session,
        named: &TopicPartition,
        record: &Record,
    ) -> anyhow::Result<Vec<u8>> {
        let times = self.needed_append_times(session, named, std::slice::from_ref(record)).await?;
        let mut bytes = Vec::new();
        write_record(&mut bytes, self.format.as_ref(), named, record, times.first().copied())?;
        Ok(bytes)
    }

    /// The append times of the records; none if the format does not print them.
    async fn needed_append_times(
        &self,
        session: &Session,
        named: &TopicPartition,
        records: &[Record],
    ) -> anyhow::Result<Vec<i64>> {
        if self.format.as_ref().is_some_and(RecordFormat::has_append_time) {
            append_times(session, named, records).await
        } else {
            Ok(Vec::new())
        }
    }

    /// `appended_at_ms` has the append times of the records, if the format needs them.
    fn write(
        &mut self,
        named: &TopicPartition,
        records: &[Record],
        appended_at_ms: &[i64],
    ) -> io::Result<ControlFlow<()>> {
        for (i, record) in records.iter().enumerate() {
            if self.is_terminal && self.format.is_none() {
                let line = serde_json::to_string(&json::Record::new(&named.topic, named.partition, record))?;
                writeln!(self.out, "{}", printable_json(&line))?;
                continue;
            }
            let escaped = self.is_terminal.then(|| printable_record(record));
            let record = escaped.as_ref().unwrap_or(record);
            write_record(&mut self.out, self.format.as_ref(), named, record, appended_at_ms.get(i).copied())?;
        }
        self.out.flush()?;
        let Some(remaining) = &mut self.remaining else { return Ok(ControlFlow::Continue(())) };
        *remaining = remaining.saturating_sub(records.len() as u64); // usize is at most 64 bits wide
        Ok(if *remaining == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Writes a record in a format, or else as JSON.
fn write_record(
    out: &mut impl Write,
    format: Option<&RecordFormat>,
    TopicPartition { topic, partition, .. }: &TopicPartition,
    record: &Record,
    appended_at_ms: Option<i64>,
) -> io::Result<()> {
    if let Some(format) = format {
        return format.write(out, topic, *partition, record, appended_at_ms.unwrap_or(-1));
    }
    serde_json::to_writer(&mut *out, &json::Record::new(topic, *partition, record))?;
    out.write_all(b"\n")
}

/// The append time of each record of one partition, in ms since the Unix epoch; -1 if the record was deleted meanwhile.
/// Records do not carry this time, so the broker looks up each one: this is slow for many records.
async fn append_times(
    session: &Session,
    TopicPartition { topic, topic_id, partition }: &TopicPartition,
    records: &[Record],
) -> anyhow::Result<Vec<i64>> {
    let mut times = Vec::with_capacity(records.len());
    for records in records.chunks(TIMES_PER_CALL) {
        let asked = records.iter().map(|record| at_offset(topic, topic_id, *partition, record.offset));
        let found = session.wait_for(session.client.list_offsets(asked.collect())).await?;
        times.extend(found.iter().map(|found| timestamp_ms(found.timestamp.as_ref())));
    }
    Ok(times)
}
