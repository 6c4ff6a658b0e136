//! Shared by tests across crates: brokers as processes, disks and networks that fail, and a ledger of the records that
//! were sent, acknowledged and read.
//!
//! None of the broker's own code runs here: the broker is the program that a user would start.

pub mod cluster;
pub mod file_system;
pub mod fixture;
pub mod ledger;
pub mod minio;
pub mod network;
pub mod nginx;
pub mod originals;
pub mod process;
pub mod recorded;
pub mod remoting;
pub mod secured;
pub mod segments;
pub mod stored;
pub mod toolchain;
pub mod trace;

/// Prints a line that is shown even if the test passes, such as why it was skipped or what it has measured. The test
/// harness hides what is printed in the ordinary way.
pub fn print_always(what: &str) {
    use std::io::Write;
    writeln!(std::io::stderr(), "{what}").expect("somebody listens");
}
