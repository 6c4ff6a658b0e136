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
    /// Locked for the whole of a write or a sync.
    file: Mutex<Target<F>>,
    frames: Mutex<Frames>,
}

/// The segment's file, as far as checkpoints have to do with it.
#[derive(Debug)]
enum Target<F> {
    Open(F),
    /// A checkpoint's sync has failed. The kernel reports that only once, so a round's sync would succeed without the frames.
    /// If that round sealed the segment, recovery would no longer replay them.
    Failed,
    /// A round has taken over.
    Closed,
}

impl<F> Target<F> {
    /// `None`: checkpoints have nothing to do here any more.
    fn file(&self) -> io::Result<Option<&F>> {
        match self {
            Target::Open(file) => Ok(Some(file)),
            Target::Failed => Err(io::Error::other("a checkpoint's sync of this file has failed")),
            Target::Closed => Ok(None),
        }
    }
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
        Unwritten { path, file: Mutex::new(Target::Open(file)), frames: Mutex::new(frames) }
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

    /// Writes the frames to the file, for a checkpoint.
    pub(super) fn write(&self) -> io::Result<()> {
        lock(&self.file).file()?.map_or(Ok(()), |file| self.write_to(file))
    }

    /// Runs a part of a checkpoint's sync on the file, and remembers if it fails.
    pub(super) fn sync(&self, part: impl FnOnce(&F) -> io::Result<()>) -> io::Result<()> {
        let mut target = lock(&self.file);
        let synced = target.file()?.map_or(Ok(()), part);
        synced.inspect_err(|_| *target = Target::Failed)
    }

    /// Writes the frames to the file, and closes. The caller must sync the file; `None`: this was closed before.
    pub(crate) fn write_and_close(&self) -> io::Result<Option<F>> {
        let mut target = lock(&self.file);
        let Some(file) = target.file()?.cloned() else { return Ok(None) };
        self.write_to(&file)?;
        *target = Target::Closed;
        Ok(Some(file))
    }

    fn write_to(&self, file: &F) -> io::Result<()> {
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
            assert_eq!(frames.position, position, "frames are written by one thread at a time");
            frames.appends = frames.appends.split_off(appends.len());
            frames.position = end;
        }
        Ok(())
    }

    /// Keeps checkpoints away from the file: the present round syncs it, or deletes its replica. No checkpoint can end
    /// before that round does.
    pub(crate) fn close(&self) {
        *lock(&self.file) = Target::Closed;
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
