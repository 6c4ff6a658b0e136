//! Reads the headers of a partition's committed entries, from which the engine rebuilds its producer table and
//! its queues. Control entries are read whole.
//!
//! Raft does not need these entries to go on. So a corrupt frame among them leaves a gap, and never makes the replica
//! lost. Entries that compaction has emptied are left out too, since they do not name their producers.

use crate::disk::Disk;
use crate::log::segment::{Segment, Target};
use crate::read::walk::{Depth, Step, Walker};
use crate::recovery::{OpenError, io_failed};
use mq_types::persist::ProducerReplay;
use mq_types::{Body, Index};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// How many entries are read if there is no snapshot. Otherwise a corrupt snapshot would make recovery read a whole
/// log.
const ENTRIES_WITHOUT_SNAPSHOT_MAX: u64 = 1 << 20;
/// How many bytes are read at once. The records of large batches are skipped.
const READ_AHEAD_BYTES: usize = 4 << 10;

/// The entries after the snapshot, up to `commit`.
pub(crate) fn read<D: Disk>(
    disk: &D,
    dir: &Path,
    segments: &[Arc<Segment<D::File>>],
    snapshot_index: Option<Index>,
    commit: Index,
) -> Result<ProducerReplay, OpenError> {
    let after = snapshot_index.unwrap_or(Index(commit.0.saturating_sub(ENTRIES_WITHOUT_SNAPSHOT_MAX)));
    let mut replay = ProducerReplay::default();
    for segment in segments {
        let (first, last) = (after.next().max(segment.first_index()), commit.min(segment.end.last_index));
        if first <= last {
            let walker = segment.walk_towards(disk, dir, Target::Index(first));
            let read = walker.and_then(|walker| read_segment(walker, first, last, &mut replay));
            read.map_err(io_failed("read", &segment.path(dir)))?;
        }
    }
    Ok(replay)
}

fn read_segment<F: crate::DiskFile>(
    mut walker: Walker<F>,
    first: Index,
    last: Index,
    replay: &mut ProducerReplay,
) -> io::Result<()> {
    walker.set_depth(Depth::Headers, READ_AHEAD_BYTES);
    loop {
        match walker.step()? {
            Step::Frame(frame) if frame.header.index < first || frame.hides_producers() => {}
            Step::Frame(frame) if frame.header.index <= last => {
                replay.entries.push(frame.meta());
                if let Some(Body::Control(bytes)) = frame.body {
                    replay.controls.push(bytes.to_vec().into()); // a slice would keep all that was read ahead
                }
            }
            Step::Frame(_) | Step::End => return Ok(()),
            Step::Bad => {
                replay.has_corrupt_frame = true;
                let Some(next) = walker.next_valid_frame(u64::MAX)? else { return Ok(()) };
                walker.skip_to(next.position);
            }
        }
    }
}
