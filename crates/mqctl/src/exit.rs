//! The exit codes of the program: 0 success, 1 an error, 2 a usage error, 3 and 4 a difference from a state file, 10 not healthy.

use std::process::ExitCode;

/// An exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// The command did what was asked.
    Ok,
    /// The command failed and has printed why.
    Error,
    /// The arguments are invalid or contradict each other.
    Usage,
    /// The cluster needs changes to match a state file.
    Differs,
    /// The cluster matches the entries of a state file, but has further objects.
    HasUnlisted,
    /// The broker or the cluster is not healthy.
    Unhealthy,
}

/// An error in the arguments that is found after parsing.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct UsageError {
    /// What is wrong, and what to write instead.
    pub message: String,
}

/// The user has not confirmed an action, and was told that nothing has happened. No error is printed.
#[derive(Debug, thiserror::Error)]
#[error("not confirmed")]
pub struct Declined;

/// The context of an error that is part of a report which was printed, so that no second JSON document follows.
#[derive(Debug, thiserror::Error)]
#[error("incomplete")]
pub struct Incomplete;

/// Makes a usage error from a message.
pub fn usage(message: impl Into<String>) -> anyhow::Error {
    UsageError { message: message.into() }.into()
}

impl Exit {
    /// The exit code for an error that ends the program.
    pub fn of(error: &anyhow::Error) -> Exit {
        if error.is::<UsageError>() { Exit::Usage } else { Exit::Error }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(match exit {
            Exit::Ok => 0,
            Exit::Error => 1,
            Exit::Usage => 2,
            Exit::Differs => 3,
            Exit::HasUnlisted => 4,
            Exit::Unhealthy => 10,
        })
    }
}
