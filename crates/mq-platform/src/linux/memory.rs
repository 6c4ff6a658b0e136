//! The memory that a process may use, from `/proc` and from cgroups of version 1 and 2.

use super::process::number_after;
use crate::Memory;
use std::fs::read_to_string;
use std::path::{Path, PathBuf};

/// `root` is the directory that contains `proc` and `sys`.
pub(super) fn detect(root: &Path) -> Memory {
    let machine_bytes = read_to_string(root.join("proc/meminfo")).ok().and_then(|text| {
        let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
        Some(line.trim_end_matches("kB").trim().parse::<u64>().ok()? << 10)
    });
    let groups = read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let lowest_bytes = groups.lines().filter_map(|line| limit_of_group(root, line)).min();
    // Version 1 reports a huge number for "no limit".
    let cgroup_bytes = lowest_bytes.filter(|bytes| machine_bytes.is_none_or(|machine| *bytes < machine));
    Memory { machine_bytes, cgroup_bytes }
}

/// The lowest limit of a cgroup and those above it.
fn limit_of_group(root: &Path, line: &str) -> Option<u64> {
    let number = |path: PathBuf| read_to_string(path).ok()?.trim().parse::<u64>().ok();
    let limits_in = |directory: PathBuf| {
        // In version 1, this includes the limits of parents that a container cannot see. Amazon ECS sets a task's limit there.
        let inherited = read_to_string(directory.join("memory.stat"))
            .ok()
            .and_then(|text| number_after(&text, "hierarchical_memory_limit "));
        // Above `memory.high` nothing is killed, but a process without swap is throttled almost to a halt.
        let own =
            ["memory.limit_in_bytes", "memory.max", "memory.high"].map(|name| number(directory.join(name)));
        own.into_iter().chain([inherited]).flatten()
    };
    directories(root, line).into_iter().flat_map(limits_in).min()
}

/// The directories of the cgroup in a line of `/proc/self/cgroup`, and of those above it. In a container, only the top one
/// may exist.
fn directories(root: &Path, line: &str) -> Vec<PathBuf> {
    let Some((controllers, group)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(':')) else {
        return Vec::new();
    };
    let top = match controllers {
        "" => root.join("sys/fs/cgroup"),
        _ if controllers.split(',').any(|name| name == "memory") => root.join("sys/fs/cgroup/memory"),
        _ => return Vec::new(),
    };
    Path::new(group.trim_start_matches('/')).ancestors().map(|group| top.join(group)).collect()
}

/// The file that counts this process's socket buffers, if they are charged to a limit. Version 1 does not charge them.
pub(super) fn socket_statistics(root: &Path) -> Option<PathBuf> {
    let groups = read_to_string(root.join("proc/self/cgroup")).ok()?;
    let line = groups.lines().find(|line| line.starts_with("0::"))?;
    limit_of_group(root, line)?;
    directories(root, line)
        .into_iter()
        .map(|directory| directory.join("memory.stat"))
        .find(|path| path.exists())
}

pub(super) fn socket_bytes(statistics: &Path) -> Option<u64> {
    number_after(&read_to_string(statistics).ok()?, "sock ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write_in(root: &Path, path: &str, text: &str) {
        let path = root.join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    #[test]
    fn socket_buffers_count_only_under_a_limit_of_version_2() {
        let root = tempfile::tempdir().unwrap();
        let write = |path, text| write_in(root.path(), path, text);
        write("proc/self/cgroup", "0::/pods/mq\n");
        write("sys/fs/cgroup/pods/memory.stat", "anon 1\nsock 9000\n");
        write("sys/fs/cgroup/pods/mq/memory.stat", "anon 1\nsock_throttled 3\nsock 4096\n");
        assert_eq!(socket_statistics(root.path()), None);

        write("sys/fs/cgroup/pods/memory.max", "8589934592\n");
        assert_eq!(socket_bytes(&socket_statistics(root.path()).unwrap()), Some(4_096));
    }

    #[test]
    fn the_lowest_limit_applies() {
        let root = tempfile::tempdir().unwrap();
        let write = |path, text| write_in(root.path(), path, text);
        let limit_mib = || detect(root.path()).cgroup_bytes.map(|bytes| bytes >> 20);
        assert_eq!(limit_mib(), None);
        write("proc/meminfo", "MemTotal:       67108864 kB\nMemFree: 1 kB\n");
        assert_eq!(detect(root.path()).machine_bytes, Some(64 << 30));

        write("proc/self/cgroup", "4:memory:/unseen\n0::/pods/mq\n");
        write("sys/fs/cgroup/pods/mq/memory.max", "max\n");
        write("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(limit_mib(), None);
        write("sys/fs/cgroup/pods/memory.max", "8589934592\n");
        assert_eq!(limit_mib(), Some(8_192));
        write("sys/fs/cgroup/pods/mq/memory.max", "2147483648\n");
        assert_eq!(limit_mib(), Some(2_048));
        write("sys/fs/cgroup/pods/mq/memory.high", "1073741824\n");
        assert_eq!(limit_mib(), Some(1_024));
        write("sys/fs/cgroup/memory/memory.stat", "cache 0\nhierarchical_memory_limit 536870912\n");
        assert_eq!(limit_mib(), Some(512));
        write("sys/fs/cgroup/memory/memory.limit_in_bytes", "268435456\n");
        assert_eq!(limit_mib(), Some(256));
    }
}
