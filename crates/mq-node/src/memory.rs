//! The memory pool, from which requests, responses, client state and caches draw.
//!
//! Independent limits add up to more than a container has. A single counter would deadlock instead: requests could fill
//! it and then wait for the memory of their batches, which wait for replication. So each use of memory has a [`Budget`]
//! with a *reserve* that no other can take, and borrows beyond that from the rest of the pool. A budget can always make
//! progress once its own permits are dropped, whatever the others hold.
//!
//! Stored state cannot wait for memory, so it is counted afterwards, and `gauge` turns the counts and the measured memory
//! into the broker's pressure.
//!
//! Reading order: `shares` (how the limit is divided), `purpose` (the reserves), `ledger` (the rules), `budget`, `cache`,
//! `buffers`, `pool`, `waiting`, and `gauge`.

mod budget;
mod buffers;
mod cache;
pub(crate) mod gauge;
mod ledger;
mod limit;
mod pool;
mod purpose;
pub mod shares;
mod waiting;

pub use budget::{Budget, Permit};
pub use buffers::{Buffer, Buffers};
pub use cache::{Cache, CacheEntries, CachePart};
pub use gauge::{MemoryProbe, Reading};
pub use limit::MemoryLimit;
pub use mq_platform::Footprint;
pub use pool::MemoryPool;
pub use purpose::Purpose;
pub use waiting::{ClientSocket, WaitingMemory, unread_bytes};
