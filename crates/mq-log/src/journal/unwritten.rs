//! The newest frames of an active segment, which are in the journal and not yet in the segment's file.

use crate::DiskFile;
use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Shared by the shard, which adds frames, a checkpoint, which writes them, and readers.
#[derive(Debug)]
pub(crate) struct Unwritten<F> {
    pub(super) path: PathBuf,
    /// Locked for the whole of a write. `None`: checkpoints have nothing to do here any more.
    file: Mutex<Option<F>>,
    frames: Mutex<Frames>,
}

#[derive(Debug)]
struct Frames {
    /// The file has everything below this position.
    position: u64,
    bytes: Vec<u8>,
}

impl<F: DiskFile> Unwritten<F> {
    /// For a segment whose frames end at `position`.
    pub(crate) fn new(path: PathBuf, file: F, position: u64) -> Unwritten<F> {
        let frames = Frames { position, bytes: Vec::new() };
        Unwritten { path, file: Mutex::new(Some(file)), frames: Mutex::new(frames) }
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        lock(&self.frames).bytes.len() as u64
    }

    /// Returns the position of these frames in the segment.
    pub(super) fn push(&self, bytes: &[u8]) -> u64 {
        let mut frames = lock(&self.frames);
        let position = frames.position + frames.bytes.len() as u64;
        frames.bytes.extend_from_slice(bytes);
        position
    }

    /// Writes the frames to the file, and returns that for a sync; `None` after [`Unwritten::close`].
    pub(crate) fn write(&self) -> io::Result<Option<F>> {
        let locked = lock(&self.file);
        let Some(file) = locked.as_ref() else { return Ok(None) };
        // A copy, so that neither the shard nor a reader waits for the disk.
        let (position, bytes) = {
            let frames = lock(&self.frames);
            (frames.position, frames.bytes.clone())
        };
        if !bytes.is_empty() {
            file.write_at(position, &mut [IoSlice::new(&bytes)])?;
            let mut frames = lock(&self.frames);
            frames.bytes = frames.bytes[bytes.len()..].to_vec();
            frames.position += bytes.len() as u64;
        }
        Ok(Some(file.clone()))
    }

    /// Keeps checkpoints away from the file: the present round syncs it, or deletes its replica. No checkpoint can end
    /// before that round does.
    pub(crate) fn close(&self) {
        *lock(&self.file) = None;
    }

    /// As [`DiskFile::read_at`] would if the file had all frames. `read_file` reads what it does have.
    pub(crate) fn read_at(
        &self,
        position: u64,
        len_max: usize,
        read_file: impl FnOnce(u64, usize) -> io::Result<Vec<u8>>,
    ) -> io::Result<Vec<u8>> {
        // Memory comes first, since frames move from there to the file.
        let frames = lock(&self.frames);
        let in_file_len = len_max.min(frames.position.saturating_sub(position) as usize);
        let skipped_len = position.saturating_sub(frames.position) as usize;
        let rest = frames.bytes.get(skipped_len..).unwrap_or_default();
        let in_memory = rest[..rest.len().min(len_max - in_file_len)].to_vec();
        drop(frames);

        if in_file_len == 0 {
            return Ok(in_memory);
        }
        let mut bytes = read_file(position, in_file_len)?;
        if bytes.len() == in_file_len {
            bytes.extend_from_slice(&in_memory);
        }
        Ok(bytes)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
