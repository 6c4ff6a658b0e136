//! The newest frames of an active segment, which are in the journal and not yet in the segment's file.

use crate::DiskFile;
use bytes::Bytes;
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
    /// The frames of each append, with the position at which they end.
    appends: Vec<(u64, Bytes)>,
}

impl Frames {
    fn end(&self) -> u64 {
        self.appends.last().map_or(self.position, |(end, _)| *end)
    }

    /// The bytes that are here from `from` up to `until`.
    fn slices(&self, from: u64, until: u64) -> Vec<Bytes> {
        let mut slices = Vec::new();
        for (end, bytes) in &self.appends[self.appends.partition_point(|(end, _)| *end <= from)..] {
            let begin = end - bytes.len() as u64;
            if begin >= until {
                break;
            }
            slices.push(bytes.slice(from.saturating_sub(begin) as usize..(until.min(*end) - begin) as usize));
        }
        slices
    }
}

impl<F: DiskFile> Unwritten<F> {
    /// For a segment whose frames end at `position`.
    pub(crate) fn new(path: PathBuf, file: F, position: u64) -> Unwritten<F> {
        let frames = Frames { position, appends: Vec::new() };
        Unwritten { path, file: Mutex::new(Some(file)), frames: Mutex::new(frames) }
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        let frames = lock(&self.frames);
        frames.end() - frames.position
    }

    /// Returns the position of these frames in the segment.
    pub(super) fn push(&self, bytes: Bytes) -> u64 {
        let mut frames = lock(&self.frames);
        let position = frames.end();
        frames.appends.push((position + bytes.len() as u64, bytes));
        position
    }

    /// Writes the frames to the file, and returns that for a sync; `None` after [`Unwritten::close`].
    pub(crate) fn write(&self) -> io::Result<Option<F>> {
        let locked = lock(&self.file);
        let Some(file) = locked.as_ref() else { return Ok(None) };
        // Not locked during the write, so that neither the shard nor a reader waits for the disk.
        let frames = lock(&self.frames);
        let (position, end, appends) = (frames.position, frames.end(), frames.appends.clone());
        drop(frames);

        if !appends.is_empty() {
            file.write_at(
                position,
                &mut Vec::from_iter(appends.iter().map(|(_, bytes)| IoSlice::new(bytes))),
            )?;
            let mut frames = lock(&self.frames);
            frames.appends = frames.appends.split_off(appends.len());
            frames.position = end;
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
        let in_memory = frames.slices(position, position.saturating_add(len_max as u64));
        drop(frames);

        let mut bytes = if in_file_len > 0 { read_file(position, in_file_len)? } else { Vec::new() };
        if bytes.len() == in_file_len {
            in_memory.iter().for_each(|slice| bytes.extend_from_slice(slice));
        }
        Ok(bytes)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
