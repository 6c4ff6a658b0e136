//! A value as it was written, and where it was written.

use super::key::RawValue;
use std::fmt;
use std::path::PathBuf;

/// The source of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// The key is not set.
    Default,
    /// The name of an environment variable that replaces a default, and that the file overrides.
    ImageDefault(String),
    /// A line of the configuration file, from 1.
    File { path: PathBuf, line: usize },
    /// The name of an environment variable.
    Environment(String),
    /// The name of a flag.
    Flag(&'static str),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Default => f.write_str("default"),
            Source::File { path, line } => write!(f, "{}:{line}", path.display()),
            Source::ImageDefault(name) | Source::Environment(name) => f.write_str(name),
            Source::Flag(name) => f.write_str(name),
        }
    }
}

/// A key with its value, as written in the file, the environment or a flag.
#[derive(Clone, Debug)]
pub(super) struct Setting {
    /// The key's full name, such as `grpc.listen`. It may not exist.
    pub(super) key: String,
    pub(super) raw: RawValue,
    pub(super) source: Source,
}
