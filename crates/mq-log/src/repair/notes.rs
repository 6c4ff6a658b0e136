//! Notes of the cuts that the cluster has not heard of yet. A repair works offline, and groups on other brokers may have
//! committed offsets that it cuts off, so the broker reports the cuts at its next start.
//!
//! A note is an empty file `cuts/QUORUM-OFFSET`, which a crash cannot tear.

use super::{Plan, RepairAction};
use crate::disk::{Disk, DiskFile};
use crate::recovery::{OpenError, io_failed, make_directory, sync};
use mq_types::{Offset, QuorumId};
use std::io;
use std::path::{Path, PathBuf};

/// The directory of the notes, in the data directory.
pub const CUTS_DIRECTORY: &str = "cuts";

/// Notes the cuts of a plan, durably. Call this before [`super::apply`]: a note without its cut lets groups read records
/// twice, and a cut without its note lets them skip records.
pub fn note_cuts<D: Disk>(disk: &D, plan: &Plan) -> Result<(), OpenError> {
    let (directory, noted) = (Path::new(CUTS_DIRECTORY), noted_cuts(disk)?);
    for replica in &plan.replicas {
        let RepairAction::Cut(cut) = &replica.action else { continue };
        make_directory(disk, directory)?;
        if !noted.contains(&(replica.quorum, cut.next_offset)) {
            let path = note_path(replica.quorum, cut.next_offset);
            disk.create(&path).and_then(|file| file.sync_data()).map_err(io_failed("create", &path))?;
        }
        sync(disk, directory)?;
        sync(disk, Path::new(""))?;
    }
    Ok(())
}

/// The logs that were cut, each with the offset of its first record after the cut.
pub fn noted_cuts<D: Disk>(disk: &D) -> Result<Vec<(QuorumId, Offset)>, OpenError> {
    let directory = Path::new(CUTS_DIRECTORY);
    let entries = match disk.list(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other.map_err(io_failed("list", directory))?,
    };
    let parse = |name: &str| {
        let (quorum, offset) = name.split_once('-')?;
        Some((QuorumId(quorum.parse().ok()?), Offset(offset.parse().ok()?)))
    };
    Ok(entries.iter().filter_map(|entry| parse(&entry.name)).collect())
}

/// Deletes the notes of these cuts, durably.
pub fn forget_cuts<D: Disk>(disk: &D, cuts: &[(QuorumId, Offset)]) -> Result<(), OpenError> {
    for &(quorum, next_offset) in cuts {
        let path = note_path(quorum, next_offset);
        disk.unlink(&path).map_err(io_failed("delete", &path))?;
    }
    sync(disk, Path::new(CUTS_DIRECTORY))
}

fn note_path(quorum: QuorumId, next_offset: Offset) -> PathBuf {
    Path::new(CUTS_DIRECTORY).join(format!("{}-{}", quorum.0, next_offset.0))
}
