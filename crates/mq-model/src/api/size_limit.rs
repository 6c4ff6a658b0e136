//! The size limits that a producer can exceed, and the options that set them.

/// A limit on the size of what producers send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SizeLimit {
    /// The size of a batch. Set on the topic.
    Batch,
    /// The size of a request. Set on the broker.
    Request,
    /// The decompressed size of a batch's records. Set on the broker.
    Decompressed,
}

impl SizeLimit {
    /// The option that sets the limit.
    pub fn option(self) -> &'static str {
        match self {
            SizeLimit::Batch => "the topic's max.message.bytes",
            SizeLimit::Request => "the broker's limits.request_bytes_max",
            SizeLimit::Decompressed => "the broker's limits.decompressed_bytes_max",
        }
    }

    pub(super) fn exceeded(self, size_bytes: Option<u64>) -> String {
        let what = match self {
            SizeLimit::Batch => "the batch has",
            SizeLimit::Request => "the request has",
            SizeLimit::Decompressed => "the records decompress to",
        };
        match size_bytes {
            Some(size_bytes) => format!("{what} {size_bytes} bytes"),
            None => format!("{what} more bytes than are allowed"),
        }
    }
}
