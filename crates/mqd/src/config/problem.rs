//! Everything that can be wrong with a configuration. Each message says where the problem is and what to write instead.

use super::Source;
use mq_types::printable::printable;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The most characters of a user's text that a message repeats.
const SHOWN_CHARS_MAX_COUNT: usize = 200;

/// One problem of the configuration.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Problem {
    /// The file cannot be read.
    #[error("could not read the configuration file {}: {source}", .path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The reason.
        source: io::Error,
    },
    /// The file is not TOML.
    #[error("{}:{line}: this is not TOML: {}", .path.display(), shown(.message))]
    NotToml {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// The parser's message.
        message: String,
    },
    /// The key does not exist.
    #[error("{at}: unknown key \"{}\"{}", shown(.key), did_you_mean(.near))]
    UnknownKey {
        /// The source of the key.
        at: Source,
        /// The key as it was written.
        key: String,
        /// Existing keys with a similar name.
        near: Vec<String>,
    },
    /// One source sets a key under both of its names.
    #[error("{at}: {old} is the old name of {new}, which {new_at} sets too; remove the old one")]
    BothNames {
        /// The source of the old name.
        at: Source,
        /// The old name.
        old: &'static str,
        /// The present name.
        new: &'static str,
        /// The source of the present name.
        new_at: Source,
    },
    /// A value is given for a section.
    #[error("{at}: \"{section}\" is a section; write [{section}] on a line of its own, and its keys below")]
    NotASection {
        /// The source of the value.
        at: Source,
        /// The section.
        section: String,
    },
    /// The environment variable has our prefix, but belongs to no key.
    #[error("unknown environment variable {}{}", shown(.name), did_you_mean(.near.as_slice()))]
    UnknownVariable {
        /// The name of the variable.
        name: String,
        /// An existing variable with a similar name.
        near: Option<String>,
    },
    /// The value of an environment variable is not UTF-8.
    #[error("the environment variable {name} is not UTF-8 text")]
    NotUtf8 {
        /// The name of the variable.
        name: String,
    },
    /// The value has the wrong type, is malformed or out of range.
    #[error("{at}: {key} is {}; expected {expected}", shown(.value))]
    BadValue {
        /// The source of the value.
        at: Source,
        /// The key.
        key: &'static str,
        /// The value as it was written.
        value: String,
        /// A description of valid values.
        expected: String,
    },
    /// Other machines could reach a listener without TLS.
    #[error(
        "{at}: {key} is {address}, which other machines may reach, and TLS is not required. Listen on 127.0.0.1; or \
         set tls.dir (mqctl generate certs makes one), and clients must log in; or, where the network itself keeps \
         strangers out, set security.allow_insecure_listeners = true in the file or \
         MQ__SECURITY__ALLOW_INSECURE_LISTENERS=true in the environment"
    )]
    Insecure {
        /// The source of the address.
        at: Source,
        /// The key of the listener.
        key: &'static str,
        /// The address.
        address: SocketAddr,
    },
    /// A key does not work without another one.
    #[error("{at}: {key} needs {needed}, which is not set")]
    Needs {
        /// The source of the value of `key`.
        at: Source,
        /// The key that is set.
        key: &'static str,
        /// The key that is missing.
        needed: &'static str,
    },
    /// Two listeners have the same address.
    #[error("{at}: {key} is {address}, and so is {other}; give them different ports")]
    SameAddress {
        /// The source of the address of `key`.
        at: Source,
        /// The key of the first listener.
        key: &'static str,
        /// The key of the second listener.
        other: &'static str,
        /// The address of both.
        address: SocketAddr,
    },
    /// The broker would advertise an address such as 0.0.0.0, to which no client can connect.
    #[error(
        "{at}: {section}.listen is {address}, which is no address that {callers} could connect to; set \
         {section}.advertise to the host and port under which they reach this broker"
    )]
    NothingToAdvertise {
        /// The listener's section.
        section: &'static str,
        /// Who connects to the listener.
        callers: &'static str,
        /// The source of the address.
        at: Source,
        /// The address.
        address: SocketAddr,
    },
    /// The Kafka listeners and their endpoints do not pair up.
    #[error(
        "{at}: kafka.advertise has {endpoints_count} addresses, and kafka.listen has {listeners_count}; give one for \
         each listener, in the same order"
    )]
    KafkaEndpoints {
        /// The source of the endpoints.
        at: Source,
        /// How many endpoints there are.
        endpoints_count: usize,
        /// How many listeners there are.
        listeners_count: usize,
    },
    /// The file would start an empty broker, while the image's volume has the data of one.
    #[error(
        "{at}: broker.data_dir is {}, which has no broker's data, while the image's {} has; remove the line to go on \
         with that data, or pass --data-dir to start an empty broker",
        shown(&.configured.to_string_lossy()), shown(&.of_image.to_string_lossy())
    )]
    DataLeftBehind {
        /// The line of the file.
        at: Source,
        /// The directory in the file.
        configured: PathBuf,
        /// The image's default.
        of_image: PathBuf,
    },
    /// A segment would reserve more disk space than it can hold.
    #[error(
        "{at}: log.preallocate_bytes is {preallocate_bytes} bytes, more than log.segment_bytes with \
         {segment_bytes}; set log.preallocate_bytes to at most as much"
    )]
    PreallocatesTooMuch {
        /// The source of the value that was set.
        at: Source,
        /// The value of `log.preallocate_bytes`.
        preallocate_bytes: u64,
        /// The value of `log.segment_bytes`.
        segment_bytes: u64,
    },
}

/// All problems of a configuration; prints one line for each.
#[derive(Debug)]
pub(crate) struct InvalidConfig(pub(crate) Vec<Problem>);

impl std::error::Error for InvalidConfig {}

impl fmt::Display for InvalidConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        assert!(!self.0.is_empty(), "a configuration without a problem is not refused");
        for (number, problem) in self.0.iter().enumerate() {
            let line_end = if number == 0 { "" } else { "\n" };
            write!(f, "{line_end}{problem}")?;
        }
        Ok(())
    }
}

/// Prepares a user's text for a message: escapes control characters, and cuts long text.
fn shown(text: &str) -> String {
    match text.char_indices().nth(SHOWN_CHARS_MAX_COUNT) {
        Some((end, _)) => format!("{}…", printable(&text[..end])),
        None => printable(text).into_owned(),
    }
}

fn did_you_mean<'a>(near: impl IntoIterator<Item = &'a String>) -> String {
    let near: Vec<String> = near.into_iter().map(|name| format!("\"{name}\"")).collect();
    if near.is_empty() {
        "; mqd --print-config shows every key".to_owned()
    } else {
        format!("; did you mean {}?", near.join(" or "))
    }
}
