//! The examples below the help texts of the commands about transactions.

pub(crate) const TRANSACTION: &str = "\
Examples:
  mqctl transaction list --unfinished
  mqctl transaction describe billing-1
  mqctl transaction abort billing-1 --dry-run";

pub(crate) const LIST: &str = "\
Examples:
  mqctl transaction list
  mqctl transaction list --unfinished
  mqctl transaction list -o json";

pub(crate) const DESCRIBE: &str = "\
Examples:
  mqctl transaction describe billing-1
  mqctl transaction describe billing-1 -o json
  mqctl transaction describe billing-1 --profile production";

pub(crate) const ABORT: &str = "\
Examples:
  mqctl transaction abort billing-1 --dry-run
  mqctl transaction abort billing-1
  mqctl transaction abort billing-1 -o json

No reader of committed records ever gets the transaction's records, and its staged offsets are dropped. A producer \
that still runs fails at its next call. A transaction that is decided as committed is refused.";

pub(crate) const HALF: &str = "\
Examples:
  mqctl half prepare payments paid --key order-7
  mqctl half list payments
  mqctl half commit payments HANDLE

The first decision holds. Until there is one, the topic's producers are asked for it every 30 s, 15 times.";
