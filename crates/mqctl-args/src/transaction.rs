//! The commands that show and abort transactions.

use clap::Subcommand;

use crate::examples;
use crate::output::OutputArgs;

/// The transactions of Kafka's producers.
#[derive(Debug, Subcommand)]
pub enum Transaction {
    /// List transactional ids, each with the state of its last transaction
    #[command(after_help = examples::transaction::LIST)]
    List {
        /// Only transactions that are open, committing or aborting
        #[arg(long)]
        unfinished: bool,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Show a transactional id, and the partitions of its unfinished transaction
    #[command(after_help = examples::transaction::DESCRIBE)]
    Describe {
        /// The producer's transactional.id
        id: String,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Abort an open transaction in all its partitions and groups, and fence its producer
    #[command(after_help = examples::transaction::ABORT)]
    Abort {
        /// The producer's transactional.id
        id: String,
        /// Fail unless the transaction still has this version, as transaction describe shows it
        #[arg(long, value_name = "VERSION", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        if_version: Option<String>,
        /// Only show what would be done
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        output: OutputArgs,
    },
}
