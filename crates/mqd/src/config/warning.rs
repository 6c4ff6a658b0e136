//! What is probably a mistake in a configuration, or out of date, but does not stop the start.

use super::Source;
use std::net::SocketAddr;

/// One warning about the configuration.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Warning {
    /// The name of an environment variable resembles one of ours. Other programs may use it, so it is no error.
    #[error("the environment variable {name} is not read; if it is meant for mqd, write {suggestion}")]
    IgnoredVariable {
        /// The name of the variable.
        name: String,
        /// Our variable, which differs only in underscores and case.
        suggestion: String,
    },
    /// A key is set under an old name.
    #[error("{at}: {old} is an old name, which still works; the new one is {replacement}")]
    OldName {
        /// The source of the value.
        at: Source,
        /// The old name.
        old: &'static str,
        /// What to write in that source instead.
        replacement: String,
    },
    /// The file makes a broker in a container listen on loopback.
    #[error(
        "{at}: grpc.listen is {configured}, which no client outside the container can reach; remove the line to use \
         the image's {of_image}"
    )]
    LoopbackInImage {
        /// The line of the file.
        at: Source,
        /// The address in the file.
        configured: SocketAddr,
        /// The image's default.
        of_image: SocketAddr,
    },
}
