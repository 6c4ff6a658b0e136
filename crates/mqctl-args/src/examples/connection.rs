//! The examples below the help texts of the commands about connections.

pub(crate) const CONNECTION: &str = "\
Examples:
  mqctl connection list
  mqctl connection close 2-9f3a01c4
  mqctl connection close --of-user billing --dry-run";

pub(crate) const LIST: &str = "\
Examples:
  mqctl connection list
  mqctl connection list --of-user billing --protocol kafka
  mqctl connection list --on-broker 2 -o json

CLIENT is what the client calls itself. USER is the first who has logged in on the connection.";

pub(crate) const CLOSE: &str = "\
Examples:
  mqctl connection close 2-9f3a01c4 --reason stuck
  mqctl connection close --of-user billing --dry-run
  mqctl connection close --of-user billing --protocol amqp --on-broker 2

Most clients connect again at once; to keep a user out, change its password or delete it. AMQP's clients are told the \
reason, their unacknowledged messages are delivered again, and their exclusive queues are deleted.";
