//! The requests that one broker may have to send to another: a file for each, with its [`Call`](super::Call).

mod append;
mod await_revision;
mod change_metadata;
mod connections;
mod delete_records;
mod direct_reply;
mod fetch;
mod find_leader;
mod find_offset;
mod get_bounds;
mod group;
mod mark;
mod measure_disk;
mod queue;
mod read_copy;
mod report;
mod tails;
mod transfer_leader;

pub(crate) use await_revision::AwaitRevision;
pub use change_metadata::ChangeMetadata;
pub(crate) use delete_records::DeleteRecords;
pub(crate) use fetch::Fetch;
pub(crate) use find_leader::FindLeader;
pub(crate) use find_offset::FindOffset;
pub(crate) use get_bounds::GetBounds;
pub use group::Group;
pub use mark::Mark;
pub use measure_disk::MeasureDisk;
pub use queue::Queue;
pub(crate) use read_copy::ReadCopy;
pub use tails::Tails;
pub use transfer_leader::TransferLeader;

#[cfg(test)]
mod tests;
