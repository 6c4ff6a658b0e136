//! The memory limit of a broker, and the sizes that follow from it by the [`shares`].

use super::shares;
use mq_model::pressure::{StateBytes, StateLimits};
use std::net::TcpStream;
use std::os::fd::AsFd;

/// Up to this limit, a broker spends CPU time to save memory.
const TIGHT_BYTES_MAX: usize = 4 << 30;
/// The range of the unsent bytes in one socket. With fewer, a fast client wakes its connection too often.
const UNSENT_BYTES_MIN: usize = 32 << 10;
const UNSENT_BYTES_MAX: usize = 1 << 20;

/// The memory that the whole process may use. The default is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryLimit(Option<usize>);

impl MemoryLimit {
    /// A limit of this many bytes.
    pub const fn new(size_bytes: usize) -> MemoryLimit {
        MemoryLimit(Some(size_bytes))
    }

    /// The limit, if there is one.
    pub fn size_bytes(self) -> Option<usize> {
        self.0
    }

    /// The size of the pool.
    pub fn pool_bytes(self) -> usize {
        self.parts_bytes(shares::POOL_PARTS)
    }

    /// The measured memory at which producers are blocked.
    pub fn alarm_bytes(self) -> usize {
        self.parts_bytes(shares::ALARM_PARTS)
    }

    /// How much stored state a broker may have.
    pub fn state_limits(self) -> StateLimits {
        let bytes_of = |kind| shares::state_parts(kind).map_or(usize::MAX, |parts| self.parts_bytes(parts));
        StateLimits {
            bytes: StateBytes::from_fn(bytes_of),
            total_bytes: self.parts_bytes(shares::ALL_STATE_PARTS),
        }
    }

    /// How much of this much state does not fit into its own share, and is taken from the pool.
    pub(super) fn state_in_pool_bytes(self, state_bytes: usize) -> usize {
        let excess_bytes = state_bytes.saturating_sub(self.parts_bytes(shares::STATE_PARTS));
        excess_bytes.min(self.parts_bytes(shares::STATE_FROM_POOL_PARTS))
    }

    /// Limits what the kernel holds for a client that does not read. Otherwise that is up to 4 MiB for each connection,
    /// which no budget counts. If the system refuses, the connection only takes more memory.
    pub fn limit_unsent_bytes(self, socket: &TcpStream) {
        let bytes_max = self.fit(UNSENT_BYTES_MAX, shares::UNSENT_BYTES_DIVISOR).max(UNSENT_BYTES_MIN);
        _ = mq_platform::platform().limit_unsent_bytes(socket.as_fd(), bytes_max as u32);
    }

    fn parts_bytes(self, parts: usize) -> usize {
        self.0.unwrap_or(usize::MAX) / shares::PARTS_COUNT * parts
    }

    /// Whether saving memory matters more than saving CPU time.
    pub fn is_tight(self) -> bool {
        self.0.is_some_and(|size_bytes| size_bytes <= TIGHT_BYTES_MAX)
    }

    /// Lowers a size or count to the limit divided by one of the [`shares`], but never to 0.
    pub fn fit(self, usual: usize, divisor: usize) -> usize {
        self.0.map_or(usual, |size_bytes| usual.min((size_bytes / divisor).max(1)))
    }
}
