//! Small file systems for tests: they can be filled to the last byte, lose their power, or have a disk that fails.
//!
//! Mounting them takes root, the file system's `mkfs` and its support in the kernel, and loop devices. Where one of
//! these is missing, the error says so, and the test can say why it is skipped. Dropping a file system unmounts it.

use crate::process::run;
use mq_wait::{require, wait_at_most};
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const MIB: usize = 1 << 20;
const BLOCK_BYTES: usize = 4 << 10;
/// How long an unmounted file system may stay in use elsewhere.
const RELEASE_WAIT: Duration = Duration::from_secs(10);

/// A mounted file system.
#[derive(Debug)]
pub struct FileSystem {
    at: PathBuf,
}

/// A file that only takes space.
#[derive(Debug)]
pub struct Filler {
    path: PathBuf,
}

impl FileSystem {
    /// Creates an ext4 file system of this size in the file `image`, and mounts it at the new directory `at`. The image
    /// takes space only where something is written.
    ///
    /// # Errors
    /// This machine cannot mount such a file system; the text says why.
    pub fn ext4(image: &Path, at: &Path, size_bytes: u64) -> Result<FileSystem, String> {
        create_image(image, size_bytes)?;
        // Everything is initialised now rather than lazily, and every block can be used by every user.
        let options = "lazy_itable_init=0,lazy_journal_init=0,nodiscard";
        let mkfs = ["-q", "-F", "-b", "4096", "-m", "0", "-N", "1024", "-E", options];
        run(Command::new("mkfs.ext4").args(mkfs).arg(image))?;
        FileSystem::mount_ext4(image, at)
    }

    /// Like [`FileSystem::ext4`], but an XFS, which needs at least 300 MiB.
    ///
    /// # Errors
    /// This machine cannot mount such a file system; the text says why.
    pub fn xfs(image: &Path, at: &Path, size_bytes: u64) -> Result<FileSystem, String> {
        create_image(image, size_bytes)?;
        run(Command::new("mkfs.xfs").arg("-q").arg(image))?;
        FileSystem::mount_xfs(image, at)
    }

    /// Mounts an existing XFS, which replays its log.
    ///
    /// # Errors
    /// The file system cannot be mounted; the text says why.
    pub fn mount_xfs(image: &Path, at: &Path) -> Result<FileSystem, String> {
        FileSystem::mount_image("xfs", "loop", image, at)
    }

    /// Like [`FileSystem::ext4`], but a btrfs, of which about 80 MiB go to its metadata.
    ///
    /// # Errors
    /// This machine cannot mount such a file system; the text says why.
    pub fn btrfs(image: &Path, at: &Path, size_bytes: u64) -> Result<FileSystem, String> {
        create_image(image, size_bytes)?;
        run(Command::new("mkfs.btrfs").args(["-q", "--metadata", "dup"]).arg(image))?;
        // Freed space is counted at the next commit, by default after 30 seconds.
        FileSystem::mount_image("btrfs", "loop,commit=1", image, at)
    }

    /// Mounts an existing ext4 file system again, after repairing it as a machine does when it starts.
    ///
    /// # Errors
    /// The file system cannot be repaired or mounted; the text says why.
    pub fn ext4_again(image: &Path, at: &Path) -> Result<FileSystem, String> {
        wait_until_released(image);
        let checked = Command::new("e2fsck").args(["-f", "-y"]).arg(image).output();
        let checked = checked.map_err(|error| format!("e2fsck: {error}"))?;
        // Exit code 1 means that errors were found and repaired.
        if !matches!(checked.status.code(), Some(0 | 1)) {
            return Err(format!("e2fsck: {}", String::from_utf8_lossy(&checked.stdout)));
        }
        FileSystem::mount_ext4(image, at)
    }

    /// Mounts an existing ext4 file system, which replays its journal.
    ///
    /// # Errors
    /// The file system cannot be mounted; the text says why.
    pub fn mount_ext4(image: &Path, at: &Path) -> Result<FileSystem, String> {
        // After an error the file system becomes read-only, as distributions set it up.
        FileSystem::mount_image("ext4", "loop,errors=remount-ro", image, at)
    }

    fn mount_image(kind: &str, options: &str, image: &Path, at: &Path) -> Result<FileSystem, String> {
        fs::create_dir_all(at).map_err(|error| format!("no mount point: {error}"))?;
        wait_until_released(image);
        run(Command::new("mount").args(["-t", kind, "-o", options]).args([image, at]))?;
        Ok(FileSystem { at: at.to_owned() })
    }

