//! Why work with an archive has failed.

use mq_engine::api::Error;
use mq_types::store::StoreError;

/// When a client should try again after the store has failed, in ms.
const STORE_RETRY_MS: u32 = 1_000;

/// Why work with an archive has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ArchiveError {
    /// The store or the cluster does not work now. Try again later.
    #[error("{0}")]
    Unavailable(String),
    /// Something is missing or corrupt.
    #[error("{0}")]
    Damaged(String),
    /// The request cannot be met.
    #[error("{0}")]
    Refused(String),
}

impl ArchiveError {
    pub(crate) fn corrupt(key: &str) -> ArchiveError {
        ArchiveError::Damaged(format!("{key} is corrupt in the store"))
    }

    pub(crate) fn newer_format(key: &str, found: u32, known: u32) -> ArchiveError {
        ArchiveError::Refused(format!(
            "{key} has format {found}, and this version reads format {known}; use a newer mq"
        ))
    }

    /// The error for a client that has read from this offset.
    pub fn of_read(self, offset: mq_types::Offset) -> Error {
        match self {
            ArchiveError::Unavailable(problem) => {
                Error::Overloaded { problem, retry_after_ms: STORE_RETRY_MS }
            }
            ArchiveError::Damaged(what) | ArchiveError::Refused(what) => Error::CorruptLog { offset, what },
        }
    }
}

impl From<StoreError> for ArchiveError {
    fn from(error: StoreError) -> ArchiveError {
        match error {
            StoreError::Missing(_) => ArchiveError::Damaged(error.to_string()),
            StoreError::Failed(problem) => ArchiveError::Unavailable(problem),
        }
    }
}

impl From<Error> for ArchiveError {
    fn from(error: Error) -> ArchiveError {
        match error {
            Error::Overloaded { problem, .. } => ArchiveError::Unavailable(problem),
            error => ArchiveError::Unavailable(error.to_string()),
        }
    }
}
