//! Counts the writes of the block device below a directory, and limits those of some processes.

use anyhow::{Context, Result};
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const SECTOR_BYTES: u64 = 512;
/// The fields of a device's `stat`.
const WRITES_FIELD: usize = 4;
const WRITTEN_SECTORS_FIELD: usize = 6;

const CGROUPS_V1: &str = "/sys/fs/cgroup/blkio";
const CGROUPS_V2: &str = "/sys/fs/cgroup";

/// The writes that a device has taken, from all processes.
#[derive(Clone, Copy)]
pub(super) struct Counters {
    pub(super) writes_count: u64,
    pub(super) size_bytes: u64,
}

impl Counters {
    /// The sync makes a server pay for what it has left in the page cache.
    pub(super) fn after_sync(dir: &Path) -> Result<Counters> {
        rustix::fs::syncfs(File::open(dir)?)?;
        let stat = read(&device_of(dir)?.join("stat"))?;
        let field = |at: usize| -> Result<u64> {
            Ok(stat.split_whitespace().nth(at).context("stat is short")?.parse()?)
        };
        Ok(Counters {
            writes_count: field(WRITES_FIELD)?,
            size_bytes: field(WRITTEN_SECTORS_FIELD)? * SECTOR_BYTES,
        })
    }

    pub(super) fn since(self, earlier: Counters) -> Counters {
        Counters {
            writes_count: self.writes_count - earlier.writes_count,
            size_bytes: self.size_bytes - earlier.size_bytes,
        }
    }
}

/// A cgroup of our own that limits the writes a second. Dropping it moves the processes back.
pub(super) struct Throttle {
    group: PathBuf,
    is_v1: bool,
    /// Each process, with the group that it has come from.
    moved: Vec<(u32, PathBuf)>,
}

impl Throttle {
    pub(super) fn new(dir: &Path, processes: &[u32], writes_per_second_max: u32) -> Result<Throttle> {
        let mut device = device_of(dir)?;
        if device.join("partition").exists() {
            device.push("..");
        }
        let number = read(&device.join("dev"))?.trim().to_owned();

        let is_v1 = Path::new(CGROUPS_V1).exists();
        let root = Path::new(if is_v1 { CGROUPS_V1 } else { CGROUPS_V2 });
        let group = root.join(format!("mq-bench-{}", std::process::id()));
        fs::create_dir(&group).with_context(|| format!("cannot make the cgroup {}", group.display()))?;
        let mut throttle = Throttle { group, is_v1, moved: Vec::new() };

        let (file, rule) = if is_v1 {
            ("blkio.throttle.write_iops_device", format!("{number} {writes_per_second_max}"))
        } else {
            ("io.max", format!("{number} wiops={writes_per_second_max}"))
        };
        write(&throttle.group.join(file), &rule)?;
        for &process in processes {
            let home = root.join(group_of(process, if is_v1 { "blkio" } else { "" })?);
            move_process(process, &throttle.group)?;
            throttle.moved.push((process, home));
        }
        Ok(throttle)
    }

    pub(super) fn caveat(&self) -> Option<&'static str> {
        self.is_v1.then_some("cgroups of version 1 do not limit what the kernel's own threads write back")
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        for (process, home) in &self.moved {
            _ = move_process(*process, home); // it may have ended
        }
        if let Err(error) = fs::remove_dir(&self.group) {
            eprintln!("cannot remove the cgroup {}: {error}", self.group.display());
        }
    }
}

/// The group of a process in the hierarchy of this controller, below its root.
fn group_of(process: u32, controller: &str) -> Result<String> {
    let groups = read(Path::new(&format!("/proc/{process}/cgroup")))?;
    let mut entries = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
    let (_, path) =
        entries.find(|(name, _)| *name == controller).context("the process is in no such cgroup")?;
    Ok(path.to_owned())
}

fn move_process(process: u32, group: &Path) -> Result<()> {
    write(&group.join("cgroup.procs"), &process.to_string())
}

fn device_of(dir: &Path) -> Result<PathBuf> {
    let device = fs::metadata(dir)?.dev();
    Ok(format!("/sys/dev/block/{}:{}", rustix::fs::major(device), rustix::fs::minor(device)).into())
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}