    /// Mounts a file system in memory.
    ///
    /// # Errors
    /// This machine cannot mount such a file system; the text says why.
    pub fn memory(at: &Path, size_bytes: u64) -> Result<FileSystem, String> {
        fs::create_dir_all(at).map_err(|error| format!("no mount point: {error}"))?;
        let size = format!("size={size_bytes}");
        run(Command::new("mount").args(["-t", "tmpfs", "-o", &size, "none"]).arg(at))?;
        Ok(FileSystem { at: at.to_owned() })
    }

    /// Sets how often a btrfs commits its transaction, and so updates its free space.
    pub fn set_commit_interval(&self, interval: Duration) {
        let options = format!("remount,commit={}", interval.as_secs());
        run(Command::new("mount").args(["-o", &options]).arg(&self.at)).expect("it is a mounted btrfs");
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        &self.at
    }

    /// The free space, in bytes.
    pub fn available_bytes(&self) -> u64 {
        let stats = rustix::fs::statvfs(&self.at).expect("it is mounted");
        stats.f_bavail * stats.f_frsize
    }

    /// The size that the file system reports, in bytes.
    pub fn total_bytes(&self) -> u64 {
        let stats = rustix::fs::statvfs(&self.at).expect("it is mounted");
        stats.f_blocks * stats.f_frsize
    }

    /// Takes all free space but `left_bytes` for good, without writing to it.
    pub fn shrink_to(&self, left_bytes: u64) {
        let surplus_bytes = self.available_bytes().saturating_sub(left_bytes);
        if surplus_bytes > 0 {
            let file = File::create(self.at.join(".surplus")).expect("there is room");
            rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, surplus_bytes)
                .expect("there is room");
        }
    }

    /// Fills the file system to the last block.
    pub fn fill(&self, name: &str) -> Filler {
        self.fill_but(name, 0)
    }

    /// Fills the file system until about `left_bytes` are free.
    pub fn fill_but(&self, name: &str, left_bytes: u64) -> Filler {
        let path = self.at.join(name);
        let mut file = File::create(&path).expect("a full file system still has names");
        let mut block = vec![0x5a; MIB];
        while self.available_bytes() > left_bytes + block.len() as u64 && file.write_all(&block).is_ok() {}
        block.truncate(BLOCK_BYTES);
        while (left_bytes == 0 || self.available_bytes() > left_bytes) && file.write_all(&block).is_ok() {}
        file.sync_all().expect("what was written had its place");
        Filler { path }
    }

    /// Cuts the power of an ext4 or an XFS: nothing more reaches its disk, not even the journal. Pause its users
    /// first, because a sync that races with the cut may report success.
    ///
    /// # Errors
    /// This machine cannot do that; the text says why.
    pub fn cut_power(&self) -> Result<(), String> {
        // Without its mount, the directory belongs to the machine's own file system, which the ioctl would shut down.
        run(Command::new("mountpoint").arg(&self.at))?;

        // EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH, whose numbers XFS shares. In Rust an ioctl would need `unsafe`.
        let script = "open(D, '<', shift) && ioctl(D, 0x8004587d, $flags = pack('L', 2)) or die $!";
        run(Command::new("perl").args(["-e", script]).arg(&self.at))
    }

    fn unmount(&self) -> Result<(), String> {
        run(Command::new("umount").arg(&self.at))
    }
}

fn create_image(image: &Path, size_bytes: u64) -> Result<(), String> {
    File::create(image)
        .and_then(|file| file.set_len(size_bytes))
        .map_err(|error| format!("no image: {error}"))
}

/// Waits until no loop device has this image. A container that is starting holds a copy of all mounts for a moment, and
/// mounting the image then would give back the old file system, still without power.
fn wait_until_released(image: &Path) {
    let devices = || Command::new("losetup").arg("--associated").arg(image).output();
    wait_at_most(RELEASE_WAIT, || {
        let is_used = devices().is_ok_and(|devices| !devices.stdout.is_empty());
        require(!is_used, format!("{} is still mounted in another namespace", image.display()))
    });
}

impl Drop for FileSystem {
    fn drop(&mut self) {
        if let Err(why) = self.unmount() {
            crate::print_always(&format!("{why}; unmounting it when nobody uses it any more"));
            let _ = run(Command::new("umount").arg("--lazy").arg(&self.at));
        }
    }
}

impl Filler {
    /// Gives the space back.
    pub fn remove(self) {
        fs::remove_file(&self.path).expect("it was made");
    }
}
