//! Reads the resource usage of this process from `/proc`, as proc(5) describes it.

use crate::ProcessUsage;
use std::fs;
use std::sync::LazyLock;

/// The index of `starttime` among the fields of `/proc/self/stat` that follow the program's name.
const START_TIME_FIELD: usize = 19;

/// Read once: the boot time moves when the clock is set, and monitoring takes a changed start time for a restart.
static STARTED_AT_SECONDS: LazyLock<Option<u64>> = LazyLock::new(started_at_seconds);

pub(super) fn usage() -> ProcessUsage {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let bytes = |label| number_after(&status, label).map(|kibibytes| kibibytes << 10);
    ProcessUsage {
        resident_bytes: bytes("VmRSS:"),
        anonymous_bytes: bytes("RssAnon:"),
        virtual_bytes: bytes("VmSize:"),
        threads_count: number_after(&status, "Threads:"),
        started_at_seconds: *STARTED_AT_SECONDS,
    }
}

/// The same as `RssAnon`, from a file that the kernel formats much faster.
pub(super) fn anonymous_bytes() -> Option<u64> {
    let statm = fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = statm.split_whitespace().skip(1).map_while(|count| count.parse::<u64>().ok());
    let (resident, shared) = (pages.next()?, pages.next()?);
    Some(resident.saturating_sub(shared) * rustix::param::page_size() as u64)
}

fn started_at_seconds() -> Option<u64> {
    let booted_at_seconds = number_after(&fs::read_to_string("/proc/stat").ok()?, "btime")?;

    // The program's name is in parentheses, and may itself contain spaces and parentheses.
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    let (_, fields) = stat.rsplit_once(')')?;
    let ticks: u64 = fields.split_whitespace().nth(START_TIME_FIELD)?.parse().ok()?;
    Some(booted_at_seconds + ticks.checked_div(rustix::param::clock_ticks_per_second())?)
}

pub(super) fn number_after(text: &str, label: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(label))?.split_whitespace().next()?.parse().ok()
}
