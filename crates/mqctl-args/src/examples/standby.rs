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
  mqctl standby promote --dry-run
  mqctl standby promote --fence
  mqctl standby promote --fence --min-backup 42

Without --fence, the primary keeps accepting writes, and both clusters warn. You can repeat the command with --fence later.";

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
