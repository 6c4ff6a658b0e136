//! The examples of `mqctl standby`.

pub(crate) const STANDBY: &str = "\
Examples:
  mqctl standby start
  mqctl standby status
  mqctl standby promote";

pub(crate) const START: &str = "\
Examples:
  mqctl standby start --dry-run
  mqctl standby start --no-wait
  mqctl standby start --archive 6f9c2d1e --replace

The primary must take scheduled backups into a store that this cluster can read.";

pub(crate) const PROMOTE: &str = "\
Examples:
  mqctl standby promote --fence
  mqctl standby promote --min-backup 42
  mqctl standby promote --rehearsal --dry-run

If the primary appears to be running, the command requires --fence or --rehearsal. After a rehearsal, you can repeat it with --fence.";

pub(crate) const HAND_OVER: &str = "\
Examples:
  mqctl standby hand-over --dry-run
  mqctl standby hand-over
  mqctl standby hand-over --cancel

Run this on the primary. It prints the command that completes the switchover on the standby.";

pub(crate) const STOP: &str = "\
Examples:
  mqctl standby stop --dry-run
  mqctl standby stop
  mqctl standby stop --yes -o json";
