//! The flag that chooses how a command prints its result.

use clap::{Args, ValueEnum};

/// Output formats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// A table of the most important columns
    #[default]
    Table,
    /// A table of all columns
    Wide,
    /// JSON with a stable structure
    Json,
}

/// The output format, given after the command.
#[derive(Clone, Copy, Debug, Args)]
pub struct OutputArgs {
    /// The output format
    #[arg(short = 'o', long = "output", id = "leaf_output", value_name = "FORMAT", value_enum)]
    pub format: Option<OutputFormat>,
}
