//! The commands that show and abort transactions.

use clap::{Args, Subcommand};

use super::OutputArgs;
use crate::examples;

/// The transactions of Kafka's producers.
#[derive(Debug, Subcommand)]
pub enum Transaction {
    /// List transactional ids, each with the state of its last transaction
    #[command(after_help = examples::transaction::LIST)]
    List(TransactionList),
    /// Show a transactional id, and the partitions of its unfinished transaction
    #[command(after_help = examples::transaction::DESCRIBE)]
    Describe(OneTransaction),
    /// Abort an open transaction in all its partitions and groups, and fence its producer
    #[command(after_help = examples::transaction::ABORT)]
    Abort(TransactionAbort),
}

/// `transaction list`.
#[derive(Debug, Args)]
pub struct TransactionList {
    /// Only transactions that are open, committing or aborting
    #[arg(long)]
    pub unfinished: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `transaction describe`.
#[derive(Debug, Args)]
pub struct OneTransaction {
    /// The producer's transactional.id
    pub id: String,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `transaction abort`.
#[derive(Debug, Args)]
pub struct TransactionAbort {
    /// The producer's transactional.id
    pub id: String,
    /// Only show what would be done
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}
