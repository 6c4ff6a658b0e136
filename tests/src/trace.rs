//! Checks the system calls of a broker: no acknowledgement may leave before the sync that covers its record has
//! returned.
//!
//! `strace` parses the trace, `http2` finds the broker's responses in it, and this module compares the two. The layout
//! of the files does not matter: a record is durable when a file that its bytes were written to has been synced by a
//! call that began after the write had returned.

pub mod http2;
pub mod strace;

use std::collections::BTreeMap;
use strace::Call;

/// A record that was acknowledged to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledged {
    /// The last bytes of the record, which no other record has.
    pub marker: Vec<u8>,
    /// The line of the trace on which the broker began to send the acknowledgement.
    pub sent_at: usize,
}

/// An acknowledgement that left too early.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EarlyAck {
    /// The record was written to no file before it was acknowledged.
    #[error("{marker}: acknowledged at line {sent_at} of the trace, and written to no file before")]
    NotWritten {
        /// The record.
        marker: String,
        /// The line on which the acknowledgement began to leave.
        sent_at: usize,
    },
    /// The record was written, but no sync that covers it had returned.
    #[error(
        "{marker}: acknowledged at line {sent_at} of the trace, written at line {written_at} to {file}, which no \
         sync had covered by then"
    )]
    NotSynced {
        /// The record.
        marker: String,
        /// The line on which the acknowledgement began to leave.
        sent_at: usize,
        /// The line on which the write returned.
        written_at: usize,
        /// The file that was written.
        file: String,
    },
}

/// Finds the first acknowledgement that left too early. `begin` and `end` enclose the unique part of each marker, and
/// appear nowhere else. Returns the number of acknowledgements in order: all, or those before the early one.
pub fn check(
    calls: &[Call],
    acknowledged: &[Acknowledged],
    begin: &[u8],
    end: u8,
) -> Result<usize, (usize, EarlyAck)> {
    let mut writes: BTreeMap<Vec<u8>, Vec<&Call>> = BTreeMap::new();
    let mut syncs: Vec<&Call> = Vec::new();
    for call in calls {
        if call.is_sync() {
            syncs.push(call);
        } else if call.is_to_a_file() {
            for marker in markers(&content(call), begin, end) {
                writes.entry(marker.to_vec()).or_default().push(call);
            }
        }
    }
    let mut in_order: Vec<&Acknowledged> = acknowledged.iter().collect();
    in_order.sort_by_key(|record| record.sent_at);
    for (before, record) in in_order.iter().enumerate() {
        let sent_at = record.sent_at;
        let writes = writes.get(record.marker.as_slice()).map_or(&[][..], Vec::as_slice);
        let covers = |write: &Call, sync: &Call| {
            sync.result == 0 && sync.began > write.returned && sync.returned < sent_at
        };
        let is_covered =
            |write: &Call| syncs.iter().any(|sync| covers(write, sync) && sync.syncs(&write.file));
        if writes.iter().any(|write| is_covered(write)) {
            continue;
        }
        let marker = String::from_utf8_lossy(&record.marker).into_owned();
        let early = match writes.iter().find(|write| write.returned < sent_at) {
            None => EarlyAck::NotWritten { marker, sent_at },
            Some(write) => {
                let (written_at, file) = (write.returned, write.file.clone());
                EarlyAck::NotSynced { marker, sent_at, written_at, file }
            }
        };
        return Err((before, early));
    }
    Ok(in_order.len())
}

/// The bytes of a write. A journal has four bytes of its own at both ends of each sector, which could split a marker.
fn content(write: &Call) -> Vec<u8> {
    if !write.file.ends_with(".journal") {
        return write.data.clone();
    }
    Vec::from_iter(write.data.as_chunks::<512>().0.iter().map(|sector| &sector[4..508])).concat()
}

/// The markers in these bytes.
fn markers<'a>(data: &'a [u8], begin: &'a [u8], end: u8) -> impl Iterator<Item = &'a [u8]> {
    let starts = (0..data.len()).filter(move |&at| data[at] == begin[0] && data[at..].starts_with(begin));
    starts.filter_map(move |at| {
        let len = data[at..].iter().position(|byte| *byte == end)?;
        Some(&data[at..=at + len])
    })
}

#[cfg(test)]
mod tests;
